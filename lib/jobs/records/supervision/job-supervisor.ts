/** The background loop that sends heartbeats, and finds the runs that are due, crashed or missed. */
import { nextTurn } from '../../../common/async/native-scheduling.js';
import { Backoff } from '../../../common/time/backoff.js';
import { errorMessage } from '../../../common/errors/errors.js';
import { PollLoop } from '../../../common/time/poll-loop.js';
import { WarnOnce } from '../../../common/errors/warn-once.js';
import type { JobDefinition } from '../../definitions/job-definition.js';
import { outsideOfRuns, type RunScope } from '../../run-scope.js';
import { wallNowMs } from '../../wall-clock.js';
import { isOutage } from '../is-outage.js';
import { HEARTBEAT_MS } from '../membership.js';
import { erasedOrderEntry, LogRollback } from '../rollback.js';
import type { RunRecorder } from '../run-recorder.js';
import { claimLabelsOf } from './announced-claims.js';
import { CrashDetector } from './crash-detector.js';
import { DataLossReporter } from './data-loss-reporter.js';
import { DetectedFailures } from './detected-failures.js';
import { DroppedRetryReporter } from './dropped-retry-reporter.js';
import { FailureCountHandoff } from './failure-count-handoff.js';
import { ForeignLeaderDetector } from './foreign-leader-detector.js';
import { JobSelector } from './job-selector.js';
import { LateTickStarter } from './late-tick-starter.js';
import { GRACE_MS } from './missed-ticks.js';
import { OrphanDetector } from './orphan-detector.js';
import { PendingRuns } from './pending-runs.js';
import { RecordSweeper } from './record-sweeper.js';
import { reregisteredWarning, warningOf } from './schedule-warnings.js';
import { ShardCompleter } from './shard-completer.js';
import { recordSkippedTicks } from './skip-recorder.js';
import { StoppedTimers } from './stopped-timers.js';
import type { SupervisorHost } from './supervisor-host.js';
import { TickAuditor } from './tick-auditor.js';
import { UnrecordedRuns } from './unrecorded-runs.js';
import { outlastingLeaseMs } from '../../../spi/failover.js';

/** Each rejected request adds an error to the server's log. Retries continue, because an operator may fix the cause. */
const REJECTION_BACKOFF = { initialMs: HEARTBEAT_MS, maxMs: 3_600_000 };
/** A failed heartbeat is repeated this soon while runs may depend on its lease. */
const RENEWAL_RETRY_MS = HEARTBEAT_MS / 10;
const MIN_POLL_DELAY_MS = 10;
/** Most jobs need no request, so a pass yields to the event loop after this many. */
const JOBS_PER_TURN = 1_000;

/** What one poll knows of all its jobs. */
interface Pass {
  /** The local runs, by id. */
  readonly scopes: ReadonlyMap<string, RunScope>;
  /** When the latest run of any job started, by tick. */
  readonly lastStarts: ReadonlyMap<number, number>;
}

/**
 * Polls the logs of this process's jobs, one poll at a time. Every instance runs a supervisor. The order of the job's
 * log decides each action, so it takes effect once, whichever instance crashes. See docs/contributing/job-log.md.
 */
