import { MAX_WRITE_DELAY_MS } from '../job-log-store.js';
import type { StoredRun } from '../state/job-data.js';
import type { RunRecorder } from '../run-recorder.js';
import type { SupervisorHost } from './supervisor-host.js';

interface ExpectedRecord extends Pick<StoredRun, 'id' | 'outcome'> {
  /**
   * After a lost response, a burst of failures can push the record out of the history before this instance reads it.
   * Returns a copy of the record if the log still shows its effect, because a second report is better than none.
   */
  readonly recover?: () => StoredRun | undefined;
}

interface PendingWrite extends ExpectedRecord {
  readonly untilMs: number;
}

/** Reports a failure that several instances may detect, if this one records it first, even if the response is lost. */
export class DetectedFailures {
  /** By job and run id. */
  private readonly unconfirmed = new Map<string, Map<string, PendingWrite>>();

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
  ) {}

  /** @param write the request that creates the record */
  async reportAfter(write: Promise<unknown>, job: string, expected: ExpectedRecord): Promise<void> {
    const writes = this.unconfirmed.get(job) ?? new Map<string, PendingWrite>();
    const untilMs = this.host.context.clock.now() + MAX_WRITE_DELAY_MS;
    this.unconfirmed.set(job, writes.set(expected.id, { ...expected, untilMs }));
    await write;
    this.confirm(job);
  }

  /** Checks the writes whose record has not been seen yet. Call it after the job's log was read. */
  confirm(job: string): void {
    const { logs, replica } = this.recorder;
    const writes = this.unconfirmed.get(job);
    for (const { id, outcome, untilMs, recover } of writes?.values() ?? []) {
      const run = logs.job(job).runToReport(id) ?? recover?.();
      const isRecorded = run !== undefined && run.outcome === outcome;
      if (isRecorded || untilMs <= this.host.context.clock.now()) writes?.delete(id);
      if (isRecorded && (run.foundBy ?? run.replica) === replica) this.host.reportFailure(job, run);
    }
    if (writes?.size === 0) this.unconfirmed.delete(job);
  }
}
