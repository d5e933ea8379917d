import { errorMessage } from '../../common/errors/errors.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import type { RunScope } from '../run-scope.js';
import type { JobLogClient } from './job-log-client.js';
import type { JobEntry } from './state/job-entry.js';
import type { JobState } from './state/job-state.js';
import type { OutputEntry } from './state/output-state.js';

/** The number of entries buffered while writes fail. */
const MAX_UNSENT = 200;

interface UnsentEntry {
  readonly job: string;
  readonly entry: JobEntry | OutputEntry;
  /** Called once it has been written or discarded. Never rejects. */
  readonly onSettled: ((isWritten: boolean) => Promise<void>) | undefined;
}

/** Appends to the logs of jobs, tracks whether the server accepts that, and resends the entries that must not be lost. */
export class RecordWriter {
  /** Set after a failed request, so that runs do not wait for the server until it responds again. */
  isUnavailable = false;
  /** Whether the server responds, but rejects the records. */
  isRejected = false;
  /** The error of the latest request that has failed. */
  lastError: unknown;
  private readonly unsent: UnsentEntry[] = [];

  constructor(
    private readonly context: RuntimeContext,
    private readonly logs: JobLogClient,
  ) {}

  /** Returns the state after the write, or undefined if it failed. */
  write(job: JobDefinition, entry: JobEntry | OutputEntry, isUrgent = false): Promise<JobState | undefined> {
    return this.attempt(job, () => this.send(job.name, entry), isUrgent);
  }

  /**
   * Writes an entry, or buffers it for `flushUnsent` if that fails. A full buffer discards its oldest output entry or,
   * if it has none, its oldest entry.
   */
  async writeOrBuffer(
    job: JobDefinition,
    entry: JobEntry | OutputEntry,
    onSettled?: UnsentEntry['onSettled'],
  ): Promise<void> {
    if (await this.write(job, entry)) return onSettled?.(true);
    const { unsent } = this;
    unsent.push({ job: job.name, entry, onSettled });
    if (unsent.length <= MAX_UNSENT) return;
    const index = unsent.findIndex((one) => one.entry.type === 'output');
    await unsent.splice(Math.max(0, index), 1)[0]?.onSettled?.(false);
  }

  /**
   * Sends a request, and returns undefined if it fails. After a failure, further requests are not sent until the server
   * responds again, and only the first failure is logged.
   *
   * @param isUrgent whether to send it anyway, because a run waits for it or a lock has just been granted
   */
  async attempt<T>(job: JobDefinition, request: () => Promise<T>, isUrgent = false): Promise<T | undefined> {
    const wasUnavailable = this.isUnavailable;
    if (wasUnavailable && !isUrgent) return undefined;
    try {
      const result = await request();
      if (wasUnavailable) this.isUnavailable = false;
      return result;
    } catch (error) {
      this.lastError = error;
      if (wasUnavailable) return undefined;
      this.isUnavailable = true;
      this.context.log.warn(
        `Could not write the job record of ${job.name}; retrying: ${errorMessage(error)}`,
        error,
      );
      return undefined;
    }
  }

  /** Clears the failure flags, and sends the buffered entries in order. If one fails, it rejects and keeps the rest. */
  async flushUnsent(): Promise<void> {
    this.isUnavailable = false;
    this.isRejected = false;
    while (this.unsent.length > 0) {
      const [first] = this.unsent;
      if (!first) return;
      await this.send(first.job, first.entry);
      // During the request, a full buffer or another flush may already have removed this entry.
      if (this.unsent[0] === first) await this.unsent.shift()?.onSettled?.(true);
    }
  }

  /** Stores the new log lines of a run in progress. */
  async flushLog(scope: RunScope): Promise<void> {
    const { job, order, lines } = scope;
    if (lines.length === 0) return;
    await this.send(job, { type: 'output', id: order.id, lines });
    scope.lines = scope.lines.filter((line) => !lines.includes(line));
  }

  private async send(job: string, entry: JobEntry | OutputEntry): Promise<JobState> {
    if (entry.type !== 'output') return this.logs.add(job, entry);
    await this.logs.addOutput(job, entry);
    return this.logs.job(job);
  }
}
