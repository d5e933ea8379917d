import type { Grant, LockMode } from '../../seam/lock-backend.js';
import type { Link } from '../linked-list.js';
import type { Clock } from '../../seam/clock.js';
import { LockLostError, type LossReason, quote } from '../../seam/errors.js';
import type { LockSubject } from '../events.js';
import { outsideOfScopes } from '../scope-storage.js';
import type { Legacy, Turns } from './turns.js';

/**
 * How much earlier than the server we take a lease to be over: clocks may run at rates that differ by this much, and
 * timers have a grain.
 */
const DRIFT_RATE = 0.01;
const DRIFT_MS = 2;

/** An event loop that was late by so much of the ttl is why no renewal was confirmed. */
const BLOCKED_PART_OF_TTL = 1 / 3;

/** Until when we may believe in a lease that was asked for by a request sent at `sentAtMs`. */
export function deadlineOf(sentAtMs: number, ttlMs: number): number {
  return sentAtMs + ttlMs - (ttlMs * DRIFT_RATE + DRIFT_MS);
}

/** Those of this process who want the same key. */
interface Company {
  readonly isAwaited: boolean;
  freed(): void;
  passOn(legacy: Legacy): boolean;
}

/**
 * One key that this process holds: the server's grant, how long we may believe in it, and how many leases
 * share it. It sends nothing itself.
 */
export class Hold implements Link<Hold> {
  /** `held`, until it is `released` by us or `lost`; the last two are for ever. */
  state: 'held' | 'released' | 'lost' = 'held';
  loss: LockLostError | undefined;
  /** It turned out at its release that the server did not know it as ours any more. */
  lateLoss: LockLostError | undefined;
  /** Leases that share this hold by re-entry. */
  shares = 1;
  /** By the local clock; from before the send of the last request that was confirmed. */
  deadlineMs = 0;
  renewAtMs = 0;
  /** The longest ttl that was ever asked for, heard or not: so long the server may keep what we leave behind. */
  longestTtlMs: number;
  /**
   * The shortest ttl of those claims and renewals that were not answered in time. One of them may still be on its way,
   * and would set the server's lease to its ttl whenever it arrives: no longer one is to be relied on.
   */
  stragglerTtlMs: number | undefined;
  private wantedEveryMs: number | undefined;
  /** The renewal in flight; it never rejects. */
  renewal: Promise<unknown> | undefined;
  /** The server is being asked whether it is still ours, and for nothing more. */
  looking = false;
  /** Somebody wanted to know whether it is still ours while a renewal or a look was in flight. */
  doubted = false;
  /** It was lost because the event loop stood still for so long. */
  blockedMs: number | undefined;
  /** True when somebody else may go on with it by its handle, and nobody here keeps it alive. */
  handedOver = false;
  /** Where its callers may pass it on among themselves. */
  turns: Turns | undefined;
  /** True when its fence is one of those that a process was given for that, which the server does not know it by. */
  wasPassedOn = false;
  /** True when somebody else may know of it by its handle. */
  isShown = false;
  /** True when a claim of this owner may still be on its way to the server. */
  uncertain = false;
  /** What its key has in common with others, for those who listen. */
  pattern: string | undefined;
  /** That it is held for long has been told, or is meant to be. */
  isKnownToLast = false;

  /** In the keeper's list. */
  before: Hold | undefined;
  after: Hold | undefined;

  private controller: AbortController | undefined;
  private lossListeners: Set<() => void> | undefined;

  constructor(
    readonly name: string,
    public grant: Grant,
    readonly renews: boolean,
    public minHoldMs: number,
    private readonly clock: Clock,
    private line: Company | undefined,
  ) {
    this.longestTtlMs = grant.claim.ttlMs;
    this.confirm(grant.sentAtMs);
  }

  /** From when on it counts as held, by the local clock. */
  get sinceMs(): number {
    return this.grant.cameAtMs ?? this.grant.sentAtMs;
  }

  get mode(): LockMode {
    return this.grant.claim.mode;
  }

  /** Whether another caller of this process waits for the key. */
  get isAwaited(): boolean {
    return this.line?.isAwaited === true;
  }

  /** The key is on its way back: tells, once, those of this process who wait for it. */
  end(): void {
    const { line } = this;
    this.line = undefined;
    line?.freed();
  }

  /** Whether the server and this process agree on it, and nothing is on its way that would change that. */
  get isWhole(): boolean {
    const isQuiet = !this.renewal && !this.looking && !this.doubted && this.stragglerTtlMs === undefined;
    const isPlain = !this.uncertain && !this.handedOver && !this.isShown && this.minHoldMs === 0;
    return isQuiet && isPlain && this.longestTtlMs === this.grant.claim.ttlMs;
  }

  /** The next one of this process has it from here on; false when it has to go back to the server. */
  passOn(legacy: Legacy): boolean {
    if (!this.line?.passOn(legacy)) return false;
    this.line = undefined;
    return true;
  }

