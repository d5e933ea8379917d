import { randomBytes } from 'node:crypto';
import type { JobDefinition, JobShards } from '../../definitions/job-definition.js';
import { allShards, describeShards, parseMask } from '../../definitions/shard-mask.js';
import { wallNowMs } from '../../wall-clock.js';
import { HEARTBEAT_MS } from '../membership.js';
import type { RunRecorder } from '../run-recorder.js';
import type { PendingRun } from '../state/job-data.js';
import { RETAINED_RUNS } from '../state/job-state.js';
import { isTriggered, runId } from '../state/run-id.js';
import { explain } from '../state/run-reasons.js';
import { hasShardsLeft, storedShards } from '../state/shard-progress.js';
import type { DetectedFailures } from './detected-failures.js';
import { GRACE_MS, SETTLE_MS } from './missed-ticks.js';
import type { SupervisorHost } from './supervisor-host.js';
import type { UnrecordedRuns } from './unrecorded-runs.js';

/** A tick, or a triggered run, for which some shards have not started. */
interface OpenTick {
  readonly tickMs: number;
  readonly isManual: boolean;
  readonly left: bigint;
  readonly ageMs: number;
}

/**
 * Sees to it that every shard of a tick runs or is reported. Each instance runs those of the remaining shards that it
 * owns, until a crashed owner has certainly been replaced. Shards that are left after that are reported.
 */
