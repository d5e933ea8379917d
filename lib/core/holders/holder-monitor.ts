/** Watches this process's holders and waiters in the background. See docs/contributing/architecture.md. */
import { listedKey, namespacedKey } from '../../common/input/key.js';
import { PollLoop } from '../../common/time/poll-loop.js';
import type { RootClock } from '../../common/async/root-context.js';
import { settledWithin } from '../../common/time/timeouts.js';
import type { Busy, LockBackend } from '../../spi/lock-backend.js';
import type { AcquireRequest } from '../acquire/acquire-context.js';
import { eventOf, type AcquireFailure } from '../acquire/acquire-failure.js';
import type { Granted, Refused } from '../acquire/verdict.js';
import type { LockEvents } from '../telemetry/events.js';
import type { HeldLock } from '../lease/held-lock.js';
import type { ResolvedLockOptions } from '../input/options.js';
import { outcomeOf } from '../backend-calls/outcome.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { Blocker } from './blocker.js';
import { Blockers } from './blockers.js';
import { ClusterView, deadlockOf, detailsOf, type Snapshots } from './cluster-view.js';
import { contendedKeysOf, ContentionHistory } from './contention-history.js';
import { EvictionNotices } from './eviction-notices.js';
import { inspectKeys } from './inspect-keys.js';
import { awaitedKey, LocalActivity, LONG_HOLD_MS, LONG_WAIT_MS, type AwaitedKey } from './local-activity.js';
import type { ContendedKey } from './lock-info.js';
import { ReportCache, ReportExchange } from './report-exchange.js';
import { parseActivity, parseContention, parseWanted, type ActivityReport } from './report-formats.js';
import { ReportPublisher } from './report-publisher.js';
import { StuckLockLog } from './stuck-lock-log.js';
import type { LockCall } from '../input/lock-call.js';

const MIN_POLL_MS = 100;
const POLL_MS = 1_000;
/** The interval between reads once no blocker is new, and between looks at long holds, whose details may change. */
const SLOW_READ_MS = 5_000;
/** How long a read serves inspections. */
export const VIEW_MAX_AGE_MS = 500;
/** Above this many holders and waiters, a snapshot of them is reused for a while. */
const MAX_RECOUNTED = 200;

/** The state of the `Acquirer`. */
export interface MonitoredLocks {
  holds(): readonly HeldLock[];
  pending(): readonly AcquireRequest[];
  isOwn(owner: string | undefined): boolean;
  isRunning(): boolean;
}

/**
 * Publishes the long holds and waits of this process, reads those of the others while callers are blocked, and logs
 * stuck locks and deadlocks. Acquisitions only set its timer, and it sleeps while there is nothing to watch.
 */
export class HolderMonitor {
  readonly evictions: EvictionNotices;
  private readonly others: ReportCache<ActivityReport>;
  private readonly otherHistories: ReportCache<ReturnType<typeof parseContention>>;
  private readonly wanted: ReportCache<ReturnType<typeof parseWanted>>;
  private readonly publisher: ReportPublisher;
  private readonly history = new ContentionHistory();
  private readonly blockers = new Blockers();
  /** The queued acquisitions of single flights, by canonical key. */
  private readonly flights = new Map<string, AcquireRequest>();
  private readonly log: StuckLockLog;
  private readonly loop: PollLoop;
  /** Whether the next poll is early enough for any new hold. */
  private expectsHolds = false;
  /** Whether the last poll found more long holds than fit into a report. */
  private wasTruncated = false;
  private lastActivity: LocalActivity | undefined;
  /** That of the last poll, which still has the waiters that have timed out since. */
  private lastView: ClusterView | undefined;

  constructor(
    private readonly backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly events: LockEvents,
    private readonly clock: RootClock,
    private readonly locks: MonitoredLocks,
  ) {
    const warn = (message: string): void => events.log?.warn?.(message);
    const exchange = new ReportExchange(backend, this.clock, settings.prefix, () => locks.isRunning(), warn);
    this.others = new ReportCache(exchange, 'holders', parseActivity);
    this.otherHistories = new ReportCache(exchange, 'contention', parseContention);
    this.wanted = new ReportCache(exchange, 'wanted', parseWanted);
    this.publisher = new ReportPublisher(exchange);
    this.evictions = new EvictionNotices(exchange, warn);
    this.log = new StuckLockLog(warn);
    this.loop = new PollLoop({ clock: this.clock, poll: () => this.poll() });
  }

