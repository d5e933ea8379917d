/**
 * The rule for a stuck lock: its holder has kept it for longer than its own `atMost`, or for two minutes if it has
 * none, while other calls time out or wait without a limit.
 */
import type { LockSnapshot } from '../../spi/lock-backend.js';
import type { ClusterView } from './cluster-view.js';
import type { AwaitedKey, KeyWaiters } from './local-activity.js';
import { DEFAULT_HOLD_LIMIT_MS, holdLimitMs } from './report-formats.js';

/** How long a timeout or another refusal counts. */
const REFUSAL_MEMORY_MS = 60_000;
const CHECK_INTERVAL_MS = 5_000;

/** One hold of the key. */
interface Holder {
  readonly owner: string;
  /** The start of the hold if it is reported, otherwise when it was first met. */
  sinceMs: number;
  /** When it reaches its limit. */
  overdueAtMs: number;
}

/** The holders of a key, as the callers of this process that it blocks see them. */
export class Blocker {
  /** Undefined while no call is waiting. */
  waiters: KeyWaiters | undefined;
  /** The calls that failed behind this holder, and those among them that did not expect a busy key. */
  refusals = 0;
  timeouts = 0;
  /** When a refusal first named this holder. */
  metAtMs: number;
  checkedAtMs = -Infinity;
  /** The first to reach its limit comes first. Empty until a refusal or a check names one. */
  holders: readonly Holder[] = [];
  private refusedAtMs = -Infinity;
  private timedOutAtMs = -Infinity;
  private lastNamed: string | undefined;
  /** The results of the last check. */
  private mode: LockSnapshot['mode'] | undefined;
  private isOverdue = false;

  constructor(
    readonly lock: AwaitedKey,
    private readonly blockedSinceMs: number,
  ) {
    this.metAtMs = blockedSinceMs;
  }

  /** The holder to blame. */
  get owner(): string | undefined {
    return this.holders[0]?.owner;
  }

  /** The start of the hold of {@link owner}. */
  get sinceMs(): number {
    return this.holders[0]?.sinceMs ?? this.metAtMs;
  }

  isActive(nowMs: number): boolean {
    return this.waiters !== undefined || nowMs - this.refusedAtMs < REFUSAL_MEMORY_MS;
  }

  isStuck(nowMs: number): boolean {
    const blocksCalls = this.waiters?.hasUnlimitedWait || nowMs - this.timedOutAtMs < REFUSAL_MEMORY_MS;
    return this.isOverdue && blocksCalls;
  }

  /** A holder that reaches its limit is checked without waiting for the interval. */
  needsCheck(nowMs: number): boolean {
    const overdueAtMs = this.holders[0]?.overdueAtMs ?? Infinity;
    if (this.checkedAtMs < overdueAtMs && overdueAtMs <= nowMs) return true;
    return nowMs - Math.max(this.checkedAtMs, this.blockedSinceMs) >= CHECK_INTERVAL_MS;
  }

  /**
   * Notes the owner that the server named when it refused a claim. A server names any one of several holders, so a new
   * name shows progress unless the key has readers.
   */
  meet(named: string | undefined, nowMs: number): void {
    if (named === undefined || named === this.lastNamed) return;
    this.lastNamed = named;
    if (this.mode === 'shared' || this.holders.some(({ owner }) => owner === named)) return;
    this.onProgress();
    this.holders = [newHolder(named, nowMs)];
    this.metAtMs = nowMs;
  }

  onRefusal(isTimeout: boolean, nowMs: number): void {
    this.refusals++;
    this.refusedAtMs = nowMs;
    if (!isTimeout) return;
    this.timeouts++;
    this.timedOutAtMs = nowMs;
  }

  /** Takes the start and the limit of each hold from its holder's own report. */
  learn(view: ClusterView): void {
    for (const holder of this.holders) {
      const hold = view.holdOf(holder.owner);
      if (!hold) continue;
      holder.sinceMs = view.atMs - hold.heldMs;
      holder.overdueAtMs = holder.sinceMs + holdLimitMs(hold);
    }
  }

  /** Takes the holders from the server. One that stays only for `minHold` or `lockDelay` has released the key. */
  confirm({ mode, holders }: LockSnapshot, view: ClusterView): void {
    const known = new Map(this.holders.map((holder) => [holder.owner, holder]));
    const working = holders.filter(({ state }) => !state);
    if (this.owner !== undefined && !working.some(({ owner }) => owner === this.owner)) this.onProgress();
    this.mode = mode;
    this.holders = working.map(({ owner }) => known.get(owner) ?? newHolder(owner, view.atMs));
    this.learn(view);
    this.holders = this.holders.toSorted((a, b) => a.overdueAtMs - b.overdueAtMs);
    // One reader is enough to block a writer, whereas a semaphore is stuck only if all of its holders are.
    const decisive = this.holders.at(mode === 'permits' ? -1 : 0);
    this.isOverdue = decisive !== undefined && decisive.overdueAtMs <= view.atMs;
  }

  /** The next holder does not inherit the timeouts. */
  private onProgress(): void {
    this.refusals = this.timeouts = 0;
    this.timedOutAtMs = -Infinity;
    this.isOverdue = false;
  }
}

function newHolder(owner: string, sinceMs: number): Holder {
  return { owner, sinceMs, overdueAtMs: sinceMs + DEFAULT_HOLD_LIMIT_MS };
}
