/** The public API of cyclic barriers. */
import {
  Injectable,
  type BeforeApplicationShutdown,
  type OnApplicationShutdown,
  type OnModuleInit,
} from '@nestjs/common';
import { readOptions } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import type { LaneRoute } from '../core/backend-calls/request-lane.js';
import { AliasFor } from '../nest/tokens/class-tokens.js';
import type { LockService } from '../locks/lock.service.js';
import { durationMs, type Duration } from '../common/input/duration.js';
import { LockConfigurationError, LockTimeoutError, quote } from '../common/errors/errors.js';
import { latchRuntimeOf, type LatchRuntime } from './latch-runtime.js';
import { BarrierBrokenError } from './latch-errors.js';
import { barrierServiceToken } from './latch.tokens.js';
import type { Arrival, BarrierStatus } from './latch-store.js';
import { StatePoller, type PollResult } from './state-poller.js';
import { checkInteger, type WaitOptions } from './options.js';

/** Options of `BarrierService.wait`. */
export interface BarrierOptions extends WaitOptions {
  /**
   * The number of parties that must arrive before all are released. 1 to 1,000, or to 100 on MongoDB, ZooKeeper
   * and etcd; every party must pass the same value.
   */
  readonly parties: number;
  /**
   * How long a waiting party still counts as arrived after its last heartbeat. 1 s to 24 h; default: the
   * module's `ttl` ('30s').
   */
  readonly ttl?: Duration;
}

/** A completed barrier round. */
export interface BarrierRound {
  /** The round number, starting at 1. Numbering restarts if the barrier is unused for a week. */
  readonly round: number;
}

const OPTIONS = optionNames<BarrierOptions>({ parties: true, timeout: true, signal: true, ttl: true });
const MAX_PARTIES = 1_000;
const TTL = { minMs: 1_000, maxMs: 86_400_000 };

/**
 * Distributed cyclic barriers: callers wait until all parties have arrived, then all proceed and the next round
 * starts. Barriers are stored on the lock server and shared by all instances.
 */
@AliasFor(barrierServiceToken())
@Injectable()
export class BarrierService implements OnModuleInit, BeforeApplicationShutdown, OnApplicationShutdown {
  private readonly runtime: LatchRuntime;
  /**
   * The latest rounds known to have ended, kept while a server that lost that fact could still count a party as
   * arrived.
   */
  private readonly endedRounds = new Map<string, { readonly round: number; readonly untilMs: number }>();

  /** @internal */
  constructor(locks: LockService) {
    this.runtime = latchRuntimeOf(locks);
  }

  /** @throws LockConfigurationError if the lock backend does not support barriers */
  async onModuleInit(): Promise<void> {
    await this.runtime.prepare();
  }

  beforeApplicationShutdown(): void {
    this.runtime.cancelWaits();
  }

  onApplicationShutdown(): void {
    this.runtime.close();
  }

