/** Imports and wires the components in `records/` and `stored/`, which a process without jobs never loads. */
import type { JobTelemetry } from '../runtime/job-telemetry.js';
import type { RuntimeContext } from '../runtime/runtime-context.js';
import type { LockSnapshot } from '../spi/lock-backend.js';
import type { JobDefinition } from './definitions/job-definition.js';
import type { JobRegistry } from './definitions/job-registry.js';
import type { HandlerMethod } from './job-handler.decorator.js';
import type { FailureNotifier } from './records/failure-notifier.js';
import type { JobRecord } from './records/job-views.js';
import type { RecordingParts } from './records/recording.js';
import type { RunListener } from './records/recorder-parts.js';
import type { RunRecorder } from './records/run-recorder.js';
import type { UnreportedFailure } from './records/state/unreported-state.js';
import type { SupervisorHost } from './records/supervision/supervisor-host.js';
import type { RunExecutor } from './run/run-executor.js';
import type { RunPipeline } from './run/run-pipeline.js';
import type { TickClaimer } from './run/tick-claimer.js';
import type { CronTicks } from './schedule/cron-ticks.js';
import type { JobScheduler } from './schedule/job-scheduler.js';
import type { PatternWarnings } from './schedule/pattern-review.js';
import type { StoredJobRunner, StoredJobs } from './stored/index.js';

export interface StoredParts {
  readonly jobs: StoredJobs;
  readonly runner: StoredJobRunner;
}

/** The components that every process has. */
export interface RecordHost {
  readonly context: RuntimeContext;
  readonly telemetry: JobTelemetry;
  readonly registry: JobRegistry;
  readonly times: CronTicks;
  readonly patterns: PatternWarnings;
  readonly scheduler: JobScheduler;
  readonly claimer: TickClaimer;
  readonly executor: RunExecutor;
  readonly pipeline: RunPipeline;
  readonly failures: FailureNotifier;
  readonly handlers: readonly HandlerMethod[];
  /** The application version. */
  readonly version: string | undefined;
  /** Undefined if records are kept. */
  whyNoRecords(): string | undefined;
  inspect(key: string): Promise<LockSnapshot | null>;
  /** Sets a job's timer to the schedule that is in force. */
  schedule(job: JobDefinition): void;
  onStoredJobsReady(stored: StoredParts): void;
}

type FailureReport = (failure: UnreportedFailure) => void;

/** @throws LockUnavailableError if the process has handlers, and their store cannot be used */
export async function loadRecords(host: RecordHost): Promise<RecordingParts> {
  const { context, times, registry, failures } = host;
  const { FailureReporter, JobSupervisor, recordOf, RunRecorder } = await import('./records/index.js');
  if (context.shutdown.closing.aborted) return {};
  const why = host.whyNoRecords();
  if (why !== undefined) {
    if (registry.size > 0) failures.warnOfMissingRecords(why);
    return { reporter: new FailureReporter(context.identity, times, (record) => failures.notify(record)) };
  }

  // The recorder and the supervisor call each other through these callbacks. None is called before both exist, because
  // no run is recorded and no heartbeat is sent until this function has returned.
  const notify = (record: JobRecord): void => {
    supervisor.counts.onFailure(record);
    failures.notify(record);
  };
  const report: FailureReport = (failure) =>
    notify({
      ...recordOf(failure.job, failure.run, recorder.logs.replicas, recorder.logs.nowMs),
      ...alertFieldsOf(failure),
    });
  const listener: RunListener = {
    failed: (job, run, stack) => report({ job, run, stack }),
    changed: (job) => supervisor.onJobChanged(job),
    reconciled: (job) => host.schedule(job),
  };

  const recorder = new RunRecorder(context, times, listener, host.version);
  const runner = await loadStoredJobs(host, recorder, report);
  const supervisor = new JobSupervisor(supervisorHostOf(host, recorder, runner, report), recorder);
  const pausedBy = (job: string): string | undefined => recorder.logs.job(job).data.paused?.by;
  return { recorder, supervisor, reporter: new FailureReporter(context.identity, times, notify, pausedBy) };
}

/** The fields that a failure has for `@OnJobFailed`, but not in the history. */
function alertFieldsOf({ stack, stored }: UnreportedFailure): Pick<JobRecord, 'stack' | 'handler' | 'data'> {
  return {
    ...(stack !== undefined && { stack }),
    ...(stored && {
      handler: stored.handler,
      data: stored.data === undefined ? undefined : JSON.parse(stored.data),
    }),
  };
}

function supervisorHostOf(
  host: RecordHost,
  recorder: RunRecorder,
  runner: StoredJobRunner,
  report: FailureReport,
): SupervisorHost {
  const { context, registry, scheduler, claimer, pipeline, failures } = host;
  return {
    context,
    telemetry: host.telemetry,
    registry,
    scheduler,
    reportFailure: (job, run) => report({ job, run }),
    reportDropped: report,
    hasListener: (job, handler) => failures.listenersOf(job, handler).length > 0,
    running: host.executor.running,
    onHeartbeat: () => runner.supervise(),
    inspect: (key) => host.inspect(key),
    runRequested: (job, order, shards) => pipeline.runRequested(job, order, shards),
    oldestClaimMs: (job) => Math.min(claimer.backlog.oldestMs(job), recorder.claims.oldestMs(job)),
    retireTick: (job, tickMs) => claimer.retire(job, tickMs),
  };
}

async function loadStoredJobs(
  host: RecordHost,
  { logs, membership }: RunRecorder,
  report: FailureReport,
): Promise<StoredJobRunner> {
  const { context, telemetry, times, patterns, scheduler, pipeline } = host;
  const { StoredJobRunner: Runner, StoredJobs: Jobs } = await import('./stored/index.js');
  const jobs = new Jobs(context.server, logs, times, {
    has: (handler) => host.handlers.some(({ name }) => name === handler),
    wake: (handler) => runner.wake(handler),
    report,
  });
  const runner: StoredJobRunner = new Runner(
    {
      context,
      telemetry,
      jobs,
      logs,
      membership,
      times,
      patterns,
      reportFailure: ({ name, definition }, run, stack) =>
        report({ job: name, run, stack, stored: definition }),
      execute: (job, started, sink, grant) => pipeline.runRecorded(job, started, sink, grant),
      inBackground: (fn) => scheduler.inBackground(fn),
    },
    host.handlers,
  );
  await runner.prepare();
  host.onStoredJobsReady({ jobs, runner });
  return runner;
}