export class JobSupervisor {
  readonly counts: FailureCountHandoff;
  private readonly selector: JobSelector;
  private readonly failures: DetectedFailures;
  private readonly unrecorded: UnrecordedRuns;
  private readonly stops: StoppedTimers;
  private readonly leaders: ForeignLeaderDetector;
  private readonly late: LateTickStarter;
  private readonly auditor: TickAuditor;
  private readonly crashes: CrashDetector;
  private readonly shards: ShardCompleter;
  private readonly pending: PendingRuns;
  private readonly orphans: OrphanDetector;
  private readonly droppedRetries: DroppedRetryReporter;
  private readonly sweeper: RecordSweeper;
  private readonly losses: DataLossReporter;
  /** The last configuration warning of each job. */
  private readonly warnings = new WeakMap<JobDefinition, string | undefined>();
  /** Warnings that were already logged. */
  private readonly logged = new WarnOnce('forget-oldest');
  private dependencies: ReadonlySet<string> = new Set();
  private readonly loop: PollLoop;
  private readonly backoff = new Backoff(REJECTION_BACKOFF);
  private failingSinceMs: number | undefined;

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
  ) {
    const unrecorded = new UnrecordedRuns(host, recorder);
    const failures = new DetectedFailures(host, recorder);
    this.unrecorded = unrecorded;
    this.failures = failures;
    this.selector = new JobSelector(host, recorder);
    this.stops = new StoppedTimers(recorder);
    this.leaders = new ForeignLeaderDetector(host, recorder, unrecorded);
    this.crashes = new CrashDetector(host, recorder, unrecorded, failures);
    this.late = new LateTickStarter(host, recorder, unrecorded, this.leaders);
    this.shards = new ShardCompleter(host, recorder, unrecorded, failures, this.late);
    this.auditor = new TickAuditor(
      host,
      recorder,
      unrecorded,
      failures,
      this.stops,
      this.shards,
      this.late,
      this.leaders,
    );
    this.pending = new PendingRuns(host, recorder, unrecorded, failures, this.shards);
    this.orphans = new OrphanDetector(host, recorder, failures);
    this.droppedRetries = new DroppedRetryReporter(host, recorder);
    this.counts = new FailureCountHandoff(host, recorder);
    this.sweeper = new RecordSweeper(recorder.logs);
    this.losses = new DataLossReporter(recorder);
    this.loop = new PollLoop({
      clock: host.context.clock,
      poll: async () => {
        const delayMs = await this.pollOnce().catch((error: unknown) => this.handlePollError(error));
        return Math.max(this.minDelayMs, delayMs);
      },
      inScope: outsideOfRuns,
    });
  }

  /** Has the next poll supervise the job, and brings it forward if a finished or queued run makes another one due. */
  onJobChanged(job: JobDefinition): void {
    const { logs } = this.recorder;
    this.selector.wake(job);
    const isDependency = this.dependencies.has(job.name);
    if (isDependency && this.minDelayMs === MIN_POLL_DELAY_MS) return void this.poll();
    const dueMs = isDependency ? 0 : Math.min(...logs.job(job.name).data.orders.map((order) => order.dueMs));
    // a poll in flight may have passed the job already
    if (this.loop.isSleeping || this.loop.isPolling)
      this.loop.wakeWithin(Math.max(this.minDelayMs, dueMs - logs.nowMs));
  }

  /** Polls now, or again after the poll in flight. Never rejects. */
  poll(): Promise<void> {
    return this.loop.wake();
  }

  /** Stops polling, and announces this instance's departure unless it still has runs. */
  async close(): Promise<void> {
    await Promise.all([this.loop.close(), this.counts.flush()]);
    this.losses.close();
    const { recorder } = this;
    if (this.host.running.size > 0 || recorder.writer.isUnavailable) return;
    try {
      for (const job of this.host.registry.all.filter(
        (one) => !one.shards && recorder.declined.of(one).length > 0,
      )) {
        await recorder.logs.readJobs([job.name]);
        await recordSkippedTicks(recorder, job, 0);
      }
      await recorder.logs.addReplicaEntry({ type: 'gone', replica: recorder.replica }, []);
    } catch {
      // the other instances notice when its heartbeats expire
    }
  }

  /** A poll covers all active jobs, so one poll per retry would make the cost quadratic. */
  private get minDelayMs(): number {
    return Math.min(Math.max(MIN_POLL_DELAY_MS, this.host.registry.size), HEARTBEAT_MS / 3);
  }

  /**
   * Whether the application may have been set up without a table or privileges for the records. Only then do rejected
   * heartbeats back off: any other instance must resume its work as soon as the server accepts writes again.
   */
  private get mayLackStorage(): boolean {
    const { joinedMs, hasHandlers } = this.recorder.membership;
    return joinedMs === undefined && !hasHandlers && this.host.context.server.kind !== 'redis';
  }

  /** Returns the retry delay. */
  private handlePollError(error: unknown): number {
    const { clock, server } = this.host.context;
    this.failingSinceMs ??= clock.now();
    const mayBeFailover = clock.now() - this.failingSinceMs < outlastingLeaseMs(0, server.settings);
    this.recorder.writer.isUnavailable = true;
    this.recorder.writer.isRejected = !isOutage(error) && !mayBeFailover;
    this.warn('the jobs', error);
    if (this.recorder.writer.isRejected && this.mayLackStorage) return this.backoff.nextMs();
    return this.host.running.size > 0 && this.recorder.membership.leaseLeftMs > 0
      ? RENEWAL_RETRY_MS
      : HEARTBEAT_MS;
  }

  /** Outages go to the throttled outage log; other errors are logged once. */
  private warn(what: string, error: unknown): void {
    const message = `Could not monitor ${what}; retrying: ${errorMessage(error)}`;
    const { log } = this.host.context;
    if (isOutage(error)) log.warn(message, error);
    else if (this.logged.markIfNew(message)) log.warn(message);
  }

  /** Returns the delay until the next poll. */
  private async pollOnce(): Promise<number> {
    const { registry, context } = this.host;
    const active = this.selector.active();
    if (!context.shutdown.closing.aborted) this.stops.announce(registry.all);
    await this.beat(namesOf([...active]));
    this.losses.check();
    // A pass that is long, or whose requests are queued, must not make this instance look dead.
    const heartbeats = new PollLoop({ clock: context.clock, poll: () => this.beatDuringPass() });
    heartbeats.wakeWithin(HEARTBEAT_MS);
    return this.superviseAll(active).finally(() => heartbeats.close());
  }

  private beat(watched: readonly string[]): Promise<void> {
    const { membership } = this.recorder;
    membership.setLabels(claimLabelsOf(this.host), 'claims');
    return membership.beat(this.host.registry.all, watched);
  }

  /** Returns the delay until the next heartbeat. The pass meets and reports the same failures. */
  private beatDuringPass(): Promise<number> {
    return this.beat([]).then(
      () => HEARTBEAT_MS,
      () => RENEWAL_RETRY_MS,
    );
  }

  /** Returns the delay until the next poll. */
  private async superviseAll(active: ReadonlySet<JobDefinition>): Promise<number> {
    const { logs, membership } = this.recorder;
    const { registry, context } = this.host;
    this.stops.observe(registry.all);
    const { jobs: changed, hasNewMembers } = this.selector.changed();
    await logs.readJobs(namesOf(changed.filter((job) => !active.has(job))));
    this.failingSinceMs = undefined;
    await this.recorder.writer.flushUnsent();
    void this.host.onHeartbeat();
    const jobs = [...new Set([...active, ...changed])];
    this.dependencies = new Set(jobs.flatMap(({ policy }) => policy.after ?? []));
    await this.leaders.check().catch((error: unknown) => this.warn('the leaders', error));
    const pass = this.passOf(jobs);
    let nextMs = membership.nextBeatMs;
    for (const [index, job] of jobs.entries()) {
      if (index % JOBS_PER_TURN === JOBS_PER_TURN - 1) await nextTurn();
      if (context.shutdown.closing.aborted) return HEARTBEAT_MS;
      if (registry.get(job.name) !== job || this.dropIfRemoved(job)) continue;
      // one failing job must not block the others
      await this.supervise(job, pass).catch((error: unknown) => this.warn(job.name, error));
      for (const { dueMs } of logs.job(job.name).data.orders)
        if (dueMs > logs.nowMs) nextMs = Math.min(nextMs, dueMs);
    }
    await membership.announceStoredJobs().catch((error: unknown) => this.warn('stored jobs', error));
    await this.droppedRetries.report().catch((error: unknown) => this.warn('dropped retries', error));
    await this.counts.countClaimed().catch((error: unknown) => this.warn('interrupted runs', error));
    if ((hasNewMembers || this.sweeper.isScanDue) && (await this.orphans.scan())) this.sweeper.scan();
    await this.orphans.reportDue();
    await this.sweeper.sweep().catch((error: unknown) => this.warn('unused jobs', error));
    return nextMs - logs.nowMs;
  }

  private passOf(jobs: readonly JobDefinition[]): Pass {
    const lastStarts = new Map<number, number>();
    for (const { name } of jobs) {
      const run = this.recorder.logs.job(name).data.runs.at(-1);
      if (run?.replica) lastStarts.set(run.tickMs, Math.max(run.beganMs, lastStarts.get(run.tickMs) ?? 0));
    }
    return {
      lastStarts,
      scopes: new Map(Array.from(this.host.running.keys(), (scope) => [scope.order.id, scope])),
    };
  }

  private dropIfRemoved(job: JobDefinition): boolean {
    const { logs, schedules } = this.recorder;
    const { context, registry, scheduler } = this.host;
    if (!schedules.isRemoved(job)) return false;
    if ((logs.job(job.name).data.plan?.sinceMs ?? 0) >= logs.control(job.name).removedMs)
      context.log.warn(reregisteredWarning(job, 'this instance no longer runs it'));
    registry.unregister(job.name);
    scheduler.unschedule(job.name);
    logs.forget(job.name);
    return true;
  }

  private async supervise(job: JobDefinition, { scopes, lastStarts }: Pass): Promise<void> {
    const { recorder } = this;
    const { logs, schedules } = recorder;
    this.failures.confirm(job.name);
    await schedules.reconcile(job);
    if (logs.job(job.name).data.unusedSinceMs !== undefined) await logs.add(job.name, { type: 'used' });
    this.checkConfiguration(job);
    this.late.observe(job);
    if (this.selector.isNew(job)) this.joinTick(job, lastStarts);
    await this.closeErasedRuns(job);
    for (const run of logs.job(job.name).data.runs) {
      if (run.outcome !== undefined) continue;
      const scope = scopes.get(run.id);
      if (scope && run.cancelledBy !== undefined) scope.cancel(run.cancelledBy);
      await (scope ? recorder.writer.flushLog(scope) : this.crashes.check(job, run));
    }
    this.pending.startUnconfirmed(job);
    await recorder.claims.reportAbandoned(job.name);
    if (job.shards) await this.shards.complete(job, job.shards);
    else if (!job.isOncePerTick) await recordSkippedTicks(recorder, job);
    if ((logs.job(job.name).data.nextMs ?? Infinity) <= logs.nowMs) await this.unrecorded.probeGroup(job);
    this.late.startDisplaced(job);
    await this.auditor.audit(job);
    await this.pending.startDue(job);
    this.selector.rest(job);
  }

  /** Closes the runs that a rollback has made open or pending again, before they are retried or started. */
  private async closeErasedRuns({ name }: JobDefinition): Promise<void> {
    const { logs, membership, replica } = this.recorder;
    const rollback = new LogRollback(logs, name);
    const erasedOrders = rollback.erasedOrders(membership);
    for (const entry of rollback.erasedEnds) await logs.add(name, entry);
    for (const order of erasedOrders) {
      const write = logs.add(name, erasedOrderEntry(order, replica, Math.floor(logs.nowMs)));
      await this.failures.reportAfter(write, name, { id: order.id, outcome: 'missed' });
    }
  }

  /**
   * Fires a tick that was due just before this instance had the job, if an older instance is still working through the
   * jobs of that time. In a rolling deployment, that instance is about to exit.
   */
  private joinTick(job: JobDefinition, lastStarts: Pass['lastStarts']): void {
    const { logs, schedules, replica } = this.recorder;
    const state = logs.job(job.name);
    const { plan, paused } = state.data;
    // without `misfire`, the `LateTickStarter` fires it
    if (job.policy.misfire === undefined || !plan?.isOncePerTick || paused) return;
    const tickMs = schedules.timeline(job)(state.cursorMs) ?? Infinity;
    const nowMs = wallNowMs();
    if (tickMs > nowMs || nowMs - (lastStarts.get(tickMs) ?? 0) > GRACE_MS - HEARTBEAT_MS) return;
    const others = logs.replicas.withJob(job.name, logs.nowMs).filter((other) => other !== replica);
    const hasFired = logs.replicas.all.some(
      (one) => others.includes(one.replica) && (one.sinceMs ?? 0) <= tickMs,
    );
    if (hasFired) this.host.scheduler.enqueue(job.name, { tickMs, source: plan });
  }

  private checkConfiguration(job: JobDefinition): void {
    if (!this.recorder.membership.isSettled) return;
    const warning = warningOf(this.recorder, job);
    if (warning !== undefined && warning !== this.warnings.get(job)) this.host.context.log.warn(warning);
    this.warnings.set(job, warning);
  }
}

/** Includes the jobs that they depend on. */
function namesOf(jobs: readonly JobDefinition[]): string[] {
  return [
    ...new Set(jobs.flatMap(({ name, policy: { after } }) => (after === undefined ? name : [name, after]))),
  ];
}
