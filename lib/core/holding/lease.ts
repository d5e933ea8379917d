import { forgetAbort, onceAborted } from '../abort.js';
import { LockError, LockUnavailableError, type LockLostError, quote } from '../../seam/errors.js';
import type { Duration } from '../../seam/duration.js';
import type { Hold } from './hold.js';

/** One list for all leases that end with no other. */
const NO_LEASES: readonly HeldLease[] = [];

/**
 * One or several locks that were acquired together. It ends by `release()`, at the end of the `using` or
 * `@Locked` that made it, or by a loss.
 */
export interface Lease {
  /** The key, as the caller wrote it; of several the first in their global order. */
  readonly key: string;
  /** `key` as the lock server has it, with the prefix. */
  readonly serverKey: string;
  /** All of them, as the caller wrote them, in their global order. */
  readonly keys: readonly string[];
  /** A number above those of all earlier holders of this key; of several keys, that of `key`. */
  readonly fence: bigint;
  /** The fence of each key, by the key as the caller wrote it. */
  readonly fences: ReadonlyMap<string, bigint>;
  /**
   * Aborts when a lock is lost, with a `LockLostError` as its reason; also when the time of `atMost` or a leadership is
   * over, its own or one around it, with another `LockError`. Never by a release.
   */
  readonly signal: AbortSignal;
  /** Whether it is neither released nor lost, by the clock as it is now. */
  readonly held: boolean;
  /** How many milliseconds longer the locks are certainly ours without another renewal; 0 when they are not held. */
  readonly expiresInMs: number;
  /**
   * Reads the clock, so it tells the truth after a blocked event loop too, when no signal has fired yet.
   * Call it right before a step that cannot be undone.
   *
   * @throws LockLostError when a lock was lost
   * @throws LockError when the lease was released, or the time of `atMost` or a leadership is over
   */
  assertHeld(): void;
  /**
   * Sets the remaining lease to `ttl` from now, and renewals to the same.
   *
   * @param ttl from 20 ms to 24 hours
   * @throws LockLostError when a lock was lost
   * @throws LockError when the lease was released
   * @throws LockConfigurationError when the ttl is none
   * @throws LockUnavailableError when the server did not confirm it; the lease goes on, by the shorter
   *   of the old and the new ttl
   */
  extend(ttl: Duration): Promise<void>;
  /**
   * Gives the locks back. A second call gives the same answer.
   *
   * @returns false when a lock was not ours any more
   * @throws LockUnavailableError when the server did not confirm it; it is cleaned up in the background,
   *   and free at its ttl at the latest
   */
  release(): Promise<boolean>;
  /**
   * A text by which `LockService.adopt`, also in another process, goes on with these locks. When this lease was
   * acquired with `renew: false`, they are in the hands of whoever has the text from now on: neither the end of its
   * scope here nor a shutdown gives them back, only `release()` or their ttl does.
   *
   * @throws LockLostError when a lock was lost
   * @throws LockError when the lease was released
   */
  handle(): string;
  /** Releases, for `await using`; never throws: what fails is in `events$`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** What a lease needs of the service that granted it. */
export interface LeaseHost {
  releaseAll(holds: readonly Hold[]): Promise<boolean>;
  /** Ends them here, and leaves them on the server to whoever has the handle; says whether all were still ours. */
  leaveAll(holds: readonly Hold[]): boolean;
  extendAll(holds: readonly Hold[], ttl: Duration): Promise<void>;
  releaseFailed(key: string, error: unknown): void;
  handleOf(holds: readonly Hold[]): string;
  /** Whoever reads the clock and sees that the deadline has passed says so. */
  overdue(hold: Hold): void;
}

/** Aborts at the first loss among several holds, at a limit, or with a lease around it; until its lease has ended. */
class JoinedSignal {
  private readonly controller = new AbortController();
  private readonly tell = (): void => {
    const loss = this.holds.find((hold) => hold.loss)?.loss;
    const end = [this.limit, ...this.around].find((signal) => signal?.aborted);
    if (loss || end) this.controller.abort(loss ?? end?.reason);
  };

  constructor(
    private readonly holds: readonly Hold[],
    private readonly limit: AbortSignal | undefined,
    private readonly around: readonly AbortSignal[],
  ) {
    this.tell();
    if (this.signal.aborted) return;
    for (const hold of holds) hold.onLoss(this.tell);
    for (const signal of around) onceAborted(signal, this.tell);
    if (limit) onceAborted(limit, this.tell);
  }

  get signal(): AbortSignal {
    return this.controller.signal;
  }

  /** The limit is the lease's own, and ends with it; what is around it may go on for long. */
  end(): void {
    for (const hold of this.holds) hold.offLoss(this.tell);
    for (const signal of this.around) forgetAbort(signal, this.tell);
  }
}

/** The lease that the service hands out: a share of one or more holds. */
export class HeldLease implements Lease {
  readonly key: string;
  private released: Promise<boolean> | undefined;
  private joined: JoinedSignal | undefined;
  private endListeners: (() => void)[] | undefined;
  private limit: AbortSignal | undefined;
  /** Those around it whose end is that of this work as well. */
  private around = NO_LEASES;
  /** @internal Whether some of its work did not begin, because the application is closing. */
  leftWorkOut = false;

  constructor(
    private readonly host: LeaseHost,
    private readonly holds: readonly [Hold, ...Hold[]],
  ) {
    this.key = holds[0].name;
  }

  get serverKey(): string {
    return this.holds[0].grant.claim.key;
  }

  get keys(): readonly string[] {
    return this.holds.map((hold) => hold.name);
  }

