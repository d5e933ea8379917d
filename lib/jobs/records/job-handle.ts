import type { JobSchedule } from '../definitions/job-schedule.js';
import type { JobEntry } from './state/job-entry.js';
import type { JobState } from './state/job-state.js';
import type { OutputState } from './state/output-state.js';

/** The history of one job, wherever it is kept. */
export interface JobHandle {
  readonly name: string;
  /** As read when the handle was created. */
  readonly state: JobState;
  /** Whether a live instance can run it. */
  readonly hasInstance: boolean;
  add(entry: JobEntry): Promise<JobState>;
  readOutput(): Promise<OutputState>;
  /** Set for a stored job. */
  readonly stored?: {
    reschedule(schedule: JobSchedule | null, by: string): Promise<void>;
    remove(): Promise<void>;
  };
}

/** Finds a stored job. */
export type StoredJobFinder = (name: string) => Promise<JobHandle | undefined>;