  /** The age of the oldest stuck hold, by the pattern of the blocked callers. */
  get oldestContendedHoldsMs(): ReadonlyMap<string | undefined, number> {
    return this.blockers.oldestHoldsMs(this.clock.now());
  }

  /** On the path of every acquisition. */
  onHold(hold: HeldLock, { record }: LockCall): void {
    if (!record) return;
    record.add(hold);
    // A reader also enters beside one that hangs.
    if (this.blockers.size > 0 && hold.mode !== 'shared')
      this.blockers.onGrant(listedKey(this.settings.prefix, hold.grant.claim.key));
    if (this.expectsHolds) return;
    this.expectsHolds = true;
    this.loop.wakeWithin(LONG_HOLD_MS);
  }

  onWaiting(request: AcquireRequest): void {
    const { options, call, waitQueue } = request;
    if (call.namespace === 'flight') this.flights.set(waitQueue.key, request);
    if (call.record) this.loop.wakeWithin(lookupDelayMs(options.waitMs));
  }

  /** Counts a wait that has ended. */
  onWaitEnd(request: AcquireRequest, verdict: Granted | Refused): void {
    const { hadToWait, options, call, waitQueue, startMs } = request;
    const isTimeout =
      verdict.kind === 'busy' && !verdict.unsent && !(call.expectsBusy && options.waitMs === 0);
    if (!(hadToWait || isTimeout) || !call.record) return;
    if (call.namespace === 'flight') {
      this.flights.delete(waitQueue.key);
      // Its callers have left, and those that timed out have been counted.
      if (verdict.kind === 'aborted') return;
    }
    const nowMs = verdict.kind === 'granted' && verdict.offer ? verdict.offer.atMs : this.clock.now();
    const waitedMs = nowMs - startMs;
    if (waitedMs === 0 && !isTimeout) return;
    const lock = awaitedKey(this.settings.prefix, waitQueue.key, request);
    // A single attempt with an `onBusy` makes no lock stuck, but its error still names the holder.
    const makesStuck = !(call.hasOnBusy && options.waitMs === 0);
    this.countWait(lock, waitedMs, isTimeout ? verdict.busy : undefined, makesStuck, nowMs);
  }

  /**
   * Counts the timeout of a single flight's caller, which has no acquisition of its own.
   *
   * @param loader the owner of the lock, if the flight has it
   */
  onFlightTimeout(
    name: string,
    options: ResolvedLockOptions,
    waitedMs: number,
    loader: string | undefined,
  ): void {
    const { prefix } = this.settings;
    const key = namespacedKey(prefix, 'flight', name);
    const busy =
      loader === undefined ? (this.flights.get(key)?.waitQueue.status.busy ?? {}) : { holder: loader };
    this.countWait(awaitedKey(prefix, key, { name, pattern: options.pattern }), waitedMs, busy);
    if (this.events.observed)
      this.events.emit(eventOf({ name, waitedMs, verdict: { kind: 'busy', busy } }, options));
  }

  /** Returns what is already known of the holder that made a caller time out. Sends nothing. */
  explain({ waitQueue, call }: AcquireRequest, verdict: Refused): Pick<AcquireFailure, 'holder'> {
    if (verdict.kind !== 'busy' || !call.record) return {};
    const { lastView } = this;
    const nowMs = this.clock.now();
    const key = listedKey(this.settings.prefix, waitQueue.key);
    const owner = verdict.busy.holder ?? this.blockers.ownerOf(key) ?? '';
    const source = this.locks.isOwn(owner) ? this.activity() : lastView;
    const hold = source?.holdOf(owner);
    if (!source || !hold) return {};
    const details = { ...detailsOf(hold), heldMs: Math.round(hold.heldMs + nowMs - source.atMs) };
    const cycle =
      lastView && nowMs - lastView.atMs <= 2 * POLL_MS ? lastView.graph.cycleThrough(key) : undefined;
    if (cycle?.[0]?.owner !== owner || cycle.some(({ isPermit }) => isPermit))
      return { holder: { owner, details } };
    return { holder: { owner, details, deadlock: cycle.map((step) => step.name ?? step.key) } };
  }

