import { LockError } from '../common/errors.js';
import type { HeldLease } from '../core/lease/lease.js';

/** A partition of a group's work, owned by this replica. */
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
   * @throws LockLostError, LockError if this replica must stop working on the shard
   */
  assertOwned(): void;
}

/** A shard with its lease, and the work on it. */
export class OwnedShard implements Shard {
  readonly fence: bigint;
  readonly signal: AbortSignal;
  private readonly giving = new AbortController();
  /** What works on it, and on whose behalf. */
  private readonly work = new Map<Promise<unknown>, object>();
  /** It is on its way to another replica, or lost. */
  leaving = false;

  constructor(
    readonly index: number,
    readonly of: number,
    private readonly group: string,
    private readonly lease: HeldLease,
  ) {
    this.fence = lease.fence;
    lease.limitBy(this.giving.signal);
    this.signal = lease.signal;
  }

  /** Reads the clock. */
  get owned(): boolean {
    return !this.giving.signal.aborted && this.lease.held;
  }

  assertOwned(): void {
    this.lease.assertHeld();
  }

  /** Notes that something works on it, until that has settled. */
  occupy(work: Promise<unknown>, guard: object): void {
    const done = (): void => void this.work.delete(work);
    this.work.set(work, guard);
    work.then(done, done);
  }

  /** Whether an earlier run of the same method works on it still. */
  isOccupied(guard: object): boolean {
    return [...this.work.values()].includes(guard);
  }

  /** Tells the work on it to stop; resolves when it has. */
  async vacate(): Promise<void> {
    const message = `The shard ${this.index} of "${this.group}" is being reassigned to another replica; stop working on it.`;
    this.giving.abort(new LockError(message, { key: this.lease.key }));
    await Promise.allSettled(this.work.keys());
  }

  async giveBack(): Promise<void> {
    await this.lease[Symbol.asyncDispose]();
  }
}
