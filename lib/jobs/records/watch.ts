import type { Timer } from '../../common/clock.js';
import type { GuardRunner } from '../../nest/invocation/guard-runner.js';
import { BackendError } from '../../spi/backend-error.js';
import { errorMessage, LockError } from '../../common/errors.js';
import type { DueOrder, RunNote } from './job-state.js';
import type { KnownJob } from '../known-job.js';
import { isSameSchedule } from '../job-plan.js';
import { outsideOfRuns } from '../run-scope.js';
import { HEARTBEAT_MS } from './membership.js';
import { standingOf } from './predecessor.js';
import { retryAfter, type Recorder } from './recorder.js';
import { TickAuditor, type AuditorHost } from './tick-auditor.js';

/** Each refusal is an error in the log of the server, so they come less and less often; some pass with a fail-over. */
const REFUSED_PAUSE = { firstMs: HEARTBEAT_MS, longestMs: 3_600_000 };
const SHORTEST_PAUSE_MS = 10;
const MOST_TOLD = 100;

/** What the watch needs of its surroundings. */
export interface WatchHost extends AuditorHost {
  readonly runner: GuardRunner;
  /** The jobs of this process, which change at run time. */
  readonly jobs: ReadonlyMap<string, KnownJob>;
  unregister(job: string): void;
  /** Looks for timers that the scheduler has added. */
  observeTimers(): void;
}

/**
 * Looks after the jobs of one process: says that it lives, and sees to it that what is due is run by somebody. All replicas
 * look, and each step is decided by the log of the job, so it is done once whoever dies meanwhile.
 */
export class Watch {
  private readonly auditor: TickAuditor;
  /** The last configuration warning of each job. */
  private readonly warnings = new WeakMap<KnownJob, string | undefined>();
  /** What went wrong, as far as it was told. */
  private readonly told = new Set<string>();
  private parents: ReadonlySet<string> = new Set();
  private timer: Timer | undefined;
  private refusedPauseMs = REFUSED_PAUSE.firstMs;
  /** When it looks next, by the server's clock. */
  private nextMs = 0;
  private looking: Promise<void> | undefined;
  private isWanted = false;
  private isClosed = false;

  constructor(
    private readonly host: WatchHost,
    private readonly recorder: Recorder,
  ) {
    this.auditor = new TickAuditor(host, recorder);
  }

  /** A run of a job has ended here, or waits for another one. */
  notice({ name }: KnownJob): void {
    const { ledger } = this.recorder;
    const isParent = this.parents.has(name);
    if (isParent && this.minPauseMs === SHORTEST_PAUSE_MS) return void this.look();
    const dueMs = isParent ? 0 : Math.min(...ledger.job(name).seen.orders.map((order) => order.dueMs));
    if (Math.max(dueMs, ledger.nowMs + this.minPauseMs) < this.nextMs) this.lookIn(dueMs - ledger.nowMs);
  }

  /** Looks now, or once more when it is looking; never rejects. */
  look(): Promise<void> {
    this.isWanted = true;
    return (this.looking ??= outsideOfRuns(() => this.lookAll()).finally(() => {
      this.looking = undefined;
    }));
  }

  /** Says goodbye, when no run is left here. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.timer?.clear();
    await this.looking;
    const { ledger, replica, running } = this.recorder;
    if (running.size > 0 || this.recorder.isAway) return;
    await ledger.tell({ type: 'gone', replica }, []).catch(() => undefined);
  }

  /** A poll covers all jobs, so one poll per retry would make the cost quadratic. */
  private get minPauseMs(): number {
    return Math.min(Math.max(SHORTEST_PAUSE_MS, this.host.jobs.size), HEARTBEAT_MS / 3);
  }

  private async lookAll(): Promise<void> {
    while (this.isWanted && !this.isClosed) {
      this.isWanted = false;
      this.timer?.clear();
      const pauseMs = await this.lookOnce().catch((error: unknown) => this.despair(error));
      this.lookIn(pauseMs);
    }
  }

  private lookIn(ms: number): void {
    if (this.isClosed) return;
    const pauseMs = Math.max(this.minPauseMs, ms);
    this.timer?.clear();
    this.nextMs = this.recorder.ledger.nowMs + pauseMs;
    this.timer = this.host.runner.clock.setTimer(() => void this.look(), pauseMs, true);
  }

  /** A server that refuses will do so for a while: whoever looks after it has to change something. */
  private despair(error: unknown): number {
    this.recorder.isAway = true;
    this.recorder.isRefused = !isOutage(error);
    this.warn('the jobs', error);
    if (isOutage(error)) return HEARTBEAT_MS;
    const pauseMs = this.refusedPauseMs;
    this.refusedPauseMs = Math.min(2 * pauseMs, REFUSED_PAUSE.longestMs);
    return pauseMs;
  }

  /** An outage has its own line in the log; anything else is told once. */
  private warn(what: string, error: unknown): void {
    const message = `Could not monitor ${what}; retrying: ${errorMessage(error)}`;
    const isAway = isOutage(error);
    if (!isAway && this.told.has(message)) return;
    if (this.told.size >= MOST_TOLD) this.told.clear();
    this.told.add(message);
    this.host.runner.warn(message, isAway ? error : undefined);
  }