export class ShardCompleter {
  /** Jobs whose remaining shards are being run here. */
  private readonly resuming = new WeakSet<JobDefinition>();

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
    private readonly unrecorded: UnrecordedRuns,
    private readonly failures: DetectedFailures,
  ) {}

  async complete(job: JobDefinition, shards: JobShards): Promise<void> {
    const open = this.openTicks(job, shards);
    if (open.length > 0) await this.unrecorded.probeGroup(job);
    const windowMs = shards.takeoverMs + GRACE_MS;
    const due: number[] = [];
    for (const tick of open) {
      const own = tick.left & shards.owned();
      if (!tick.isManual && (this.unrecorded.mayHaveRun(tick.tickMs) || job.wasStopped(tick.tickMs)))
        continue;
      // a run that starts at the end of the window must not be reported as well
      if (tick.ageMs >= windowMs + HEARTBEAT_MS) await this.report(job, shards, tick);
      else if (tick.ageMs >= windowMs || own === 0n) continue;
      else if (tick.isManual) await this.requestRest(job, shards, tick);
      else if (tick.ageMs >= SETTLE_MS && (own & ~(await this.skipBusy(job, shards, tick, own))) !== 0n)
        due.push(tick.tickMs);
    }
    if (due.length > 0 && !this.resuming.has(job)) void this.resume(job, due);
  }

  /** Takes a manual request if this instance has shards for it. The other owners then request their own runs. */
  async startTriggered(job: JobDefinition, shards: JobShards, order: PendingRun): Promise<void> {
    const { recorder } = this;
    const mask = this.idleShards(job, shards) & ~recorder.startedShards(job, order.rerunMs ?? order.tickMs);
    if (mask !== 0n) return void this.host.runRequested(job, order, mask);
    // the request of a crashed owner would block all further triggers
    if (order.rerunMs !== undefined && recorder.logs.nowMs - order.dueMs > 2 * HEARTBEAT_MS)
      await recorder.starter.drop(
        job,
        order,
        explain('not-served', 'The instance that requested it did not start it.'),
      );
  }

  private openTicks(job: JobDefinition, { of }: JobShards): OpenTick[] {
    const { logs, schedules, declined } = this.recorder;
    const { cursorMs, data } = logs.job(job.name);
    const { plan, paused, parts, runs, unaudited = [] } = data;
    // resuming moves the cursor past the ticks of the pause
    const isUnaccounted = (ms: number): boolean =>
      ms > cursorMs || unaudited.some(({ afterMs, untilMs }) => afterMs < ms && ms <= untilMs);
    const ticks = new Map<number, boolean>();
    for (const { tickMs } of declined.of(job))
      if (tickMs < (paused?.atMs ?? Infinity) && isUnaccounted(tickMs)) ticks.set(tickMs, false);
    for (const part of parts)
      if (part.of === of && hasShardsLeft(part)) ticks.set(part.tickMs, part.isTriggered === true);
    // an older release keeps no list of started shards, so its ticks are judged while their history is complete
    const oldestMs =
      runs.length < RETAINED_RUNS ? -Infinity : (runs.at(-RETAINED_RUNS)?.beganMs ?? 0) + GRACE_MS;
    for (const run of runs)
      if (run.shards?.[0] === of && run.tickMs > oldestMs) ticks.set(run.tickMs, isTriggered(run));
    const nowMs = Math.min(logs.nowMs, wallNowMs());
    const open: OpenTick[] = [];
    for (const [tickMs, isManual] of ticks) {
      const left = allShards(of) & ~this.recorder.startedShards(job, tickMs);
      const isDue = (): boolean =>
        tickMs > (plan?.auditedSinceMs ?? Infinity) && schedules.timeline(job)(tickMs - 1) === tickMs;
      const sinceMs = isManual ? (runs.find((run) => run.tickMs === tickMs)?.beganMs ?? tickMs) : tickMs;
      if (left !== 0n && (isManual || isDue())) open.push({ tickMs, isManual, left, ageMs: nowMs - sinceMs });
    }
    // once a shard has started, the log keeps track of the tick
    for (const { tickMs } of declined.of(job))
      if (!open.some((tick) => tick.tickMs === tickMs && tick.left === allShards(of)))
        declined.delete(job, tickMs);
    return open.sort((a, b) => a.tickMs - b.tickMs);
  }

  private async resume(job: JobDefinition, ticks: readonly number[]): Promise<void> {
    this.resuming.add(job);
    for (const tickMs of ticks)
      await this.host.scheduler.fire(job.name, { tickMs, source: job.plan, isResumed: true });
    this.resuming.delete(job);
  }

  /** Records the shards that an earlier run of this instance was working on at the tick, and returns them. */
  private async skipBusy(
    job: JobDefinition,
    { of }: JobShards,
    { tickMs }: OpenTick,
    own: bigint,
  ): Promise<bigint> {
    const mask = own & this.recorder.shardRuns.busyAt(job, tickMs);
    if (mask === 0n) return mask;
    const { logs, replica } = this.recorder;
    const atMs = Math.floor(logs.nowMs);
    await logs.add(job.name, {
      type: 'late',
      order: { id: runId(job.name, tickMs, 1, randomPart()), tickMs, cause: 'cron', attempt: 1 },
      replica,
      outcome: 'skipped',
      reason: 'overlap',
      error: `an earlier run was still working on ${describeShards(mask)}`,
      beganMs: atMs,
      endedMs: atMs,
      shards: storedShards({ of, mask }),
    });
    return mask;
  }

  /** A manual run needs a request, which the log accepts while no other one is pending. */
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
    // its own `tickMs` must be far from the tick, or it would be merged with the first request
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

  private async report(
    job: JobDefinition,
    { of }: JobShards,
    { tickMs, isManual, left }: OpenTick,
  ): Promise<void> {
    const { logs, replica } = this.recorder;
    const id = runId(job.name, tickMs, 1, isManual ? 'rest~manual' : 'rest');
    const atMs = Math.floor(logs.nowMs);
    const write = logs.add(job.name, {
      type: 'late',
      order: { id, tickMs, cause: isManual ? 'manual' : 'cron', attempt: 1, foundBy: replica },
      replica: '',
      outcome: 'missed',
      reason: 'not-started',
      error: `No instance ran ${describeShards(left)}.`,
      beganMs: atMs,
      endedMs: atMs,
      shards: storedShards({ of, mask: left }),
    });
    await this.failures.reportAfter(write, job.name, { id, outcome: 'missed' });
  }

  private idleShards({ name }: JobDefinition, shards: JobShards): bigint {
    const { logs, replica } = this.recorder;
    const open = logs
      .job(name)
      .data.runs.filter((run) => run.replica === replica && run.outcome === undefined);
    return open.reduce((idle, run) => idle & ~parseMask(run.shards?.[1]), shards.owned());
  }
}

function randomPart(): string {
  return randomBytes(3).toString('hex');
}
