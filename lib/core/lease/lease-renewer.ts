/** Renews held leases automatically and detects their loss. */
import type {
  Grant,
  HolderSnapshot,
  LockBackend,
  LockSnapshot,
  RenewOutcome,
} from '../../spi/lock-backend.js';
import { groupByServer } from '../backend-calls/group-by-server.js';
import { LinkedList } from '../../common/collections/linked-list.js';
import type { Clock, Timer } from '../../common/time/clock.js';
import type { LossReason } from '../../common/errors/errors.js';
import type { LockEvent } from '../telemetry/events.js';
import { MIN_DELAY_MS, subjectOf, type HeldLock } from './held-lock.js';
import type { CallRunner } from '../backend-calls/outcome.js';
import { restore } from './restoration.js';
import { RENEWALS, type RequestMonitor } from '../health/request-monitor.js';

/** A timer this overdue was set before a system suspend, and would fire late by the length of the suspend. */
const STUCK_MS = 1_000;
/** A renewal later than both thresholds is reported as a blocked event loop. */
const LATE_MS = 50;
const LATE_TTL_FRACTION = 0.1;
/** A lock held for this many TTLs may have been leaked. */
const LONG_TTLS = 20;
/** Placeholder for `renewal` during the synchronous part of the call. */
const SENDING = Promise.resolve();

/**
 * Renews the leases of one service with one timer and one batch per server. A lease never has two renewals in flight.
 * Failed renewals are retried; a lease is lost only when the server says so or its local deadline passes.
 */
export class LeaseRenewer {
  private readonly holds = new LinkedList<HeldLock>();
  private timer: Timer | undefined;
  private timerAtMs = Infinity;
  private running = true;
  /** The lag of the current timer tick. */
  private lagMs = 0;

  constructor(
    private readonly clock: Clock,
    private readonly backend: Pick<LockBackend, 'renew' | 'restore' | 'inspect' | 'serverOf'>,
    private readonly calls: CallRunner,
    private readonly callTimeoutMs: number,
    private readonly onLost: (hold: HeldLock, reason: LossReason) => void,
    private readonly alert: (event: LockEvent) => void,
    private readonly requests?: RequestMonitor,
  ) {}

  get size(): number {
    return this.holds.size;
  }

  get all(): readonly HeldLock[] {
    return this.holds.toArray();
  }

  add(hold: HeldLock): void {
    this.holds.add(hold);
    if (this.timerAtMs + STUCK_MS <= hold.grant.sentAtMs) this.wakeNow(hold.grant.sentAtMs);
    this.wakeBy(hold.dueAtMs);
  }

  /**
   * Stops renewing the lock; one renewal may still be in flight. The timer stays armed, because an idle tick is cheaper
   * than rearming it for each short lease.
   */
  remove(hold: HeldLock): void {
    this.holds.delete(hold);
  }

  /** Marks a hold as lost, once. */
  lose(hold: HeldLock, reason: LossReason): void {
    this.remove(hold);
    if (hold.lose(reason, this.eventLoopLagMs)) this.onLost(hold, reason);
  }

  /** How late the renewal timer is. A caller may detect an expiry before the timer fires. */
  get eventLoopLagMs(): number {
    return Math.max(this.lagMs, this.clock.now() - this.timerAtMs);
  }

  /** Checks immediately whether the matching locks are still held. */
  revalidate(matches: (hold: HeldLock) => boolean): void {
    const suspects = this.all.filter((hold) => hold.state === 'held' && matches(hold));
    for (const hold of suspects) hold.deferRevalidationIfBusy();
    this.refresh(suspects.filter((hold) => !hold.needsRevalidation));
  }

  /**
   * Changes the TTL immediately and returns whether the server confirmed it. If not, a lock that is still held
   * continues with the shorter of the two TTLs.
   */
  async extend(hold: HeldLock, ttlMs: number): Promise<boolean> {
    // A loop, because another caller may have awaited the same renewal and started the next.
    while (hold.renewal) await hold.renewal;
    if (hold.state !== 'held') return false;
    const [result] = await this.renew([hold], [hold.beginExtension(ttlMs)]);
    return result === 'renewed' && hold.state === 'held';
  }