  /** The holders and waiters of all instances. Never rejects. */
  async view(): Promise<ClusterView> {
    await this.others.refresh(VIEW_MAX_AGE_MS);
    const activity = this.activity();
    return this.viewWith(this.reportOf(activity), activity.atMs);
  }

  /** Never rejects. */
  async contendedKeys(): Promise<ContendedKey[]> {
    await this.otherHistories.refresh(VIEW_MAX_AGE_MS);
    const atMs = this.clock.now();
    return contendedKeysOf([...this.otherHistories.reports, { body: this.history.report(atMs), atMs }], atMs);
  }

  /** Call while the service still runs. Takes at most `callTimeout`, and never rejects. */
  close(): Promise<unknown> | undefined {
    void this.loop.close();
    const withdrawal = this.publisher.withdrawWaits();
    return withdrawal && settledWithin(this.clock, this.settings.callTimeoutMs, withdrawal);
  }

  /** @param refusal set if the wait has timed out */
  private countWait(
    lock: AwaitedKey,
    waitedMs: number,
    refusal: Busy | undefined,
    makesStuck = true,
    nowMs = this.clock.now(),
  ): void {
    this.history.record(lock.key, lock.name, waitedMs, refusal !== undefined, nowMs);
    this.loop.wakeWithin(this.publisher.onHistoryChange(nowMs), nowMs);
    if (!refusal) return;
    const blocker = this.blockers.meet(lock, refusal.holder, nowMs);
    blocker?.onRefusal(makesStuck, nowMs);
    this.loop.wakeWithin(blocker?.refusals === 2 ? MIN_POLL_MS : POLL_MS);
  }

  private async poll(): Promise<number> {
    // Without contention this topic is empty, however many instances there are.
    if (this.wasTruncated) await this.wanted.refresh(SLOW_READ_MS - POLL_MS);
    this.expectsHolds = false;
    this.lastActivity = undefined;
    const activity = this.activity();
    const { atMs } = activity;
    const blocked = activity.waiters.filter(({ sinceMs, waitMs }) => atMs - sinceMs >= lookupDelayMs(waitMs));
    this.blockers.observe(blocked, atMs);
    const report = this.reportOf(activity);
    this.wasTruncated = report.isTruncated === true;
    const delaysMs = await Promise.all([
      this.publisher.publishActivity(report, atMs),
      this.publisher.publishHistory(this.history, atMs),
      this.watchBlockers(report, atMs),
    ]);
    const nextWaiterMs = activity.waiters.reduce((least, { sinceMs, waitMs }) => {
      const leftMs = sinceMs + lookupDelayMs(waitMs) - atMs;
      return Math.min(least, leftMs > 0 ? leftMs : POLL_MS);
    }, Infinity);
    const nextHoldMs = Math.max(activity.nextHoldInMs, LONG_WAIT_MS);
    const nextLookMs = report.holds.length > 0 ? SLOW_READ_MS : Infinity;
    this.lastActivity = undefined;
    return Math.max(MIN_POLL_MS, Math.min(...delaysMs, nextWaiterMs, nextHoldMs, nextLookMs));
  }

  /** Resolves with the time until the next call. */
  private async watchBlockers(report: ActivityReport, atMs: number): Promise<number> {
    const { blockers, log } = this;
    const due = blockers.dueForCheck(atMs);
    await this.lookUpHolders(due, atMs);
    if (blockers.size === 0) {
      this.lastView = undefined;
      return Infinity;
    }
    const view = (this.lastView = this.viewWith(report, atMs));
    for (const blocker of blockers.all) blocker.learn(view);
    const hasNewDeadlock = view.graph
      .cycles()
      .some((cycle) => !log.hasLogged(cycle) && cycle.some(({ owner }) => this.locks.isOwn(owner)));
    const keys = [...due.map(({ lock }) => lock), ...(hasNewDeadlock ? view.graph.blocked : [])].map(
      ({ key }) => key,
    );
    for (const blocker of due) blocker.checkedAtMs = atMs;
    const snapshots = keys.length > 0 ? await this.inspect(keys) : undefined;
    if (snapshots) this.reportProblems(view, due, snapshots);
    return POLL_MS;
  }

