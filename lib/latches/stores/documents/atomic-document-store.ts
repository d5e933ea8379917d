/** The interface for atomic read-modify-write of small JSON documents. */
import type { ReserveResult } from '../../latch-store.js';

export interface NewDocument {
  readonly state: object;
  /** The earliest expiry. */
  readonly untilMs: number;
  /** Room that a store with a size limit must have left for later updates. */
  readonly reservedBytes?: number;
}

export interface Change<T> {
  readonly result: T;
  /** `null` deletes the document; omitting it changes nothing. */
  readonly document?: NewDocument | null;
  /** Set if the update releases waiters: their addresses from {@link AtomicDocumentStore.subscriberOf}. */
  readonly notify?: readonly string[];
}

/**
 * Computes an update from the state and the server's time. May mutate the state, and runs again after a write conflict.
 * Must preserve unknown fields, which belong to a newer release.
 */
export type Rule<S, T> = (state: S | undefined, nowMs: number) => Change<T>;

/** The only members of a latch's two sets that a rule tests or adds. A store may omit the others from the state. */
export interface LatchMembers {
  readonly parts: readonly string[];
  readonly calls: readonly string[];
}

export interface AtomicDocumentStore {
  /** How often waiters poll. */
  readonly pollMs: number;
  /** The highest count of a latch; limited where each count rewrites the document. */
  readonly maxCount: number;
  /** Whether a response can be lost, so that requests may be repeated. */
  readonly losesResponses: boolean;
  change<S extends object, T>(
    what: string,
    name: string,
    rule: Rule<S, T>,
    members?: LatchMembers,
  ): Promise<T>;
  /** A block of ids; see `redis/reserve.lua`. */
  reserve(what: string, name: string, count: number): Promise<ReserveResult>;
  /** Returns the address at which this process is notified of a topic. */
  subscriberOf(topic: string): string;
  close(): void;
}
