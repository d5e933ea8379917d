import { randomBytes } from 'node:crypto';
import type { JobDefinition, JobShards } from '../../definitions/job-definition.js';
import { allShards, describeShards, parseMask } from '../../definitions/shard-mask.js';
import { wallNowMs } from '../../wall-clock.js';
import { HEARTBEAT_MS } from '../membership.js';
import { LogRollback } from '../rollback.js';
import type { RunRecorder } from '../run-recorder.js';
import type { PendingRun, StoredRun } from '../state/job-data.js';
import { RETAINED_RUNS } from '../state/job-state.js';
import { isTriggered, runId } from '../state/run-id.js';
import { ERASED, explain, type Explanation } from '../state/run-reasons.js';
import { hasShardsLeft, storedShards } from '../state/shard-progress.js';
import type { DetectedFailures } from './detected-failures.js';
import type { LateTickStarter } from './late-tick-starter.js';
import { GRACE_MS, SETTLE_MS } from './missed-ticks.js';
import type { SupervisorHost } from './supervisor-host.js';
import type { UnrecordedRuns } from './unrecorded-runs.js';

const SHARDS_RAN_LATER = explain('already-run', 'its shards have run for another request since');

/** A tick, or a triggered run, for which some shards have not started. */
interface OpenTick {
  readonly tickMs: number;
  readonly isManual: boolean;
  /** The number of shards with which it has started, which may be that of another release. */
  readonly of: number;
  readonly left: bigint;
  readonly ageMs: number;
}

/**
 * Ensures that every shard of a tick either runs or is reported as missed. Shards can be left over, as when their owner
 * has crashed. Each instance runs the leftover shards that it now owns, for as long as it can take to replace a crashed
 * owner. Any that remain after that are reported.
 */
