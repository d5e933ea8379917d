import { WarnOnce } from '../../../common/errors/warn-once.js';
import { excludesOwnRuns, hasOverlapLock, type JobDefinition } from '../../definitions/job-definition.js';
import { overlapKey } from '../../definitions/tick-key.js';
import type { RunRequest } from '../../definitions/run-request.js';
import { MAX_CONCURRENT_CATCH_UP } from '../../rules/misfire-rule.js';
import { LogRollback } from '../rollback.js';
import type { RunRecorder } from '../run-recorder.js';
import type { PendingRun, StoredRun } from '../state/job-data.js';
import { RETAINED_RUNS, type JobState } from '../state/job-state.js';
import { isCatchUp, isTriggered } from '../state/run-id.js';
import { explain } from '../state/run-reasons.js';
import { dependencyStatus } from './dependency-status.js';
import type { DetectedFailures } from './detected-failures.js';
import type { ShardCompleter } from './shard-completer.js';
import type { SupervisorHost } from './supervisor-host.js';
import type { UnrecordedRuns } from './unrecorded-runs.js';
import { parseMask } from '../../definitions/shard-mask.js';

/** A catch-up that this many runs in a row have overtaken may never start. */
const MAX_OVERTAKING_RUNS = 10;
/** At worst, a run waits for earlier runs and for one catch-up, and then does its own work. */
const MIN_RUNS_PER_TIME_LIMIT = 3;

