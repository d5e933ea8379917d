/** Acquires the free keys of a call with many keys concurrently. */
import type { KeyList, NamedKey } from '../../common/input/key.js';
import type { Clock, Timer } from '../../common/time/clock.js';
import { setResponseTimer } from '../../common/time/timeouts.js';
import { HeldLock } from '../lease/held-lock.js';
import type { AcquireFailure } from './acquire-failure.js';

/** A call with up to this many keys has little to gain, and so never holds a key out of order. */
export const MAX_SEQUENTIAL_KEYS = 8;
/** The size of a round, as a multiple of the keys acquired since the last wait. Bounds the grants that a busy key wastes. */
const GROWTH = 4;
/** Bounds how long one round delays the other requests of this process. */
const MAX_ROUND_SIZE = 256;
/** A round without a further response for this long is waiting, as for a row that a transaction has locked. */
const STALL_MS = 100;

type Result = HeldLock | AcquireFailure;

export interface LookaheadHost {
  /** Whether the caller can share a lock on the key, and so needs no request. */
  canShare(key: string): boolean;
  /** Whether another caller of this process comes first, which a single attempt must not overtake. */
  isContended(key: string): boolean;
  /** Makes one attempt, which joins no wait queue and ends with the call's `wait`. */
  attempt(key: NamedKey): Promise<Result>;
  release(holds: readonly HeldLock[]): Promise<void>;
}

/**
 * Claims the next keys in rounds of concurrent single attempts, which share batches if the backend has them.
 *
 * The call still waits only in the global order of keys: it first releases every lock that sorts after the awaited key,
 * and keeps those before it. So two calls can neither deadlock nor undo each other's progress. The first key is always
 * acquired alone, so that calls for the same keys queue there instead of each getting some of them.
 */
export class Lookahead {
  private readonly results = new Map<NamedKey, Result>();
  /** The index of the last key for which the call may have waited. */
  private waitedAt = 0;

  constructor(
    readonly wanted: KeyList,
    private readonly clock: Clock,
    private readonly host: LookaheadHost,
  ) {}

  /** Attempts the keys from this index on, unless an earlier round has included it. */
  async attemptFrom(index: number): Promise<void> {
    const { wanted, host, results } = this;
    if (results.has(wanted[index] as NamedKey)) return;
    const size = Math.min(MAX_ROUND_SIZE, GROWTH * (index - this.waitedAt));
    const round: NamedKey[] = [];
    for (const one of wanted.slice(index, index + size)) {
      if (results.has(one) || host.canShare(one.key)) continue;
      if (host.isContended(one.key)) break;
      round.push(one);
    }
    const unanswered = new Set(round);
    const releases: Promise<void>[] = [];
    const onStall = (): void => {
      releases.push(this.discard(round.slice(round.findIndex((one) => unanswered.has(one)))));
    };
    let timer: Timer | undefined;
    const attempt = async (one: NamedKey): Promise<void> => {
      results.set(one, await host.attempt(one));
      unanswered.delete(one);
      timer?.clear();
      if (unanswered.size > 0) timer = setResponseTimer(this.clock, onStall, STALL_MS);
    };
    await Promise.all(round.map(attempt));
    // The next round would find those keys held by this call.
    await Promise.all(releases);
  }

  /** Removes and returns the result for the key, if it was attempted. */
  take(key: NamedKey): Result | undefined {
    const result = this.results.get(key);
    this.results.delete(key);
    return result;
  }

  /** Releases the locks that were not taken. Call it before waiting for the key at this index, and at the end. */
  stopAt(index: number): void {
    this.waitedAt = index;
    void this.discard([...this.results.keys()]);
  }

  private discard(keys: readonly NamedKey[]): Promise<void> {
    const holds = keys.map((key) => this.take(key)).filter((result) => result instanceof HeldLock);
    // No work has run under them, and `minHold` would make the call wait for itself.
    for (const hold of holds) hold.lingerFor(0);
    return this.host.release(holds);
  }
}
