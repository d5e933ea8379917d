import {
  Injectable,
  type BeforeApplicationShutdown,
  type OnApplicationShutdown,
  type OnModuleInit,
} from '@nestjs/common';
import { assertKnownKeys } from '../core/options.js';
import { AliasFor } from '../nest/tokens/class-tokens.js';
import type { LockService } from '../locks/lock.service.js';
import { durationMs, type Duration } from '../common/duration.js';
import { LockConfigurationError, LockTimeoutError, quote } from '../common/errors.js';
import { deskOf, type Desk } from './desk.js';
import { BarrierBrokenError } from './latch-errors.js';
import { barrierServiceToken } from './latch.tokens.js';
import type { Arrival, Standing } from './steps.js';
import type { WaitOptions } from './wait-options.js';
import { Watch, type Sight } from './watch.js';
import { wholeNumber } from './whole-number.js';

/** Options of `BarrierService.wait`. */
export interface BarrierOptions extends WaitOptions {
  /**
   * The number of parties that must arrive before all are released. 1 to 1,000; every party must pass the same
   * value.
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

const OPTIONS: ReadonlySet<string> = new Set(['parties', 'timeout', 'signal', 'ttl']);
const MOST_PARTIES = 1_000;
const TTL = { minMs: 1_000, maxMs: 86_400_000 };

/**
 * Distributed cyclic barriers: callers wait until all parties have arrived, then all proceed and the next round
 * starts. Barriers are stored on the lock server and shared by all replicas.
 */
@AliasFor(barrierServiceToken())
@Injectable()
export class BarrierService implements OnModuleInit, BeforeApplicationShutdown, OnApplicationShutdown {
  private readonly desk: Desk;
  /**
   * The latest rounds known to have ended, kept while a server that lost that fact could still count a party as
   * arrived.
   */
  private readonly over = new Map<string, { readonly round: number; readonly untilMs: number }>();

  /** @internal */
  constructor(locks: LockService) {
    this.desk = deskOf(locks);
  }

  /** @throws LockConfigurationError if the lock backend does not support barriers */
  async onModuleInit(): Promise<void> {
    await this.desk.start();
  }

  beforeApplicationShutdown(): void {
    this.desk.cancelWaits();
  }

  onApplicationShutdown(): void {
    this.desk.close();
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
    assertKnownKeys('option of wait', options, OPTIONS);
    const { desk } = this;
    const key = desk.keyOf('barrier', name);
    const patience = desk.patienceOf(options);
    const ttlMs =
      options.ttl === undefined ? Math.max(desk.ttlMs, TTL.minMs) : durationMs('ttl', options.ttl, TTL);
    const parties = wholeNumber('parties', options.parties, 1, MOST_PARTIES);
    const startedAtMs = desk.clock.now();
    const over = this.over.get(key)?.round ?? 0;
    let arrival: Arrival = { id: desk.nextId(), parties, ttlMs, round: 0, over };
    const { pollMs } = await desk.start();
    const topic = `barrier:${key}`;
    const look = async (): Promise<Standing> => {
      const what = `arrive at the barrier ${quote(name)}`;
      const standing = await desk.once(what, (steps) => steps.arrive(key, arrival, topic));
      if (standing.kind === 'waiting') arrival = { ...arrival, round: standing.round };
      return standing;
    };
    const leave = (breaksMs: number): Promise<Standing> =>
      desk.once(`leave the barrier ${quote(name)}`, (steps) => steps.leave(key, arrival, breaksMs));
    const leaveBehind = (): void => void leave(0).catch(() => undefined);

    const watch = new Watch(desk.clock, desk.bells, { topic, look, pollMs: Math.min(pollMs, ttlMs / 3) });
    let sight: Sight<Standing>;
    try {
      sight = await watch.until(({ kind }) => kind !== 'waiting', patience);
    } catch (reason) {
      leaveBehind();
      throw reason;
    }
    if ('error' in sight) {
      leaveBehind();
      throw sight.error;
    }
    const { state } = sight;
    // all may have come at the last moment
    const end = state.kind === 'waiting' ? await leave(patience.timeoutMs) : state;
    if (end.kind === 'passed' || end.kind === 'broken') this.note(key, end.round, ttlMs);
    if (end.kind === 'passed') return { round: end.round };
    throw errorOf(name, parties, end, desk.clock.now() - startedAtMs);
  }

  /**
   * Resets a broken barrier without waiting for it to recover by itself.
   *
   * @param round the `round` of the {@link BarrierBrokenError}, so that a late reset cannot affect a newer
   *   round
   * @returns false if the barrier is not broken in that round
   */
  async reset(name: string, round: number): Promise<boolean> {
    const key = this.desk.keyOf('barrier', name);
    wholeNumber('round', round, 1, Number.MAX_SAFE_INTEGER);
    return this.desk.persist(`reset the barrier ${quote(name)}`, (steps) => steps.reset(key, round));
  }

  private note(key: string, round: number, ttlMs: number): void {
    const nowMs = this.desk.clock.now();
    this.over.delete(key);
    this.over.set(key, { round, untilMs: nowMs + ttlMs });
    for (const [oldest, { untilMs }] of this.over) {
      if (untilMs > nowMs) break;
      this.over.delete(oldest);
    }
  }
}

function errorOf(name: string, parties: number, { kind, round, number }: Standing, waitedMs: number): Error {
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
