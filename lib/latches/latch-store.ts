/** The interface of the stores for latches, barriers and counters. */
import type { WatchTopic } from './topic-emitter.js';

/** The state of an open latch. */
export interface LatchState {
  /** The initial count. */
  readonly count: number;
  /** The remaining count. Waiters proceed at 0. */
  readonly left: number;
}

/** A party at a barrier. */
export interface Arrival {
  readonly id: string;
  readonly parties: number;
  /** How long the party counts as arrived without a heartbeat. */
  readonly ttlMs: number;
  /** Its round according to the last response; initially 0. */
  readonly round: number;
  /** A round that this process knows to have ended, even if the server has lost that; 0 for none. */
  readonly endedRound: number;
  /** Earlier parties whose results may be deleted; see {@link LatchStore.acknowledge}. */
  readonly acknowledged?: readonly string[] | undefined;
}

/**
 * The status of a party. Stored in barrier documents.
 *
 * - `waiting`: `number` parties have arrived.
 * - `passed`: all parties arrived.
 * - `broken`: another party timed out while `number` were missing.
 * - `left`: this party gave up while `number` were missing.
 * - `missed`: its lease expired, and the round ended without it.
 * - `other`: the waiting parties expect a different total, `number`.
 */
export interface BarrierStatus {
  readonly kind: 'waiting' | 'passed' | 'broken' | 'left' | 'missed' | 'other';
  readonly round: number;
  readonly number: number;
}

/** `refused` is the newer fencing token that the counter has seen. */
export type AddResult = { readonly value: bigint } | { readonly refused: bigint };

/** The first id of a block, or the delay until one is available. */
export type ReserveResult = { readonly first: bigint } | { readonly waitMs: number };

/**
 * Each method is atomic, and idempotent if it takes an id. After `notAfterMs`, it changes nothing and rejects with
 * `requestExpired()`. Notifications for a topic go to the `TopicEmitter`.
 */
export interface LatchStore {
  /** How often waiters poll without a notification. */
  readonly pollMs: number;
  /** True if concurrent operations on one key share a request. */
  readonly batchesPerKey?: boolean;
  /** True if the polls that start in one tick share a request. */
  readonly batchesPolls?: boolean;
  /** Present if the server notifies only of topics that are watched. */
  readonly watch?: WatchTopic;
  /** The highest count of a latch. */
  readonly maxCount: number;
  /** The most parties at a barrier, if the store has a limit of its own. */
  readonly maxParties?: number;
  openLatch(key: string, id: string, count: number, ttlMs: number): Promise<LatchState & { isNew: boolean }>;
  /**
   * Returns the remaining count, or undefined if the latch is not open. A `part` other than '' counts once per latch.
   */
  countDown(key: string, id: string, part: string, notAfterMs?: number): Promise<number | undefined>;
  /** @param topic notified when the count reaches 0; '' for none */
  readLatch(key: string, topic: string): Promise<LatchState | undefined>;
  arrive(key: string, arrival: Arrival, topic: string): Promise<BarrierStatus>;
  /** @param breaksMs how long leaving breaks the barrier; may be 0 */
  leave(key: string, arrival: Arrival, breaksMs: number): Promise<BarrierStatus>;
  /** Records that a party has its result and sends no more requests. Sends nothing. */
  acknowledge?(key: string, id: string): void;
  /** Returns false unless the barrier is broken in that round. */
  reset(key: string, round: number): Promise<boolean>;
  /** @param fence '' for none */
  add(key: string, id: string, by: bigint, fence: string): Promise<AddResult>;
  value(key: string): Promise<bigint>;
  remove(key: string, notAfterMs?: number): Promise<boolean>;
  reserve(key: string, count: number): Promise<ReserveResult>;
  close(): void;
}
