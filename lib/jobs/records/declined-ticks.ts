import { evictOldest } from '../../common/collections/evict-oldest.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import type { JobReason } from './state/run-reasons.js';

const MAX_TICKS_PER_JOB = 100;

/** A tick that this instance has fired but not run. */
export interface DeclinedTick {
  readonly tickMs: number;
  /** The part of the id that its run would have had. */
  readonly part: string;
  readonly why: string;
  readonly reason: JobReason;
}

/**
 * Remembers declined ticks until the log shows whether another instance has run them. Usually one has, so recording
 * them at once would cost a request per tick and instance.
 */
export class DeclinedTicks {
  private readonly jobs = new WeakMap<JobDefinition, Map<number, DeclinedTick>>();

  add(job: JobDefinition, tick: DeclinedTick): void {
    const ticks = this.jobs.get(job) ?? new Map<number, DeclinedTick>();
    this.jobs.set(job, ticks.set(tick.tickMs, tick));
    evictOldest(ticks, MAX_TICKS_PER_JOB);
  }

  of(job: JobDefinition): readonly DeclinedTick[] {
    return [...(this.jobs.get(job)?.values() ?? [])];
  }

  delete(job: JobDefinition, tickMs: number): void {
    this.jobs.get(job)?.delete(tickMs);
  }
}
