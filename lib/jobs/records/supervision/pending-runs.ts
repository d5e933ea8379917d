import type { JobDefinition } from '../../definitions/job-definition.js';
import type { RunRecorder } from '../run-recorder.js';
import type { PendingRun } from '../state/job-data.js';
import { isTriggered } from '../state/run-id.js';
import { explain } from '../state/run-reasons.js';
import { dependencyStatus } from './dependency-status.js';
import type { DetectedFailures } from './detected-failures.js';
import type { ShardCompleter } from './shard-completer.js';
import type { SupervisorHost } from './supervisor-host.js';
import type { UnrecordedRuns } from './unrecorded-runs.js';
import { parseMask } from '../../definitions/shard-mask.js';

/** Starts the retries, catch-up runs, manual runs and dependent runs that the log holds. */
export class PendingRuns {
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
    for (const order of logs.job(job.name).data.orders)
      if (order.dueMs <= logs.nowMs) await this.start(job, order);
  }

  /** Starts a due run, or skips it if it can never run. */
  private async start(job: JobDefinition, order: PendingRun): Promise<void> {
    const { recorder } = this;
    if (!job.isMine() || (recorder.logs.job(job.name).data.paused && order.cause !== 'manual')) return;
    if (order.cause === 'misfire' && job.isStopped()) return;
    if (job.shards) {
      if (isTriggered(order)) return this.shards.startTriggered(job, job.shards, order);
      return recorder.starter.drop(
        job,
        order,
        explain('not-served', 'A sharded tick cannot be rerun; trigger the job instead.'),
      );
    }
    const { after } = job.policy;
    const isTick = order.cause === 'after' || order.cause === 'misfire';
    const status = isTick && after !== undefined ? await this.statusOf(after, order.tickMs) : 'done';
    if (status === 'open') return;
    if (status === 'done') return void this.host.runRequested(job, order);
    const write = recorder.starter.drop(
      job,
      order,
      explain('dependency', `It depends on ${after}, which did not complete.`),
    );
    await this.failures.reportAfter(write, job.name, { id: order.id, outcome: 'skipped' });
  }

  private async statusOf(job: string, tickMs: number): Promise<ReturnType<typeof dependencyStatus>> {
    const status = dependencyStatus(this.recorder.logs.job(job), tickMs);
    return status === 'done' && (await this.unrecorded.isRunning(job, tickMs)) ? 'open' : status;
  }
}
