import type { RunGrant } from '../run/run-executor.js';
import type { JobTelemetry } from '../../runtime/job-telemetry.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { RunnableJob } from '../definitions/job-definition.js';
import type { JobLogClient } from '../records/job-log-client.js';
import type { Membership } from '../records/membership.js';
import type { RunSink, StartedRun } from '../records/run-journal.js';
import type { StoredRun } from '../records/state/job-data.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import type { PatternWarnings } from '../schedule/pattern-review.js';
import type { StoredJob } from './stored-job.js';
import type { StoredJobs } from './stored-jobs.js';

/** What the workers need from the rest of the job runtime. */
export interface WorkerHost {
  readonly context: RuntimeContext;
  readonly telemetry: JobTelemetry;
  readonly jobs: StoredJobs;
  readonly logs: JobLogClient;
  readonly membership: Membership;
  readonly times: CronTicks;
  readonly patterns: PatternWarnings;
  /** The last step of the pipeline. Never rejects. */
  execute(job: RunnableJob, started: StartedRun, sink: RunSink<RunnableJob>, grant: RunGrant): Promise<void>;
  inBackground<T>(fn: () => T): T;
  readonly reportFailure: (
    job: Pick<StoredJob, 'name' | 'definition'>,
    run: StoredRun,
    stack?: string,
  ) => void;
}