  /** The server confirmed the lease by the answer to a request that was sent at `sentAtMs`. */
  confirm(sentAtMs: number): void {
    if (this.turns) this.turns.confirmedAtMs = sentAtMs;
    this.deadlineMs = deadlineOf(sentAtMs, this.reliableTtlMs);
    this.renewAtMs = this.renews ? sentAtMs + this.renewEveryMs : Infinity;
  }

  get renewEveryMs(): number {
    return Math.min(this.reliableTtlMs / 3, this.wantedEveryMs ?? Infinity);
  }

  /** To be called before anybody looks after it. */
  renewAtLeastEvery(ms: number): void {
    this.wantedEveryMs = ms;
    this.confirm(this.grant.sentAtMs);
  }

  /** How long a lease that the server confirms now lasts at least. */
  get reliableTtlMs(): number {
    return Math.min(this.grant.claim.ttlMs, this.stragglerTtlMs ?? Infinity);
  }

  /** When the keeper has to look at it next. */
  get dueAtMs(): number {
    return this.renewal ? this.deadlineMs : Math.min(this.renewAtMs, this.deadlineMs);
  }

  /** Reads the clock: after a blocked event loop no timer and no signal has fired yet. */
  get expired(): boolean {
    return this.clock.now() >= this.deadlineMs;
  }

  get remainingMs(): number {
    return this.state === 'held' ? Math.max(0, this.deadlineMs - this.clock.now()) : 0;
  }

  /** How long the key has to stay busy after its release, for `minHold`. */
  get lingerMs(): number {
    if (this.minHoldMs === 0) return 0;
    return Math.max(0, Math.ceil(this.sinceMs + this.minHoldMs - this.clock.now()));
  }

  /** Keeps the key busy until so long from now at least. */
  lingerAtLeast(ms: number): void {
    this.minHoldMs = Math.max(this.minHoldMs, this.clock.now() - this.sinceMs + ms);
  }

  /** Aborts with a LockLostError at a loss; already aborted when asked for after it. */
  get signal(): AbortSignal {
    this.controller ??= new AbortController();
    if (this.loss) this.controller.abort(this.loss);
    return this.controller.signal;
  }

  onLoss(listener: () => void): void {
    (this.lossListeners ??= new Set()).add(listener);
  }

  /** Undoes {@link onLoss}: a lease may end before the hold that it shares. */
  offLoss(listener: () => void): void {
    this.lossListeners?.delete(listener);
  }

  /**
   * Marks the loss and tells everybody. False when it is not held any more anyway.
   *
   * @param lagMs by how much the event loop was late for it
   */
  lose(reason: LossReason, lagMs = 0): boolean {
    if (this.state !== 'held') return false;
    this.state = 'lost';
    // two thirds of the ttl are left when a renewal is due, and it is repeated in them
    if (reason === 'silent' && lagMs > this.grant.claim.ttlMs * BLOCKED_PART_OF_TTL) this.blockedMs = lagMs;
    this.loss = this.lossBy(reason);
    outsideOfScopes(() => this.tellOfLoss());
    return true;
  }

  /** It was released, and gone by then: nobody is told by the signal, because the work is over. */
  noteGone(): void {
    if (!this.handedOver) this.lateLoss = this.lossBy('gone');
  }

  /** What is said of it. */
  protected lossBy(reason: LossReason): LockLostError {
    const { name: key, grant } = this;
    return new LockLostError(lossMessage(this, reason), { key, reason, fence: grant.fence });
  }

  private tellOfLoss(): void {
    this.controller?.abort(this.loss);
    for (const listener of this.lossListeners ?? []) listener();
  }
}

function lossMessage(hold: Hold, reason: LossReason): string {
  const what = `The lock ${quote(hold.name)} (fence ${hold.grant.fence}) was lost`;
  switch (reason) {
    case 'gone':
      return `${what}: the server says that it is not ours any more (expired, evicted or wiped). Stop the work it guards.`;
    case 'silent':
      if (hold.blockedMs !== undefined)
        return `${what}: the event loop of this process stood still for ${Math.round(hold.blockedMs)} ms, so it was not renewed within its ttl of ${hold.grant.claim.ttlMs} ms, and somebody else may hold it now. Stop the work it guards; move long computations into a worker thread, or give it a longer ttl.`;
      return `${what}: no renewal was confirmed within its ttl of ${hold.grant.claim.ttlMs} ms, so somebody else may hold it now. Stop the work it guards.`;
    case 'shutdown':
      return `${what}: the service was shut down while it was held. Let the work end before the application closes.`;
  }
}

/** What events say of a hold. */
export function subjectOf({ name, grant, pattern }: Hold): LockSubject & { readonly fence: bigint } {
  return { key: name, mode: grant.claim.mode, pattern, fence: grant.fence };
}
