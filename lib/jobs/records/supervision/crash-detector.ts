import type { JobDefinition } from '../../definitions/job-definition.js';
import { claimedAs, tickKey } from '../../definitions/tick-key.js';
import { diedEntryOf, hasCrashed, isCrashReported } from '../../rules/crash-rule.js';
import type { RunRecorder } from '../run-recorder.js';
import type { StoredRun } from '../state/job-data.js';
import { diedRunOf } from '../state/job-state.js';
import type { DetectedFailures } from './detected-failures.js';
import type { SupervisorHost } from './supervisor-host.js';
import type { UnrecordedRuns } from './unrecorded-runs.js';

/** Records a run as died once the heartbeats of its instance have expired, and requests its retry. */
export class CrashDetector {
  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
    private readonly unrecorded: UnrecordedRuns,
    private readonly failures: DetectedFailures,
  ) {}

  /** A retry waits for the run's lock, because it may still be running. */
  async check(job: JobDefinition, run: StoredRun): Promise<void> {
    const { logs, replica, membership } = this.recorder;
    if (!hasCrashed(run, membership)) return;
    if (await this.unrecorded.isTakenOver(job, run))
      return void (await logs.add(job.name, { type: 'died', id: run.id, by: replica }));
    const entry = diedEntryOf(job.policy, run, replica);
    const isRetried = entry.retryInMs !== undefined;
    const key = tickKey(job.name, run.tickMs, claimedAs(run, job.policy.after));
    if (isRetried && (await this.lockOf(key)) === 'held') return;
    if (job.policy.repeatsForMs !== undefined && !(await this.preventTakeover(job, run))) return;
    const write = logs.add(job.name, entry);
    if (!isCrashReported(run, isRetried)) return void (await write);
    await this.failures.reportAfter(write, job.name, { id: run.id, outcome: 'died' });
    // a document server drops a run that is older than the whole history as it ends, so any detector may be the first
    if (!logs.job(job.name).runToReport(run.id))
      this.host.reportFailure(job.name, diedRunOf(run, replica, Math.floor(logs.nowMs)));
  }

  /** Instances that fired the tick watch its lock, and would repeat the run a second time. */
  private async preventTakeover(job: JobDefinition, { tickMs }: StoredRun): Promise<boolean> {
    const lock = await this.lockOf(tickKey(job.name, tickMs));
    return lock === 'free' ? this.host.retireTick(job, tickMs) : lock === 'finished';
  }

  private async lockOf(key: string): Promise<'free' | 'held' | 'finished'> {
    const holders = (await this.host.inspect(key))?.holders ?? [];
    if (holders.length === 0) return 'free';
    return holders.some(({ state }) => state !== 'lingering') ? 'held' : 'finished';
  }
}
