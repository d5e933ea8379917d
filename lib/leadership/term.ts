import type { Clock, Timer } from '../common/time/clock.js';
import { isInScopeOf } from '../core/context/context.js';
import { NotLeaderError, type LockError } from '../common/errors/errors.js';
import type { Lease } from '../core/lease/lease.interface.js';
import type { HeldLease } from '../core/lease/lease.js';
import { noteStopSignalRead } from '../core/context/stop-notices.js';
import { detached } from '../core/context/scope-storage.js';
import { finishedWithin } from '../common/time/timeouts.js';
import type { ResolvedElection } from './leadership-settings.js';

/** One leadership term of this instance. */
export interface Leadership {
  /** The election group. */
  readonly group: string;
  /** The fencing token, greater than those of all earlier leaders of the group. */
  readonly term: bigint;
  /** Aborts at the end of the leadership, with the reason: `LockLostError` or `NotLeaderError`. */
  readonly signal: AbortSignal;
}

/** The lock service operations that a term needs. */
export interface TermHost {
  readonly clock: Clock;
  within<T>(lease: HeldLease, body: (lease: Lease) => Promise<T> | T): Promise<T>;
}

const MIN_TIMER_MS = 1;

/**
 * A period of leadership and the work running in it. It ends on resignation, on lock loss, or at the renew deadline,
 * which passes while the server still excludes other candidates.
 */
export class Term implements Leadership {
  readonly term: bigint;
  declare readonly signal: AbortSignal;
  /** The same as `signal`, but reading it does not count as a read by the job run around the caller. */
  readonly leaseSignal: AbortSignal;
  readonly ended: Promise<void>;
  private readonly ending = new AbortController();
  private readonly work = new Set<Promise<unknown>>();
  private timer: Timer | undefined;

  constructor(
    readonly group: string,
    private readonly lease: HeldLease,
    private readonly host: TermHost,
    private readonly election: ResolvedElection,
  ) {
    this.term = lease.fence;
    lease.limitBy(this.ending.signal);
    this.leaseSignal = lease.signal;
    lease.stopSignal = this.leaseSignal;
    const get = (): AbortSignal => {
      noteStopSignalRead(this.leaseSignal);
      return this.leaseSignal;
    };
    // an own property, so that a copy of the leadership has it
    Object.defineProperty(this, 'signal', { get, enumerable: true });
    this.ended = new Promise((resolve) => {
      const end = (): void => {
        this.timer?.clear();
        resolve();
      };
      if (this.leaseSignal.aborted) end();
      else this.leaseSignal.addEventListener('abort', end, { once: true });
    });
    this.watchDeadline();
  }

  /** Reads the clock: after a blocked event loop no timer has ended the term yet. */
  get isActive(): boolean {
    if (this.leaseSignal.aborted) return false;
    // a lost lease has aborted the signal by now
    if (this.isRenewed) return true;
    this.end(
      new NotLeaderError(
        `This instance does not lead "${this.group}" (term ${this.term}) any more: the lock server has confirmed no renewal within the renew deadline, so it stepped down.`,
        { group: this.group },
      ),
    );
    return false;
  }

  /** Whether the lock is still held and its renewals are confirmed in time, even after the term has ended. */
  get isRenewed(): boolean {
    return this.lease.expiresInMs > this.election.marginMs;
  }

  get isWorking(): boolean {
    return this.work.size > 0;
  }

  /** Whether the caller runs inside this term's work. */
  get enclosesCaller(): boolean {
    return isInScopeOf(this.lease);
  }

  /** Idempotent. */
  end(reason: LockError): void {
    detached(() => this.ending.abort(reason));
  }

  /** Runs the body in the scope of the term's lease. Stepping down waits for it, up to a timeout. */
  async run<T>(body: () => Promise<T> | T): Promise<T> {
    const work = this.host.within(this.lease, body);
    this.work.add(work);
    try {
      return await work;
    } finally {
      this.work.delete(work);
    }
  }

  /** Resolves when the term's work has finished, or after `limitMs`. */
  async drain(limitMs: number): Promise<void> {
    if (this.isWorking && limitMs > 0)
      await finishedWithin(this.host.clock, limitMs, Promise.allSettled(this.work));
  }

  async release(): Promise<void> {
    await this.lease[Symbol.asyncDispose]();
  }

  /** Ends the term at the renew deadline, which each renewal extends. */
  private watchDeadline(): void {
    if (!this.isActive) return;
    const leftMs = this.lease.expiresInMs - this.election.marginMs;
    this.timer = this.host.clock.setTimer(() => this.watchDeadline(), Math.max(MIN_TIMER_MS, leftMs), true);
  }
}
