/** The state of the change log, which names the jobs that were changed outside their ticks. */
import { asciiJson } from '../job-log-store.js';

const RETAINED_CHANGES = 100;

export type ChangeEntry =
  | { readonly type: 'changed'; readonly job: string }
  /** Stored jobs are in use. Until then, no process asks for them or creates their table. */
  | { readonly type: 'stored' };

interface ChangeData {
  /** The number of all changes so far. */
  readonly count: number;
  readonly jobs: readonly string[];
  readonly hasStoredJobs?: true;
}

/** Lets a heartbeat read one log instead of one per job. It is only a hint, because its write can fail on its own. */
export class ChangeState {
  private data: ChangeData;

  constructor(snapshot: string | undefined) {
    this.data = snapshot === undefined ? { count: 0, jobs: [] } : (JSON.parse(snapshot) as ChangeData);
  }

  get snapshot(): string {
    return asciiJson(this.data);
  }

  get count(): number {
    return this.data.count;
  }

  get hasStoredJobs(): boolean {
    return this.data.hasStoredJobs === true;
  }

  /** Returns the jobs that have changed since an earlier `count`; undefined if that is no longer known. */
  since(count: number): readonly string[] | undefined {
    const { jobs } = this.data;
    const start = jobs.length - (this.count - count);
    return start >= 0 && start <= jobs.length ? jobs.slice(start) : undefined;
  }

  apply(_atMs: number, entry: ChangeEntry): void {
    if (entry.type === 'stored') this.data = { ...this.data, hasStoredJobs: true };
    if (entry.type !== 'changed') return;
    this.data = {
      ...this.data,
      count: this.count + 1,
      jobs: [...this.data.jobs, entry.job].slice(-RETAINED_CHANGES),
    };
  }
}
