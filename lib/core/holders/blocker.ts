/** The rule for a stuck lock. */
import type { LockMode, LockSnapshot } from '../../spi/lock-backend.js';
import type { ClusterView } from './cluster-view.js';
import type { AwaitedKey } from './local-activity.js';

/** A holder is stuck after this long if a caller has timed out behind it. It also gets this long after its `atMost`. */
const STUCK_MS = 10_000;
/** Or after this long if callers only keep waiting. */
const STUCK_WAIT_MS = 30_000;
/** How long a timeout keeps a holder under observation. */
const TIMEOUT_MEMORY_MS = 60_000;
/** How long the verdict waits for a report that may name an `atMost`. */
const REPORT_WAIT_MS = 30_000;

interface Holder {
  readonly owner: string;
  /** The start of the hold if it is reported, otherwise when it was first met. */
  sinceMs: number;
  /** The holder is not stuck before this time. */
  exemptUntilMs: number;
  isReported: boolean;
}

/**
 * The holders of a key while it makes no progress, as its waiters see them. One reader is enough to block a writer,
 * whereas a semaphore is stuck only if all of its holders are.
 */
export class Blocker {
  timeouts = 0;
  timedOutAtMs = -Infinity;
  callers = 0;
  checkedAtMs: number;
  /** When the key began to block callers, under these holders or earlier ones. */
  readonly blockedSinceMs: number;
  /** The result of the last check. `released` covers a key that stays busy for `minHold` or `lockDelay`. */
  state: 'unconfirmed' | 'held' | 'stuck' | 'released' = 'unconfirmed';
  private mode: LockMode | undefined;
  /** The one to blame comes first. Empty until a refusal or a check names one. */
  private holders: Holder[];

  /** @param refusedBy the owner that the server named when it refused a claim */
  constructor(
    readonly lock: AwaitedKey,
    private readonly refusedBy: string | undefined,
    readonly metAtMs: number,
    predecessor?: Blocker,
  ) {
    this.holders = refusedBy === undefined ? [] : [newHolder(refusedBy, metAtMs)];
    this.blockedSinceMs = predecessor?.blockedSinceMs ?? metAtMs;
    this.checkedAtMs = predecessor?.checkedAtMs ?? -Infinity;
  }

  get owner(): string | undefined {
    return this.holders[0]?.owner;
  }

  get owners(): string[] {
    return this.holders.map(({ owner }) => owner);
  }

  /** Since when the key has made no progress. */
  get sinceMs(): number {
    if (this.holders.length === 0) return this.metAtMs;
    return this.decisive.reduce((latest, { sinceMs }) => Math.max(latest, sinceMs), -Infinity);
  }

  /** Whether a refusal that names this owner is no sign of progress. A server names any one of several holders. */
  covers(named: string | undefined): boolean {
    if (named === undefined || named === this.refusedBy || this.mode === 'shared') return true;
    return this.holders.some(({ owner }) => owner === named);
  }

  isActive(nowMs: number): boolean {
    return this.callers > 0 || nowMs - this.timedOutAtMs < TIMEOUT_MEMORY_MS;
  }

  /** Whether the hold is long enough to be stuck, unless it is exempt. */
  isOverdue(nowMs: number): boolean {
    if (this.timeouts > 0) return nowMs - this.sinceMs >= STUCK_MS;
    return this.callers > 0 && nowMs - Math.max(this.sinceMs, this.metAtMs) >= STUCK_WAIT_MS;
  }

  isExempt(nowMs: number): boolean {
    return this.decisive.some(({ exemptUntilMs }) => nowMs < exemptUntilMs);
  }

  /** Takes the start and the `atMost` of each hold from its holder's own report. */
  learn(view: ClusterView): void {
    const { atMs } = view;
    for (const holder of this.holders) {
      const hold = view.holdOf(holder.owner);
      if (hold) {
        holder.isReported = true;
        holder.sinceMs = atMs - hold.heldMs;
        holder.exemptUntilMs = atMs + (hold.limitInMs ?? -Infinity) + STUCK_MS;
      } else if (!holder.isReported)
        holder.exemptUntilMs = view.isComplete ? -Infinity : holder.sinceMs + REPORT_WAIT_MS;
    }
  }

  /** Compares the holders with those on the server. Returns false if the key no longer blocks any caller. */
  confirm(snapshot: LockSnapshot | undefined, view: ClusterView): boolean {
    if (!snapshot || snapshot.holders.length === 0) return false;
    const { atMs } = view;
    const present = new Set(snapshot.holders.map(({ owner }) => owner));
    if (this.decisive.some(({ owner }) => !present.has(owner))) {
      // Among readers, another one may have been there all along.
      if (this.callers === 0 && snapshot.mode !== 'shared') return false;
      this.timeouts = 0;
    }
    const known = new Map(this.holders.map((holder) => [holder.owner, holder]));
    const working = snapshot.holders.filter(({ state }) => !state);
    this.mode = working.length > 0 ? snapshot.mode : undefined;
    this.holders = (working.length > 0 ? working : snapshot.holders).map(
      ({ owner }) => known.get(owner) ?? newHolder(owner, atMs),
    );
    this.learn(view);
    const exemption = ({ exemptUntilMs }: Holder): number => Number(atMs < exemptUntilMs);
    this.holders.sort((a, b) => exemption(a) - exemption(b) || a.sinceMs - b.sinceMs);
    if (working.length === 0) this.state = 'released';
    else this.state = this.isOverdue(atMs) && !this.isExempt(atMs) ? 'stuck' : 'held';
    return true;
  }

  /** The holders that must all be stuck for the key to be. */
  private get decisive(): readonly Holder[] {
    return this.mode === 'permits' ? this.holders : this.holders.slice(0, 1);
  }
}

function newHolder(owner: string, sinceMs: number): Holder {
  return { owner, sinceMs, exemptUntilMs: -Infinity, isReported: false };
}
