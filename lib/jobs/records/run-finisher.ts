import { settledWithin } from '../../common/time/timeouts.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import { isOneOff } from '../definitions/job-plan.js';
import type { LogLine } from '../run-log.js';
import { wallNowMs } from '../wall-clock.js';
import { hasNextAttempt, postFailure } from './dropped-retries.js';
import {
  isFinalFailure,
  storedEndingOf,
  type RunAlert,
  type RunEnding,
  type StartedRun,
} from './run-journal.js';
import type { JobEntry } from './state/job-entry.js';
import type { StoredRun } from './state/job-data.js';
import type { OutputEntry } from './state/output-state.js';
import { dateOf } from './state/run-reasons.js';
import { storedShards } from './state/shard-progress.js';
import type { RecorderParts } from './recorder-parts.js';

/** Writes the outcome of a run in the background, and reports its failure. */
export class RunFinisher {
  private readonly reports = new Set<Promise<void>>();
  /** The waiting ticks that the shutdown has dropped, by job. */
  private readonly dropped = new Map<string, StoredRun[]>();

  constructor(private readonly parts: RecorderParts) {}

  /** Lets the job's next tick start, and writes the outcome in the background. */
  end(job: JobDefinition, started: StartedRun, ending: RunEnding, lines: readonly LogLine[]): void {
    const { logs, shardRuns, starts } = this.parts;
    starts.leave(started);
    shardRuns.end(job, started, logs.nowMs);
    const sending = this.report(job, started, ending, lines).finally(() => this.reports.delete(sending));
    // only shutdown waits for this write
    this.reports.add(sending);
  }

  /** Reports a run that is still in progress, because it has exceeded `atMost` or blocks later ticks. */
  alert(job: JobDefinition, { order, beganMs, shards, isNoted }: StartedRun, alert: RunAlert): void {
    const { listener, replica, writer } = this.parts;
    const run = { ...order, replica, beganMs, ...(shards && { shards: storedShards(shards) }) };
    listener.failed(job.name, { ...run, ...alert });
    if (isNoted && alert.outcome === 'timed-out')
      void writer.writeOrBuffer(job, { type: 'overrun', id: order.id });
  }

  /**
   * Notifies the failure listeners of a tick that a guard, such as a busy `@Locked`, has refused. It does so only if
   * that was the job's only tick, or if too many have been refused. Call it after the tick has been recorded.
   */
  reviewDeclined(job: JobDefinition, id: string): void {
    const { listener, replica, blocked } = this.parts;
    const alert = blocked.alertFor(job, id, replica);
    if (alert) listener.failed(job.name, alert);
  }

  /** Waits up to `limitMs` for outcomes that are being written, and reports the dropped ticks. Call after the drain. */
  async flush(limitMs: number): Promise<void> {
    const { context, listener, starts } = this.parts;
    await starts.emptied();
    for (const [job, runs] of this.dropped) listener.failed(job, summaryOf(runs));
    this.dropped.clear();
    if (this.reports.size > 0) await settledWithin(context.clock, limitMs, Promise.allSettled(this.reports));
  }

  /**
   * Writes the outcome and the output of a run, and notifies the listeners if it has failed for good. If its start was
   * never recorded, one `late` entry stands for both the start and the end.
   */
  private async report(
    job: JobDefinition,
    { order, isNoted, beganMs, shards, isDropped }: StartedRun,
    ending: RunEnding,
    lines: readonly LogLine[],
  ): Promise<void> {
    const { listener, replica, logs, writer, schedules } = this.parts;
    const { stack, retryInMs } = ending;
    // The estimate of the server's time lags after a blocked event loop, and the timer follows the instance's clock.
    const finish = job.skipsWhileBusy && { finishedMs: Math.ceil(Math.max(logs.nowMs, wallNowMs())) };
    const stored = { replica, ...storedEndingOf(ending), ...finish };
    const retry = retryInMs !== undefined && { retryInMs };
    const whole = {
      ...stored,
      beganMs,
      endedMs: logs.nowMs,
      ...(shards && { shards: storedShards(shards) }),
    };
    const entry: JobEntry = isNoted
      ? { type: 'end', id: order.id, ...stored, ...retry }
      : { type: 'late', order, ...whole, ...retry };
    const output: OutputEntry = {
      type: 'output',
      id: order.id,
      lines,
      ...(stack !== undefined && { stack }),
    };
    const hasOutput = lines.length > 0 || stack !== undefined;
    const run = { ...order, ...whole };
    // The ticks that a shutdown drops are collected, so that `flush` reports them once per job.
    if (isFinalFailure(ending) && isDropped)
      this.dropped.set(job.name, [...(this.dropped.get(job.name) ?? []), run]);
    // A failure is not reported while its retry is pending. If the retry was not stored, or has been dropped, the
    // failure must be reported after all.
    const checkRetry = async (isWritten: boolean): Promise<void> => {
      if (!ending.needsReport || !retry) return;
      if (!isWritten) return listener.failed(job.name, run, stack);
      // The process that removed the job may have found the dropped retry too. Both post the failure to a log, so that
      // it is reported once.
      if (schedules.isRemoved(job) || !hasNextAttempt(logs.job(job.name), order))
        await postFailure(logs, { job: job.name, run, stack });
    };
    await Promise.all([
      hasOutput && writer.writeOrBuffer(job, output),
      writer.writeOrBuffer(job, entry, checkRetry),
    ]);
    if (isFinalFailure(ending) && !isDropped) listener.failed(job.name, run, stack);
    else if (ending.reason === 'guard' && !isOneOff(job.plan)) this.reviewDeclined(job, order.id);
    listener.changed(job);
  }
}

/** The record of the latest dropped tick, which stands for all of them. */
function summaryOf(runs: readonly StoredRun[]): StoredRun {
  const latest = runs.reduce((a, b) => (a.tickMs > b.tickMs ? a : b));
  if (runs.length === 1) return latest;
  const first = dateOf(Math.min(...runs.map(({ tickMs }) => tickMs)));
  return {
    ...latest,
    error: `${latest.error} In all, ${runs.length} ticks were dropped, starting at ${first}.`,
  };
}