  /**
   * Resolves once all parties have arrived. A party that crashes is removed when its TTL expires, and one that
   * aborts is removed immediately; the others keep waiting for a replacement.
   *
   * @throws LockTimeoutError on timeout, stating how many parties are missing; this breaks the barrier for the
   *   length of that timeout
   * @throws BarrierBrokenError if another party timed out; thrown to current waiters and to later arrivals
   * @throws LockUnavailableError on timeout, if the last request to the server got no response
   * @throws the reason of `signal` if it aborts first
   */
  async wait(name: string, options: BarrierOptions): Promise<BarrierRound> {
    options = readOptions('option of wait', options, OPTIONS);
    const { runtime } = this;
    const key = runtime.keyOf('barrier', name);
    const limits = runtime.waitLimits(options);
    const ttlMs =
      options.ttl === undefined ? Math.max(runtime.ttlMs, TTL.minMs) : durationMs('ttl', options.ttl, TTL);
    runtime.input.checkDurations('a barrier', options);
    const startedAtMs = runtime.clock.now();
    const store = await runtime.start();
    const parties = checkInteger('parties', options.parties, 1, store.maxParties ?? MAX_PARTIES);
    const endedRound = this.endedRounds.get(key)?.round ?? 0;
    let arrival: Arrival = { id: runtime.nextId(), parties, ttlMs, round: 0, endedRound };
    const topic = `barrier:${key}`;
    const poll = async (): Promise<BarrierStatus> => {
      const what = `arrive at the barrier ${quote(name)}`;
      const status = await runtime.request(what, () => store.arrive(key, arrival, topic), routeOf(key));
      if (status.kind === 'waiting') arrival = { ...arrival, round: status.round };
      return status;
    };
    const leave = (breaksMs: number): Promise<BarrierStatus> =>
      runtime.request(
        `leave the barrier ${quote(name)}`,
        () => store.leave(key, arrival, breaksMs),
        routeOf(key),
      );
    const acknowledge = (): void => store.acknowledge?.(key, arrival.id);
    const leaveInBackground = (): void => void leave(0).then(acknowledge, () => undefined);

    const poller = new StatePoller(runtime.clock, runtime.topics, {
      topic,
      poll,
      pollMs: Math.min(store.pollMs, ttlMs / 3),
    });
    let result: PollResult<BarrierStatus>;
    try {
      result = await runtime.watched(
        'barrier',
        name,
        poller.until(({ kind }) => kind !== 'waiting', limits),
      );
    } catch (reason) {
      leaveInBackground();
      throw reason;
    }
    if ('error' in result) {
      leaveInBackground();
      throw result.error;
    }
    const { state } = result;
    // the last party may have arrived just now
    const end = state.kind === 'waiting' ? await leave(limits.timeoutMs) : state;
    acknowledge();
    if (end.kind === 'passed' || end.kind === 'broken') this.recordEndedRound(key, end.round, ttlMs);
    if (end.kind === 'passed') return { round: end.round };
    throw errorOf(name, parties, end, runtime.clock.now() - startedAtMs);
  }

  /**
   * Resets a broken barrier without waiting for it to recover by itself.
   *
   * @param round the `round` of the {@link BarrierBrokenError}, so that a late reset cannot affect a newer
   *   round
   * @returns false if the barrier is not broken in that round
   */
  async reset(name: string, round: number): Promise<boolean> {
    const key = this.runtime.keyOf('barrier', name);
    checkInteger('round', round, 1, Number.MAX_SAFE_INTEGER);
    return this.runtime.requestWithRetry(
      `reset the barrier ${quote(name)}`,
      (store) => store.reset(key, round),
      routeOf(key),
    );
  }

  private recordEndedRound(key: string, round: number, ttlMs: number): void {
    const nowMs = this.runtime.clock.now();
    this.endedRounds.delete(key);
    this.endedRounds.set(key, { round, untilMs: nowMs + ttlMs });
    for (const [oldest, { untilMs }] of this.endedRounds) {
      if (untilMs > nowMs) break;
      this.endedRounds.delete(oldest);
    }
  }
}

function errorOf(
  name: string,
  parties: number,
  { kind, round, number }: BarrierStatus,
  waitedMs: number,
): Error {
  const barrier = `the barrier ${quote(name)}`;
  const missing = `${number} of ${parties} were missing in round ${round}`;
  switch (kind) {
    case 'other':
      return new LockConfigurationError(
        `parties is ${parties}, but the callers already waiting at ${barrier} passed ${number}. Use the same value in every caller.`,
      );
    case 'missed':
      return new BarrierBrokenError(
        `Round ${round} of ${barrier} ended without this process, which sent no heartbeat within its ttl. Increase ttl.`,
        { key: name, round, missing: 0 },
      );
    case 'broken':
      return new BarrierBrokenError(
        `Could not pass ${barrier}: ${missing} when another party timed out. Repeat the work of that round, or call reset to start the next one.`,
        { key: name, round, missing: number },
      );
    case 'left':
    case 'waiting':
    case 'passed': {
      const details = { key: name, waitedMs: Math.round(waitedMs) };
      return new LockTimeoutError(
        `Timed out at ${barrier} after ${details.waitedMs} ms: ${missing}. Check the other parties, or increase timeout.`,
        details,
      );
    }
  }
}

function routeOf(key: string): LaneRoute {
  return { lane: 'barriers', key };
}