  /** How long nothing will be due. */
  private async lookOnce(): Promise<number> {
    const { ledger, membership } = this.recorder;
    const jobs = [...this.host.jobs.values()];
    const names = jobs.map(({ name }) => name);
    this.parents = new Set(jobs.flatMap(({ policy }) => policy.after ?? []));
    await membership.beat(names, [...new Set([...names, ...this.parents])]);
    this.refusedPauseMs = REFUSED_PAUSE.firstMs;
    this.host.observeTimers();
    await this.recorder.catchUp();
    let nextMs = membership.nextBeatMs;
    for (const job of jobs) {
      if (this.host.runner.work.closing.aborted) break;
      // a long pass must not make this replica look dead
      if (ledger.nowMs >= membership.nextBeatMs) await membership.beat(names, []);
      if (this.host.jobs.get(job.name) !== job) continue;
      if (this.recorder.schedules.isRemoved(job)) {
        this.host.unregister(job.name);
        ledger.forget(job.name);
        continue;
      }
      try {
        await this.tend(job);
      } catch (error) {
        // one that cannot be reckoned with keeps none of the others
        this.warn(job.name, error);
      }
      for (const { dueMs } of ledger.job(job.name).seen.orders)
        if (dueMs > ledger.nowMs) nextMs = Math.min(nextMs, dueMs);
    }
    return nextMs - ledger.nowMs;
  }

  private async tend(job: KnownJob): Promise<void> {
    const { ledger, schedules } = this.recorder;
    await schedules.reconcile(job);
    this.checkConfiguration(job);
    for (const run of ledger.job(job.name).seen.runs) {
      if (run.outcome !== undefined) continue;
      const own = this.recorder.running.get(run.id);
      if (own && run.cancelledBy !== undefined && !own.scope.cancelling.signal.aborted)
        own.scope.cancelling.abort(
          new LockError(`${run.cancelledBy} cancelled this run of ${job.name}.`, { code: 'JOB_CANCELLED' }),
        );
      await (own ? this.recorder.flushLog(own.scope) : this.bury(job, run));
    }
    await this.auditor.audit(job);
    for (const order of ledger.job(job.name).seen.orders)
      if (order.dueMs <= ledger.nowMs) await this.serve(job, order);
  }

  private checkConfiguration(job: KnownJob): void {
    if (!this.recorder.membership.isSettled) return;
    const warning = this.warningOf(job);
    if (warning !== undefined && warning !== this.warnings.get(job)) this.host.runner.warn(warning);
    this.warnings.set(job, warning);
  }

  private warningOf(job: KnownJob): string | undefined {
    const { ledger, schedules } = this.recorder;
    const { after } = job.policy;
    if (after !== undefined && ledger.replicas.with(after, ledger.nowMs).length === 0)
      return `${job.name} runs after ${after}, but no live replica has that job, so its ticks may be skipped; correct its after option if the job was renamed or removed.`;
    const plan = schedules.inForce(job);
    if (
      !job.isOncePerTick ||
      !plan.isOncePerTick ||
      plan.rescheduledBy !== undefined ||
      isSameSchedule(plan, job.plan)
    )
      return undefined;
    return `${job.name} follows the schedule "${plan.pattern}" (${plan.timeZone ?? plan.systemZone ?? 'system time zone'}) of another replica instead of its own. Outside a deployment, give all replicas the same pattern and time zone.`;
  }

  /** A run whose replica was not heard of for too long; while its lock is held, it may work still. */
  private async bury(job: KnownJob, run: RunNote): Promise<void> {
    const { ledger, replica } = this.recorder;
    const { nowMs } = ledger;
    if (run.replica === replica || ledger.replicas.isLive(run.replica, nowMs)) return;
    if (!this.recorder.membership.isSettled) return;
    if (nowMs - run.tickMs < (job.policy.repeatsForMs ?? 0)) return;
    const retryInMs = run.cancelledBy === undefined ? retryAfter(job, run) : undefined;
    if (retryInMs !== undefined && (await this.isHeld(job.keyOf(run)))) return;
    const state = await ledger.add(job.name, {
      type: 'died',
      id: run.id,
      by: replica,
      ...(retryInMs !== undefined && { retryInMs }),
    });
    const buried = state.run(run.id);
    if (retryInMs === undefined && buried?.outcome === 'died' && buried.foundBy === replica)
      this.host.tell(job, buried);
  }

  private async isHeld(key: string): Promise<boolean> {
    const holders = (await this.host.inspect(key))?.holders ?? [];
    return holders.some(({ state }) => state !== 'lingering');
  }

  /** Somebody asked for a run: begins it here, unless another replica does. */
  private async serve(job: KnownJob, order: DueOrder): Promise<void> {
    const { runner } = this.host;
    const { ledger } = this.recorder;
    if (!job.isMine() || (ledger.job(job.name).seen.paused && order.cause !== 'manual')) return;
    if (job.refusal !== undefined)
      return void this.recorder.drop(job, order, `It cannot be triggered: ${job.refusal}.`);
    const { after } = job.policy;
    const standing =
      order.cause === 'after' && after !== undefined ? standingOf(ledger.job(after), order.tickMs) : 'done';
    if (standing === 'open') return;
    if (standing === 'done') return void runner.work.run(() => this.recorder.take(job, order));
    const why = `It depends on ${after}, which did not complete.`;
    const skipped = await this.recorder.drop(job, order, why);
    if (skipped) this.host.tell(job, skipped);
  }
}

/** Whether the server was not reached, or did not answer, so that it said nothing. */
function isOutage(error: unknown): boolean {
  const { cause } = Object(error) as Partial<Error>;
  return cause instanceof BackendError && (cause.certainty === 'unknown' || cause.said === undefined);
}
