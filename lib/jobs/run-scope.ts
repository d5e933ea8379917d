/** The async context of a job run, exposed as `JobService.current`. */
import type { StopListener } from '../core/context/stop-notices.js';
import { detached } from '../core/context/scope-storage.js';
import { isAbortOf } from '../common/async/abort.js';
import { LockError, show } from '../common/errors/errors.js';
import { truncate } from '../common/errors/describe-error.js';
import { maskPasswords } from '../common/errors/redact.js';
import type { JobCause, RunRequest } from './definitions/run-request.js';
import { latestLines, MAX_LINE_LENGTH, type LogLine } from './run-log.js';
import { wallNowMs } from './wall-clock.js';
import { runStorage, type CallListener } from '../nest/methods/run-storage.js';
import type { Explanation } from './records/state/run-reasons.js';

/** The current run of a job. */
export interface JobRun {
  /** The run's ID in the job records. A request to the job's method has one too, but no record. */
  readonly id: string;
  readonly job: string;
  /** The scheduled time, unchanged for late runs and retries. */
  readonly tick: Date;
  readonly cause: JobCause;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** Aborts on `cancel`, after `atMost`, when the run's lock is lost, and at the end of `shutdownTimeout`. */
  readonly signal: AbortSignal;
}

/** The value of `JobService.current`. */
export interface CurrentJobRun extends JobRun {
  /**
   * Appends a line to the run's log, which keeps the last 100 lines or 8,000 characters.
   *
   * When the logs of all runs of a job exceed 100 kB, those of older runs are deleted. A stored job keeps up to
   * 20 kB of logs and stack traces.
   */
  readonly log: (message: string) => void;
}

/**
 * The state of one run, from before its guards to the end of its body. Shared between loaded copies of this package.
 */
export class RunScope implements StopListener {
  /** The source of the run's signal. */
  readonly cancelling = new AbortController();
  isCancelled = false;
  /** The signals that the job has read, among those that a shutdown aborts. */
  private readonly stopSignals = new Set<AbortSignal>();
  private hasSeenStop = false;
  /** The reason why an inner guard skipped the run. */
  skip: Explanation | undefined;
  /** False after the run has ended: a timer that inherited its context is not part of it. */
  isOpen = true;
  /** Log lines that are not stored yet. */
  lines: readonly LogLine[] = [];
  readonly onGuardedCall: Required<CallListener>['onGuardedCall'];
  readonly onTimeLimit: Required<CallListener>['onTimeLimit'];
  readonly hasTimeLimit: boolean;
  readonly atMostMsOf: Required<CallListener>['atMostMsOf'];
  private lineCount = 0;

  constructor(
    readonly job: string,
    readonly order: RunRequest,
    readonly isRecorded: boolean,
    /** The mask of the shards that it must work on. */
    readonly shards: bigint | undefined,
    listener: Required<CallListener>,
  ) {
    this.onGuardedCall = listener.onGuardedCall;
    this.onTimeLimit = listener.onTimeLimit;
    this.hasTimeLimit = listener.hasTimeLimit;
    this.atMostMsOf = listener.atMostMsOf;
  }

  /** Whether the job can have learned of a request to stop. If not, it has not stopped early. */
  get wasToldToStop(): boolean {
    return this.hasSeenStop || [...this.stopSignals].some(({ aborted }) => aborted);
  }

  /** Whether an error is the abort of the run's signal, or of a term's or shard's signal that the job has read. */
  isAbort(thrown: unknown): boolean {
    return [this.cancelling.signal, ...this.stopSignals].some((signal) => isAbortOf(signal, thrown));
  }

  onStopSignalRead(signal: AbortSignal): void {
    if (this.isOpen) this.stopSignals.add(signal);
  }

  onStopSeen(): void {
    this.hasSeenStop = true;
  }

  /** Cancels the run for a user, which also prevents its retry. */
  cancel(by: string): void {
    this.isCancelled = true;
    this.cancelling.abort(
      new LockError(`${by} cancelled this run of ${this.job}.`, { code: 'JOB_CANCELLED' }),
    );
  }

  get run(): CurrentJobRun {
    const { id, tickMs, cause, attempt } = this.order;
    const log = (message: string): void => this.log(message);
    const readSignal = (): AbortSignal => {
      this.onStopSignalRead(this.cancelling.signal);
      return this.cancelling.signal;
    };
    return {
      id,
      job: this.job,
      tick: new Date(tickMs),
      cause,
      attempt,
      get signal() {
        return readSignal();
      },
      log,
    };
  }

  private log(message: unknown): void {
    const text = truncate(
      typeof message === 'string' ? maskPasswords(message) : show(message),
      MAX_LINE_LENGTH,
    );
    this.lines = latestLines([...this.lines, [this.lineCount++, wallNowMs(), text]]);
  }
}

/** The run in progress that the caller is part of. */
export function currentRunScope(): RunScope | undefined {
  const scope = runStorage.getStore() as RunScope | undefined;
  return scope?.isOpen === false ? undefined : scope;
}

/** Calls `fn` outside the caller's run and locks, so that the timers that it sets inherit neither. */
export function outsideOfRuns<T>(fn: () => T): T {
  return detached(() => (runStorage.getStore() ? runStorage.run(undefined, fn) : fn()));
}
