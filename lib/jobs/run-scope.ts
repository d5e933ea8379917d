import { AsyncLocalStorage } from 'node:async_hooks';
import type { JobCause, Order } from './records/job-entry.js';

/** The current run of a job. */
export interface JobRun {
  /** The run's ID in the job records. */
  readonly id: string;
  readonly job: string;
  /** The scheduled time, unchanged for late runs and retries. */
  readonly tick: Date;
  readonly cause: JobCause;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** Aborts when the run is cancelled. */
  readonly signal: AbortSignal;
}

/** A run around its caller, from before its guards to the end of its body. */
export class RunScope {
  readonly cancelling = new AbortController();
  /** Why a guard inside left it out. */
  leftOut: string | undefined;

  constructor(
    readonly job: string,
    readonly order: Order,
  ) {}

  get run(): JobRun {
    const { id, tickMs, cause, attempt } = this.order;
    return { id, job: this.job, tick: new Date(tickMs), cause, attempt, signal: this.cancelling.signal };
  }
}

const SHARED = Symbol.for('nestjs-interlock.runs');
const shared = globalThis as { [SHARED]?: AsyncLocalStorage<RunScope> };
/** One for the process, though this package may be loaded twice. */
export const runScopes = (shared[SHARED] ??= new AsyncLocalStorage<RunScope>());