  /** @internal Whether the server may know it by another fence, because it was passed on in this process. */
  get hasTurns(): boolean {
    return this.holds.some(({ turns, wasPassedOn }) => turns !== undefined || wasPassedOn);
  }

  get holdsByKey(): ReadonlyMap<string, Hold> {
    return new Map(this.holds.map((hold) => [hold.grant.claim.key, hold]));
  }

  get fence(): bigint {
    return this.holds[0].grant.fence;
  }

  get fences(): ReadonlyMap<string, bigint> {
    return new Map(this.holds.map((hold) => [hold.name, hold.grant.fence]));
  }

  get signal(): AbortSignal {
    this.noticeOverdue();
    if (this.holds.length === 1 && !this.limit && this.around.length === 0) return this.holds[0].signal;
    if (!this.joined) {
      const around = this.around.map(({ signal }) => signal);
      this.joined = new JoinedSignal(this.holds, this.limit, around);
      if (this.released) this.joined.end();
    }
    return this.joined.signal;
  }

  get held(): boolean {
    this.noticeOverdue();
    return !this.released && this.holds.every((hold) => hold.state === 'held');
  }

  get expiresInMs(): number {
    if (!this.held) return 0;
    return Math.min(...this.holds.map((hold) => hold.remainingMs));
  }

  assertHeld(): void {
    this.noticeOverdue();
    for (const { loss } of this.holds) if (loss) throw loss;
    if (this.limit?.aborted) throw this.limit.reason;
    for (const { signal } of this.around) if (signal.aborted) throw signal.reason;
    if (this.released) {
      throw new LockError(
        `The lock ${quote(this.key)} was released, so it guards nothing any more; do the work before the release.`,
        { key: this.key },
      );
    }
  }

  async extend(ttl: Duration): Promise<void> {
    this.assertHeld();
    await this.host.extendAll(this.holds, ttl);
  }

  release(): Promise<boolean> {
    if (this.released) return this.released;
    this.joined?.end();
    return this.markEnded(this.host.releaseAll(this.holds));
  }

  handle(): string {
    this.assertHeld();
    return this.host.handleOf(this.holds);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.end();
    } catch (error) {
      this.host.releaseFailed(this.key, error);
    }
  }

  /**
   * @internal The work has to end when `limit` aborts, for a reason other than a loss: the signal aborts then as well,
   * and `assertHeld` throws. The locks are kept until their release. To be called before anybody has the signal.
   */
  limitBy(limit: AbortSignal): void {
    this.limit = limit;
  }

  /** @internal */
  get isLimited(): boolean {
    return this.limit !== undefined;
  }

  /** @internal Its work is part of theirs, and has to end when theirs has. To be called before anybody has the signal. */
  endWith(around: readonly HeldLease[]): void {
    this.around = around;
  }

  /** @internal The first loss among its locks, by the clock as it is now; a limit is none. */
  get loss(): LockLostError | undefined {
    this.noticeOverdue();
    return this.holds.find(({ loss }) => loss)?.loss;
  }

  /** @internal Gives the locks back; the loss that shows by that. One that fails is told where the lease is disposed of. */
  async lossAtRelease(): Promise<LockLostError | undefined> {
    const wereHeld = await this.end().catch(() => true);
    return wereHeld
      ? undefined
      : this.holds.map(({ lateLoss }) => lateLoss).find((loss) => loss !== undefined);
  }

  /**
   * @internal To be called right before the work begins: others, whose locks were granted in the same turn of the event
   * loop, may have blocked it since then.
   *
   * @throws LockUnavailableError when a lock was lost by then
   */
  assertFresh(): void {
    const { loss } = this;
    if (!loss) return;
    const { key = this.key } = loss;
    throw new LockUnavailableError(
      `The lock ${quote(key)} was lost (${loss.reason}) between its grant and the work that it was to guard. Nothing guarded has run; try again.`,
      { key, cause: loss },
    );
  }

  /** @internal The release leaves the keys busy until so long after their acquisition, however short the ttl. */
  lingerFor(sinceGrantMs: number): void {
    for (const hold of this.holds) hold.minHoldMs = sinceGrantMs;
  }

  /** @internal Its end sends nothing: the server keeps the keys from everybody for the rest of the ttl. */
  leaveBehind(): void {
    for (const hold of this.holds) hold.handedOver = true;
  }

  /** @internal Another lease on the same locks, which are released when both have ended. */
  share(): HeldLease {
    for (const hold of this.holds) hold.shares++;
    return new HeldLease(this.host, this.holds);
  }

  /** @internal Calls the listener once this lease has been released or disposed of. */
  onEnd(listener: () => void): void {
    if (this.released) listener();
    else (this.endListeners ??= []).push(listener);
  }

  private markEnded(released: Promise<boolean>): Promise<boolean> {
    this.released = released;
    this.endListeners?.splice(0).forEach((listener) => listener());
    return released;
  }

  /** At the end of its scope: gives the locks back, unless somebody else goes on with them. */
  private end(): Promise<boolean> {
    if (this.released || !this.holds.every(({ handedOver }) => handedOver)) return this.release();
    this.joined?.end();
    return this.markEnded(Promise.resolve(this.host.leaveAll(this.holds)));
  }

  private noticeOverdue(): void {
    for (const hold of this.holds) {
      if (hold.state === 'held' && hold.expired) this.host.overdue(hold);
    }
  }
}

/** What nobody has noticed by the end of the work shows at the release: the server does not know the lock any more. */
export async function assertNeverLost(lease: HeldLease): Promise<void> {
  const loss = lease.loss ?? (await lease.lossAtRelease());
  if (loss) throw loss;
}
