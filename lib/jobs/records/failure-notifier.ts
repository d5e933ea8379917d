import { describeError } from '../../common/errors/describe-error.js';
import { markedMethods, type MarkedMethod } from '../../nest/discovery/marked-method.js';
import type { NestProviders } from '../../nest/discovery/nest-providers.js';
import { BurstLogger } from '../../nest/logging/burst-logger.js';
import { nestLogSink } from '../../nest/logging/log-sink.js';
import { emitHandlerFailure } from '../../runtime/handler-failures.js';
import { HangDetector, LONG_CALLBACK_MS } from '../../runtime/hang-detector.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobRegistry } from '../definitions/job-registry.js';
import { JOB_FAILED, type JobListenerMetadata } from '../on-job-failed.decorator.js';
import type { JobRecord } from './job-views.js';
import type { NamedListener } from './listener-name-checker.js';
import { outsideOfRuns } from '../run-scope.js';
import { settledWithin } from '../../common/time/timeouts.js';

/** Delivers the final failures of jobs to `events$` and to `@OnJobFailed` methods. */
export class FailureNotifier {
  private readonly logger = nestLogSink('JobService');
  private readonly hangs: HangDetector;
  private readonly listenerErrors: BurstLogger;
  private readonly notifications = new Set<Promise<unknown>>();

  /** @param name of the lock service */
  constructor(
    private readonly context: RuntimeContext,
    private readonly registry: JobRegistry,
    private readonly providers: NestProviders | undefined,
    private readonly name: string | undefined,
  ) {
    this.hangs = new HangDetector(
      context,
      LONG_CALLBACK_MS,
      'The failure that it handles may not have reached anyone.',
    );
    this.listenerErrors = new BurstLogger(context.clock, (count, _, site) =>
      this.logger.warn(`${site} threw while handling ${count} more failed jobs.`),
    );
  }

  notify(record: JobRecord): void {
    const { events, shutdown } = this.context;
    const { job, id, outcome, error = '', attempt, cause, reason } = record;
    events.alert({
      type: 'job-failed',
      job,
      ...(record.handler !== undefined && { handler: record.handler }),
      run: id,
      outcome,
      error,
      attempt,
      cause,
      ...(reason && { reason }),
    });
    for (const { site, call } of this.listenersOf(job, record.handler)) {
      const notify = async (): Promise<unknown> =>
        outsideOfRuns(() => this.hangs.watch(site, () => call(record)));
      const notifying = shutdown
        .track(notify)
        .catch((failure: unknown) => {
          this.listenerErrors.add({ source: site, kind: site }, () =>
            this.logger.warn(`${site} threw while handling a failed job: ${describeError(failure).error}`),
          );
          emitHandlerFailure(this.context, { kind: 'failure-listener', site, error: failure });
        })
        .finally(() => this.notifications.delete(notifying));
      this.notifications.add(notifying);
    }
  }

  listenersOf(job: string, handler: string | undefined): readonly MarkedMethod<JobListenerMetadata>[] {
    const names = [job, handler, this.registry.get(job)?.timerName];
    return this.listeners.filter(({ note }) => note.job === undefined || names.includes(note.job));
  }

  get hasListeners(): boolean {
    return this.listeners.length > 0;
  }

  get namedListeners(): readonly NamedListener[] {
    return this.listeners.flatMap(({ site, note }) =>
      note.job === undefined ? [] : { site, name: note.job },
    );
  }

  /** Waits for the listeners of runs that shutdown has interrupted, which the drain does not. */
  async flush(limitMs: number): Promise<void> {
    if (this.notifications.size > 0)
      await settledWithin(this.context.clock, limitMs, Promise.all(this.notifications));
    this.listenerErrors.flush();
  }

  warnOfMissingRecords(why: string): void {
    if (!this.hasListeners) return;
    this.logger.warn(
      `@OnJobFailed is called only for runs that throw or time out. Detecting crashes and missed ticks requires job records, but ${why}.`,
    );
  }

  private get listeners(): readonly MarkedMethod<JobListenerMetadata>[] {
    const all = this.providers ? [...markedMethods<JobListenerMetadata>(JOB_FAILED, this.providers)] : [];
    return all.filter(({ note }) => note.locks === this.name);
  }
}
