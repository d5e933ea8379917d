import { LockError } from '../common/errors/errors.js';
import { noteStopSignalRead } from '../core/context/stop-notices.js';
import type { HeldLease } from '../core/lease/lease.js';
import { runStorage } from '../nest/methods/run-storage.js';

/** A partition of a group's work, owned by this instance. */
export interface Shard {
  /** From 0 to `of - 1`. */
  readonly index: number;
  /** The total number of shards. */
  readonly of: number;
  /** The fencing token, greater than those of all earlier owners of this shard. */
  readonly fence: bigint;
  /** Aborts when the shard is lost or being reassigned. Stop working on it then. */
  readonly signal: AbortSignal;
  /**
   * Checks ownership against the clock. Call it immediately before an irreversible step.
   *
   * @throws LockLostError, LockError if this instance must stop working on the shard
   */
  assertOwned(): void;
}

export function maskOf(shards: readonly Pick<Shard, 'index'>[]): bigint {
  return shards.reduce((bits, { index }) => bits | (1n << BigInt(index)), 0n);
}

/** Tracks a shard's lease and the work in progress on it. */
export class OwnedShard implements Shard {
  readonly fence: bigint;
  declare readonly signal: AbortSignal;
  /** The job runs that have read `signal` or called `assertOwned`. */
  private readonly checkingRuns = new WeakSet<object>();
  private checksOutsideRuns = 0;
  private readonly revocation = new AbortController();
  /** Work in progress, mapped to its guarded method. */
  private readonly work = new Map<Promise<unknown>, object>();
  /** Whether it is being released, for reassignment or after a loss. */
  isReleasing = false;

  constructor(
    readonly index: number,
    readonly of: number,
    private readonly group: string,
    private readonly lease: HeldLease,
  ) {
    this.fence = lease.fence;
    lease.limitBy(this.revocation.signal);
    const { signal } = lease;
    const get = (): AbortSignal => {
      this.recordCheck();
      noteStopSignalRead(signal);
      return signal;
    };
    // an own property, so that a copy of the shard has it
    Object.defineProperty(this, 'signal', { get, enumerable: true });
  }

  /** The same as `signal`, but reading it does not count as a check. */
  get leaseSignal(): AbortSignal {
    return this.lease.signal;
  }

  /** Reads the clock. */
  get owned(): boolean {
    return !this.revocation.signal.aborted && this.lease.held;
  }

  get isLost(): boolean {
    return this.lease.loss !== undefined;
  }

  assertOwned(): void {
    this.recordCheck();
    this.lease.assertHeld();
  }

  /**
   * Returns a function that reports whether a job run has read `signal` or called `assertOwned`. From now on, a check
   * outside of any run counts too, because it may come from a callback that has lost the run's async context.
   */
  watchChecks(): (run: object) => boolean {
    const before = this.checksOutsideRuns;
    return (run) => this.checkingRuns.has(run) || this.checksOutsideRuns > before;
  }

  isIn(mask: bigint): boolean {
    return (mask & maskOf([this])) !== 0n;
  }

  /** Tracks the work until it settles. */
  occupy(work: Promise<unknown>, guard: object): void {
    const done = (): void => void this.work.delete(work);
    this.work.set(work, guard);
    work.then(done, done);
  }

  /** Whether an earlier run of the same method is still using it. */
  isOccupied(guard: object): boolean {
    return [...this.work.values()].includes(guard);
  }

  /** Aborts the shard's signal, but keeps its lock. */
  revoke(reason: LockError): void {
    this.revocation.abort(reason);
  }

  /** Aborts the shard's signal and waits for its work to settle. */
  async vacate(): Promise<void> {
    const message = `The shard ${this.index} of "${this.group}" is being reassigned to another instance; stop working on it.`;
    this.revoke(new LockError(message, { key: this.lease.key }));
    await Promise.allSettled(this.work.keys());
  }

  async release(): Promise<void> {
    await this.lease[Symbol.asyncDispose]();
  }

  private recordCheck(): void {
    const run = runStorage.getStore();
    if (run?.isOpen) this.checkingRuns.add(run);
    else this.checksOutsideRuns++;
  }
}