  /** Logs only what the server has just confirmed. */
  private reportProblems(view: ClusterView, checked: readonly Blocker[], snapshots: Snapshots): void {
    const nowMs = this.clock.now();
    for (const blocker of checked) this.blockers.confirm(blocker, snapshots.get(blocker.lock.key), view);
    for (const cycle of view.confirmedGraph(snapshots).cycles())
      if (cycle.some(({ owner }) => this.locks.isOwn(owner)))
        this.log.addDeadlock(deadlockOf(cycle, snapshots), nowMs);
    const stuck = this.blockers.stuck(nowMs).filter((blocker) => checked.includes(blocker));
    this.log.addStuck(stuck, view, nowMs);
  }

  /** One refused attempt is not worth a request, until its holder is due for a check. */
  private async lookUpHolders(due: readonly Blocker[], atMs: number): Promise<void> {
    const isOwn = ({ holders }: Blocker): boolean =>
      holders.length > 0 && holders.every(({ owner }) => this.locks.isOwn(owner));
    const isNew = ({ metAtMs }: Blocker): boolean => atMs - metAtMs < SLOW_READ_MS;
    const foreign = this.blockers.all.filter(
      (blocker) => !isOwn(blocker) && (blocker.waiters || blocker.refusals > 1 || due.includes(blocker)),
    );
    if (foreign.length === 0) return;
    await this.others.refresh(foreign.some(isNew) ? VIEW_MAX_AGE_MS : SLOW_READ_MS);
    if (!this.others.reports.some(({ body }) => body.isTruncated)) return;
    const keys = foreign.map(({ lock }) => lock.key);
    await this.publisher.requestHolds(keys, atMs);
  }

  private async inspect(keys: readonly string[]): Promise<Snapshots | undefined> {
    const { prefix, callTimeoutMs } = this.settings;
    const outcome = await outcomeOf(this.clock, callTimeoutMs, () => inspectKeys(this.backend, prefix, keys));
    return outcome.ok ? outcome.value : undefined;
  }

  private activity(): LocalActivity {
    const { lastActivity: last, locks } = this;
    const nowMs = this.clock.now();
    if (last && last.size > MAX_RECOUNTED && nowMs - last.atMs < VIEW_MAX_AGE_MS) return last;
    const activity = new LocalActivity(this.settings.prefix, nowMs, locks.holds(), locks.pending());
    this.lastActivity = activity.size > MAX_RECOUNTED ? activity : undefined;
    return activity;
  }

  private reportOf(activity: LocalActivity): ActivityReport {
    const waits = activity.reportedWaits();
    const stuck = this.blockers.report(activity.atMs);
    const { contendedKeys } = this.viewWith({ holds: [], waits, stuck }, activity.atMs);
    if (!activity.isTruncated) return { holds: activity.reportedHolds(contendedKeys), waits, stuck };
    for (const { key } of this.wanted.reports.flatMap(({ body }) => body)) contendedKeys.add(key);
    for (const { lock } of this.blockers.all) contendedKeys.add(lock.key);
    return { holds: activity.reportedHolds(contendedKeys), waits, stuck, isTruncated: true };
  }

  private viewWith(own: ActivityReport, atMs: number): ClusterView {
    return new ClusterView([...this.others.reports, { body: own, atMs }], atMs);
  }
}

/** How long a caller waits before its holder is looked up: early enough for the error of a short wait. */
function lookupDelayMs(waitMs: number): number {
  return Math.max(MIN_POLL_MS, Math.min(LONG_WAIT_MS, waitMs / 2));
}