export class ShardCompleter {
  /** Jobs whose remaining shards are being run here. */
  private readonly resuming = new WeakSet<JobDefinition>();

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
    private readonly unrecorded: UnrecordedRuns,
    private readonly failures: DetectedFailures,
    private readonly late: LateTickStarter,
  ) {}

  /**
   * Runs or reports the leftover shards of each tick. The tick's age decides:
   *
   * - Below `SETTLE_MS`, a scheduled tick is left alone, because its runs may not be recorded yet.
   * - Below `windowMs`, this instance runs the shards that it owns. So it does for as long as the whole tick may run late.
   * - For one more heartbeat nothing happens, so that a run that started at the last moment is not also reported.
   * - After that, the shards are reported as missed.
   */
  async complete(job: JobDefinition, shards: JobShards): Promise<void> {
    const open = this.openTicks(job, shards);
    if (open.length > 0) await this.unrecorded.probeGroup(job);
    const windowMs = windowMsOf(shards);
    const due: number[] = [];
    const covered: OpenTick[] = [];
    for (const tick of open) {
      const own = tick.of === shards.of ? tick.left & shards.owned() : 0n;
      const mayRunLate =
        !tick.isManual && tick.left === allShards(tick.of) && this.late.mayRun(job, tick.tickMs);
      const endMs = mayRunLate ? Infinity : windowMs;
      // An instance without records may have run the tick, or the job's timer was stopped at the time.
      const needsNoRun =
        !tick.isManual && (this.unrecorded.mayHaveRun(tick.tickMs) || job.wasStopped(tick.tickMs));
      if (needsNoRun) continue;
      if (tick.isManual && this.isMadeUpFor(job, tick)) covered.push(tick);
      else if (tick.ageMs >= endMs + HEARTBEAT_MS) await this.report(job, tick);
      else if (tick.ageMs >= endMs || own === 0n || this.mayHaveRun(job, tick.tickMs)) continue;
      else if (tick.isManual) await this.requestRest(job, shards, tick);
      else if (wallNowMs() - tick.tickMs >= SETTLE_MS) {
        const skipped = await this.skipBusy(job, tick, own);
        if ((own & ~skipped) !== 0n) due.push(tick.tickMs);
      }
    }
    // These records come last, because they can push the run that has made up for them out of the history.
    for (const tick of covered) await this.skipShards(job, tick, tick.left, SHARDS_RAN_LATER);
    if (due.length > 0 && !this.resuming.has(job)) void this.resume(job, due);
  }

  /** The oldest tick that this instance may yet run if it gets shards, as after an outage; Infinity if there is none. */
  oldestDeclinedMs(job: JobDefinition): number {
    if (!job.shards) return Infinity;
    const { logs, declined } = this.recorder;
    const sinceMs = Math.min(logs.nowMs, wallNowMs()) - windowMsOf(job.shards) - HEARTBEAT_MS;
    return Math.min(
      ...declined
        .of(job)
        .map(({ tickMs }) => tickMs)
        .filter((tickMs) => tickMs > sinceMs),
    );
  }

  /**
   * Starts a manually triggered run on this instance's idle shards that have not started for it, if there are any. The
   * owners of the other shards then request their own runs, in `requestRest`.
   */
  async startTriggered(job: JobDefinition, shards: JobShards, order: PendingRun): Promise<void> {
    const { recorder } = this;
    const mask = this.idleShards(job, shards) & ~recorder.startedShards(job, order.rerunMs ?? order.tickMs);
    if (mask !== 0n) return void this.host.runRequested(job, order, mask);
    // The request may come from another owner that has since crashed. Only one manual request can be pending, so it is
    // dropped after two heartbeats, or it would block all further triggers.
    if (order.rerunMs !== undefined && recorder.logs.nowMs - order.dueMs > 2 * HEARTBEAT_MS)
      await recorder.starter.drop(
        job,
        order,
        explain('not-served', 'The instance that requested it did not start it.'),
      );
  }

  /**
   * Returns the ticks and triggered runs that have shards left, oldest first. The candidates are the ticks that this
   * instance has declined, those whose progress the log tracks, and those in the history of runs.
   */
  private openTicks(job: JobDefinition, { of }: JobShards): OpenTick[] {
    const { logs, schedules, declined } = this.recorder;
    const state = logs.job(job.name);
    const { plan, paused, parts, runs } = state.data;
    // Maps the time of each candidate to whether it was triggered manually.
    const ticks = new Map<number, boolean>();
    // A declined tick counts only while the log has not accounted for it. That excludes the ticks of a pause, because
    // resuming the job moves the cursor past them.
    for (const { tickMs } of declined.of(job))
      if (tickMs < (paused?.atMs ?? Infinity) && state.isUnaudited(tickMs)) ticks.set(tickMs, false);
    for (const part of parts) if (hasShardsLeft(part)) ticks.set(part.tickMs, part.isTriggered === true);
    // A snapshot of 0.1 does not list the started shards, so they must be read from its runs. The history keeps only
    // the latest runs, and a tick whose runs may have left it cannot be judged.
    const oldestMs =
      runs.length < RETAINED_RUNS ? -Infinity : (runs.at(-RETAINED_RUNS)?.beganMs ?? 0) + GRACE_MS;
    for (const run of runs)
      if (run.shards?.[0] === of && run.tickMs > oldestMs) ticks.set(run.tickMs, isTriggered(run));
    const nowMs = Math.min(logs.nowMs, wallNowMs());
    const open: OpenTick[] = [];
    for (const [tickMs, isManual] of ticks) {
      const count = parts.find((part) => part.tickMs === tickMs)?.of ?? of;
      const left = allShards(count) & ~this.recorder.startedShards(job, tickMs);
      // A scheduled tick counts only if it belongs to the schedule, and the job was already checked for missed ticks.
      const isDue = (): boolean =>
        tickMs > (plan?.auditedSinceMs ?? Infinity) && schedules.timeline(job)(tickMs - 1) === tickMs;
      // The age counts from the first recorded start, so that all owners can join a tick that has started late.
      const sinceMs = runs.find((run) => run.tickMs === tickMs)?.beganMs ?? tickMs;
      if (left !== 0n && (isManual || isDue()))
        open.push({ tickMs, isManual, of: count, left, ageMs: nowMs - sinceMs });
    }
    // A declined tick must be remembered here only while none of its shards has started. After that, the log tracks it.
    for (const { tickMs } of declined.of(job))
      if (!open.some((tick) => tick.tickMs === tickMs && tick.left === allShards(of)))
        declined.delete(job, tickMs);
    return open.sort((a, b) => a.tickMs - b.tickMs);
  }

  /** Fires the ticks again, one after another. Each run leaves out the shards that have already started. */
  private async resume(job: JobDefinition, ticks: readonly number[]): Promise<void> {
    this.resuming.add(job);
    for (const tickMs of ticks)
      await this.host.scheduler.fire(job.name, { tickMs, source: job.plan, isResumed: true });
    this.resuming.delete(job);
  }

  /**
   * Finds the shards on which an earlier run of this instance was still working when the tick was due. Records them as
   * skipped for overlap, and returns their mask.
   */
  private async skipBusy(job: JobDefinition, tick: OpenTick, own: bigint): Promise<bigint> {
    const mask = own & this.recorder.shardRuns.busyAt(job, tick.tickMs);
    if (mask === 0n) return mask;
    await this.skipShards(
      job,
      tick,
      mask,
      explain('overlap', `an earlier run was still working on ${describeShards(mask)}`),
    );
    return mask;
  }

  private async skipShards(
    job: JobDefinition,
    { tickMs, isManual, of }: OpenTick,
    mask: bigint,
    why: Explanation,
  ): Promise<void> {
    const { logs, replica } = this.recorder;
    const atMs = Math.floor(logs.nowMs);
    const id = runId(job.name, tickMs, 1, isManual ? 'rest~manual' : randomPart());
    await logs.add(job.name, {
      type: 'late',
      order: { id, tickMs, cause: isManual ? 'manual' : 'cron', attempt: 1 },
      replica,
      outcome: 'skipped',
      ...why,
      beganMs: atMs,
      endedMs: atMs,
      shards: storedShards({ of, mask }),
    });
  }

  /**
   * Whether every leftover shard of a manual run has started since, for another one. Routes can start more runs than the
   * other owners could join, because those get one request at a time.
   */
  private isMadeUpFor(job: JobDefinition, { tickMs, of, left }: OpenTick): boolean {
    const { runs } = this.recorder.logs.job(job.name).data;
    const later = runs.filter(
      (run) =>
        isTriggered(run) &&
        run.beganMs >= tickMs &&
        run.shards?.[0] === of &&
        run.outcome !== 'missed' &&
        run.outcome !== 'skipped',
    );
    return later.reduce((rest, { shards }) => rest & ~parseMask(shards?.[1]), left) === 0n;
  }

  /**
   * Requests a run of this instance's leftover shards of a triggered run. The log accepts one manual request at a time,
   * so this does nothing while a run is pending.
   */
  private async requestRest(
    job: JobDefinition,
    shards: JobShards,
    { tickMs, left }: OpenTick,
  ): Promise<void> {
    const { logs } = this.recorder;
    const { runs, orders } = logs.job(job.name).data;
    if ((left & this.idleShards(job, shards)) === 0n || orders.length > 0) return;
    const by = runs.find((run) => run.tickMs === tickMs)?.by;
    const id = runId(job.name, tickMs, 1, `${randomPart()}~manual`);
    // The log merges manual requests whose `tickMs` are close, as a double click. This one has 0 to avoid that, and
    // carries the real tick in `rerunMs`.
    const order = {
      id,
      tickMs: 0,
      rerunMs: tickMs,
      cause: 'manual',
      attempt: 1,
      ...(by !== undefined && { by }),
    } as const;
    await logs.add(job.name, { type: 'order', order });
  }

  /** Records the leftover shards as missed, and reports them. */
  private async report(job: JobDefinition, { tickMs, isManual, of, left }: OpenTick): Promise<void> {
    const { logs, replica } = this.recorder;
    const id = runId(job.name, tickMs, 1, isManual ? 'rest~manual' : 'rest');
    const atMs = Math.floor(logs.nowMs);
    const order = { id, tickMs, cause: isManual ? 'manual' : 'cron', attempt: 1, foundBy: replica } as const;
    const missed = {
      replica: '',
      outcome: 'missed',
      ...(this.mayHaveRun(job, tickMs)
        ? ERASED
        : explain('not-started', `No instance ran ${describeShards(left)}.`)),
      beganMs: atMs,
      endedMs: atMs,
      shards: storedShards({ of, mask: left }),
    } as const;
    const recover = (): StoredRun | undefined =>
      (left & ~this.recorder.startedShards(job, tickMs)) === 0n ? { ...order, ...missed } : undefined;
    const write = logs.add(job.name, { type: 'late', order, ...missed });
    await this.failures.reportAfter(write, job.name, { id, outcome: 'missed', recover });
  }

  /** Whether a rollback may have erased the records of the tick's other shards. */
  private mayHaveRun({ name }: JobDefinition, tickMs: number): boolean {
    return tickMs <= new LogRollback(this.recorder.logs, name).untilMs;
  }

  /** The mask of the shards that this instance owns, and on which it has no open run of the job. */
  private idleShards({ name }: JobDefinition, shards: JobShards): bigint {
    const { logs, replica } = this.recorder;
    const open = logs
      .job(name)
      .data.runs.filter((run) => run.replica === replica && run.outcome === undefined);
    return open.reduce((idle, run) => idle & ~parseMask(run.shards?.[1]), shards.owned());
  }
}

function windowMsOf({ takeoverMs }: JobShards): number {
  return takeoverMs + GRACE_MS;
}

function randomPart(): string {
  return randomBytes(3).toString('hex');
}