  stop(): void {
    this.running = false;
    this.disarm();
  }

  private wakeBy(atMs: number): void {
    if (!this.running || atMs >= this.timerAtMs) return;
    this.disarm();
    this.timerAtMs = atMs;
    this.timer = this.clock.setTimer(() => this.tick(), atMs - this.clock.now(), true);
  }

  private wakeNow(nowMs: number): void {
    this.disarm();
    this.wakeBy(nowMs);
  }

  private disarm(): void {
    this.timer?.clear();
    this.timer = undefined;
    this.timerAtMs = Infinity;
  }

  private tick(): void {
    const dueAtMs = this.timerAtMs;
    this.disarm();
    const nowMs = this.clock.now();
    this.lagMs = nowMs - dueAtMs;
    const batch: HeldLock[] = [];
    let nextMs = Infinity;
    for (const hold of this.all) {
      // A loss listener may have released other locks.
      if (hold.state !== 'held') continue;
      if (nowMs >= hold.deadlineMs) {
        this.lose(hold, 'silent');
      } else if (!hold.renewal && hold.renewAtMs - slackMs(hold) <= nowMs) {
        batch.push(hold);
      } else {
        nextMs = Math.min(nextMs, hold.dueAtMs);
      }
    }
    this.refresh(batch);
    for (const hold of batch) this.reportWarnings(hold, nowMs, nowMs - dueAtMs);
    for (const hold of batch) nextMs = Math.min(nextMs, hold.dueAtMs);
    this.lagMs = 0;
    if (nextMs < Infinity) this.wakeBy(Math.max(nextMs, nowMs + 1));
  }

  /** Renews the locks, or inspects those without automatic renewal. */
  private refresh(holds: readonly HeldLock[]): void {
    // A loss listener may have released other locks.
    const held = holds.filter((hold) => hold.state === 'held');
    const batch = held.filter((hold) => hold.renews);
    for (const part of groupByServer(this.backend, batch, keyOf).values()) void this.renew(part);
    for (const hold of held) if (!hold.renews) void this.checkOwnership(hold);
  }

  private async checkOwnership(hold: HeldLock): Promise<void> {
    const { key, owner } = hold.grant.claim;
    const sentAtMs = this.clock.now();
    hold.beginOwnershipCheck();
    const outcome = await this.calls.outcome(async () =>
      isLost(await this.backend.inspect(key), owner) ? this.restore(hold) : 'renewed',
    );
    const result = outcome.ok ? outcome.value : 'unknown';
    hold.endOwnershipCheck(result === 'renewed' ? sentAtMs : undefined);
    if (result === 'gone') this.lose(hold, 'gone');
    else if (hold.needsRevalidation) this.scheduleRefresh(hold);
    else if (result === 'unknown') this.scheduleRefresh(hold, hold.retryDelayMs);
  }

  /** @param lagMs how late the timer fired */
  private reportWarnings(hold: HeldLock, nowMs: number, lagMs: number): void {
    const { ttlMs } = hold.grant.claim;
    if (lagMs > LATE_MS && lagMs > ttlMs * LATE_TTL_FRACTION)
      this.alert({ type: 'renewed-late', ...subjectOf(hold), lagMs, ttlMs });
    const heldMs = nowMs - hold.grant.sentAtMs;
    if (heldMs < ttlMs * LONG_TTLS || hold.isKnownToLast || hold.source?.timeLimit?.isRunning) return;
    hold.isKnownToLast = true;
    this.alert({ type: 'held-long', ...subjectOf(hold), heldMs, ttlMs });
  }

  private renew(
    batch: readonly HeldLock[],
    grants: readonly Grant[] = batch.map((hold) => hold.grant),
  ): Promise<readonly RenewOutcome[]> {
    // The backend may request revalidation during the call.
    for (const hold of batch) hold.beginRenewal(SENDING);
    const renewal = this.send(batch, grants);
    for (const hold of batch) hold.beginRenewal(renewal);
    return renewal;
  }