/** Starts the retries, catch-up runs, manual runs and dependent runs that the log holds. */
export class PendingRuns {
  private readonly starved = new WarnOnce('forget-oldest');

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
    private readonly unrecorded: UnrecordedRuns,
    private readonly failures: DetectedFailures,
    private readonly shards: ShardCompleter,
  ) {}

  /** Starts the runs that the log has assigned to this instance without its knowledge. */
  startUnconfirmed(job: JobDefinition): void {
    for (const order of this.recorder.starter.unconfirmedStarts(job)) {
      const shards = this.recorder.logs.job(job.name).run(order.id)?.shards;
      void this.host.runRequested(job, order, shards && parseMask(shards[1]));
    }
  }

  async startDue(job: JobDefinition): Promise<void> {
    const { logs } = this.recorder;
    // a rollback during this pass may have brought back runs that the next one closes
    const erasedOrders = new LogRollback(logs, job.name).erasedOrders(this.recorder.membership);
    const due = logs
      .job(job.name)
      .data.orders.filter((order) => order.dueMs <= logs.nowMs && !erasedOrders.includes(order));
    const catchUps = due.filter(isCatchUp).sort((a, b) => a.tickMs - b.tickMs);
    if (catchUps[0]) this.warnIfStarved(job, catchUps[0]);
    const starting: PendingRun[] = [];
    for (const order of [...due.filter((one) => !isCatchUp(one)), ...catchUps]) {
      // A tick whose dependency has failed is skipped at once, because that failure may leave the history meanwhile.
      const mustBeSkipped =
        isCatchUp(order) && this.recordedStatusOf(job.policy.after, order.tickMs) === 'failed';
      const hasRoom = this.hasRoomFor(job, order, starting);
      if (!hasRoom && !mustBeSkipped) continue;
      if (!(await this.prepare(job, order)) || !hasRoom) continue;
      if (isCatchUp(order) && (await this.isBlockedByCrashedRun(job))) return;
      starting.push(order);
      void this.host.runRequested(job, order);
    }
  }

  /**
   * A run stays pending until it can call its method, because a pending run has no time limit and survives a crash. All
   * instances try the oldest one first, so their starts do not add up.
   *
   * @param starting the runs whose start the log may not show yet
   */
  private hasRoomFor(job: JobDefinition, order: PendingRun, starting: readonly PendingRun[]): boolean {
    if (!isCatchUp(order) && !isRetry(order)) return true;
    const active = [...this.openRuns(job), ...starting];
    const catchUps = new Set(active.filter(isCatchUp).map(({ id }) => id)).size;
    if (!excludesOwnRuns(job)) return isRetry(order) || catchUps < MAX_CONCURRENT_CATCH_UP;
    // With `atMost`, a run that waits for another one uses up its own time.
    const hasTimeLimit = job.policy.atMostMs !== undefined;
    if (isRetry(order)) return !hasTimeLimit || (catchUps === 0 && !active.some(isRetry));
    if (active.length === 0) return true;
    if (catchUps > 0 || this.mayUseUpTimeLimit(job)) return false;
    // One catch-up starts among regular runs that overlap or wait for each other, because the job may never be idle.
    return active.length > 1 || this.hasStayedBusy(job);
  }

  /** Whether a catch-up among regular runs could make one of them wait for its lock beyond `atMost`. */
  private mayUseUpTimeLimit(job: JobDefinition): boolean {
    const { atMostMs, keyKind } = job.policy;
    const kind = hasOverlapLock(job) ? 'fixed' : keyKind?.();
    if (atMostMs === undefined || kind === 'per-tick') return false;
    if (kind !== 'changing' || !this.hasStayedBusy(job)) return true;
    const { logs } = this.recorder;
    const recent = logs.job(job.name).data.runs.slice(-RETAINED_RUNS);
    return recent.some(
      ({ beganMs, endedMs = logs.nowMs }) => (endedMs - beganMs) * MIN_RUNS_PER_TIME_LIMIT > atMostMs,
    );
  }

  /** Whether a regular run has succeeded without leaving the job idle. */
  private hasStayedBusy(job: JobDefinition): boolean {
    const busySinceMs = Math.min(...this.openRuns(job).map(({ beganMs }) => beganMs));
    const { runs } = this.recorder.logs.job(job.name).data;
    return runs.some((run) => run.outcome === 'done' && !isCatchUp(run) && (run.endedMs ?? 0) > busySinceMs);
  }

  private warnIfStarved(job: JobDefinition, catchUp: PendingRun): void {
    if (job.policy.atMostMs === undefined || this.hasRoomFor(job, catchUp, [])) return;
    const runs = this.recorder.logs.job(job.name).data.runs.filter(({ outcome }) => outcome !== 'skipped');
    const catchUpEnds = runs.filter(isCatchUp).map(({ endedMs }) => endedMs ?? Infinity);
    const waitingSinceMs = Math.max(catchUp.dueMs, ...catchUpEnds);
    const overtaking = runs.filter(({ beganMs }) => beganMs > waitingSinceMs);
    if (overtaking.length < MAX_OVERTAKING_RUNS || !this.starved.markIfNew(catchUp.id)) return;
    const ifPerTick = hasOverlapLock(job)
      ? ''
      : ' If each tick has a @Locked key of its own, include jobs.current.tick.toISOString() in that key.';
    this.host.context.log.warn(
      `${job.name} cannot catch up its missed ticks while it is always busy, because a wait for its lock would count toward atMost. Shorten its runs or remove atMost.${ifPerTick}`,
    );
  }

  /** The overlap lock of a crashed run outlasts its open record. */
  private async isBlockedByCrashedRun(job: JobDefinition): Promise<boolean> {
    if (!excludesOwnRuns(job) || this.openRuns(job).length > 0) return false;
    return Boolean((await this.host.inspect(overlapKey(job.name)))?.holders.length);
  }

  private openRuns({ name }: JobDefinition): StoredRun[] {
    return this.recorder.logs.job(name).data.runs.filter(({ outcome }) => outcome === undefined);
  }

  /** Returns whether to start a due run now. Skips one that can never run, and passes on that of a sharded job. */
  private async prepare(job: JobDefinition, order: PendingRun): Promise<boolean> {
    const { recorder } = this;
    if (!job.isMine() || (recorder.logs.job(job.name).data.paused && order.cause !== 'manual')) return false;
    if (isCatchUp(order) && job.isStopped()) return false;
    if (job.shards) {
      const why = explain('not-served', 'A sharded tick cannot be rerun; trigger the job instead.');
      await (isTriggered(order)
        ? this.shards.startTriggered(job, job.shards, order)
        : recorder.starter.drop(job, order, why));
      return false;
    }
    const { after } = job.policy;
    const isTick = order.cause === 'after' || isCatchUp(order);
    const status = isTick && after !== undefined ? await this.statusOf(after, order.tickMs) : 'done';
    if (status !== 'failed') return status === 'done';
    const write = recorder.starter.drop(
      job,
      order,
      explain('dependency', `It depends on ${after}, which did not complete.`),
    );
    await this.failures.reportAfter(write, job.name, { id: order.id, outcome: 'skipped' });
    return false;
  }

  private recordedStatusOf(job: string | undefined, tickMs: number): ReturnType<typeof dependencyStatus> {
    if (job === undefined) return 'done';
    const { logs, schedules } = this.recorder;
    const statusIn = (state: JobState): ReturnType<typeof dependencyStatus> =>
      dependencyStatus(state, tickMs, (plan) => schedules.timelineOf(plan));
    const state = logs.job(job);
    // After a loss of data, the new log does not show a failure. The old copy does, until the job has run again.
    const erased = state.data.runs.length === 0 ? logs.erasedJob(job) : undefined;
    const wasRemoved = logs.control(job).removedMs >= (erased?.data.plan?.auditedSinceMs ?? 0);
    return erased && !wasRemoved && statusIn(erased) === 'failed' ? 'failed' : statusIn(state);
  }

  private async statusOf(job: string, tickMs: number): Promise<ReturnType<typeof dependencyStatus>> {
    const status = this.recordedStatusOf(job, tickMs);
    return status === 'done' && (await this.unrecorded.isRunning(job, tickMs)) ? 'open' : status;
  }
}

function isRetry({ cause }: RunRequest): boolean {
  return cause === 'retry';
}
