import type { JobDefinition } from '../definitions/job-definition.js';
import { wallNowMs } from '../wall-clock.js';

/**
 * Remembers until when this instance could not start the ticks of each job. Only those ticks are fired again. A later one
 * has had its call, which may still be on its way through a decorator or be waiting for a lock.
 */
export class LocalDowntime {
  private readonly endsMs = new WeakMap<JobDefinition, number>();
  private readonly unconfirmedMs = new WeakMap<JobDefinition, number>();

  endMs(job: JobDefinition): number {
    return this.endsMs.get(job) ?? Infinity;
  }

  /** Notes that this instance may have left out a tick that is already due. */
  extend(job: JobDefinition): void {
    this.endsMs.set(job, wallNowMs());
  }

  /** Notes a tick for which the only instance had the job's lock, but no confirmed record. */
  addUnconfirmed(job: JobDefinition, tickMs: number): void {
    this.unconfirmedMs.set(job, tickMs);
  }

  wasUnconfirmed(job: JobDefinition, tickMs: number): boolean {
    return this.unconfirmedMs.get(job) === tickMs;
  }
}