  private async send(batch: readonly HeldLock[], grants: readonly Grant[]): Promise<readonly RenewOutcome[]> {
    const sentAtMs = this.clock.now();
    let isAwaited = true;
    const call = async (): Promise<readonly RenewOutcome[]> => {
      const results = renewOutcomesOf(await this.backend.renew(grants));
      if (isAwaited) return results.includes('gone') ? this.restoreGone(batch, grants, results) : results;
      // On a slow server, every response may arrive after its timeout. Any outcome but a confirmation is left to the retry.
      batch.forEach((hold, index) => {
        if (results[index] === 'renewed') hold.confirmLateRenewal(grants[index], sentAtMs);
      });
      return results;
    };
    const outcome = await this.calls.outcome(call, this.timeoutMs(batch));
    isAwaited = false;
    const results = outcome.ok ? outcome.value : [];
    if (results.some((result) => result !== 'unknown')) this.requests?.succeeded(RENEWALS);
    else
      this.requests?.failed(
        RENEWALS,
        outcome.ok ? 'the lock server did not confirm them' : outcome.error.message,
      );
    batch.forEach((hold, index) => {
      hold.endRenewal(outcome.ok ? undefined : outcome);
      this.settle(hold, grants[index] ?? hold.grant, results[index] ?? 'unknown', sentAtMs);
    });
    for (const hold of batch) if (hold.needsRevalidation) this.scheduleRefresh(hold);
    return results;
  }

  private restoreGone(
    batch: readonly HeldLock[],
    grants: readonly Grant[],
    results: readonly RenewOutcome[],
  ): Promise<readonly RenewOutcome[]> {
    return Promise.all(
      batch.map(async (hold, at) =>
        results[at] === 'gone' ? this.restore(hold, grants[at]) : (results[at] ?? 'unknown'),
      ),
    );
  }

  /** A lock whose release has begun is restored by that. */
  private restore(hold: HeldLock, grant?: Grant): RenewOutcome | Promise<RenewOutcome> {
    const response = hold.state === 'held' ? restore(this.backend, hold, grant) : undefined;
    return response?.catch(() => 'unknown' as const) ?? 'gone';
  }

  private settle(hold: HeldLock, grant: Grant, result: RenewOutcome, sentAtMs: number): void {
    if (hold.state !== 'held') return;
    if (result === 'gone') return this.lose(hold, 'gone');
    if (result === 'renewed') hold.confirmRenewal(grant, sentAtMs);
    else hold.retryRenewal(grant);
    this.wakeBy(hold.dueAtMs);
  }

  /** Delayed, or a backend that requests revalidation on every renewal would starve the event loop. */
  private scheduleRefresh(hold: HeldLock, afterMs = MIN_DELAY_MS): void {
    hold.refreshWithin(afterMs);
    if (hold.state === 'held') this.wakeBy(hold.dueAtMs);
  }

  /** Short enough that a lost reply leaves time for another try before the deadline. */
  private timeoutMs(batch: readonly HeldLock[]): number {
    let timeoutMs = this.callTimeoutMs;
    for (const hold of batch) timeoutMs = Math.min(timeoutMs, hold.reliableTtlMs / 4);
    return Math.max(MIN_DELAY_MS, timeoutMs);
  }
}

/** A malformed response confirms nothing. */
export function renewOutcomesOf(value: unknown): readonly RenewOutcome[] {
  return Array.isArray(value) ? (value as RenewOutcome[]) : [];
}

/** Whether the owner no longer holds the key. A lingering or delayed entry does not count as held. */
function isLost(snapshot: LockSnapshot | null, owner: string): boolean {
  if (snapshot === null) return true;
  const holders: unknown = snapshot?.holders;
  if (!Array.isArray(holders)) return false;
  return !(holders as HolderSnapshot[]).some((holder) => holder?.owner === owner && !holder.state);
}

const keyOf = (hold: HeldLock): string => hold.grant.claim.key;

/** Renewing slightly early lets leases acquired at different times share a batch. */
function slackMs(hold: HeldLock): number {
  return hold.renewEveryMs / 4;
}
