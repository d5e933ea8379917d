import { settledWithin } from '../../common/time/timeouts.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { FiredTick } from './trigger.js';

/** The number of simultaneous ticks that start together. */
const BATCH_SIZE = 50;
const MAX_BATCH_WAIT_MS = 250;

/**
 * Starts simultaneous ticks in batches, so that their claims do not time out in the connection pool. A batch follows as
 * soon as the runs of the previous one have started, however long they take.
 */
export class TickQueue {
  private readonly due: (readonly [job: string, tick: FiredTick])[] = [];
  /** The number of ticks of each job that have not started. */
  private readonly counts = new Map<string, number>();
  private isDraining = false;

  /** @param start resolves when the run has started or was skipped; must not reject */
  constructor(
    private readonly context: Pick<RuntimeContext, 'clock' | 'log' | 'shutdown'>,
    private readonly start: (job: string, tick: FiredTick) => Promise<void>,
  ) {}

  add(job: string, tick: FiredTick): void {
    this.due.push([job, tick]);
    this.count(job, 1);
    if (!this.isDraining) void this.drain();
  }

  has(job: string): boolean {
    return this.counts.has(job);
  }

  private async drain(): Promise<void> {
    const { clock, log, shutdown } = this.context;
    this.isDraining = true;
    // the other ticks of the same instant join the first batch
    await Promise.resolve();
    while (this.due.length > 0 && !shutdown.closing.aborted) {
      const batch = this.due.splice(0, BATCH_SIZE).map(([job, tick]) => {
        this.count(job, -1);
        return this.start(job, tick);
      });
      if (this.due.length > 0) await settledWithin(clock, MAX_BATCH_WAIT_MS, Promise.all(batch));
    }
    const left = this.due.splice(0).length;
    if (left > 0) log.warn(`The application is closing, so ${left} due ticks are left to other instances.`);
    this.isDraining = false;
  }

  private count(job: string, change: number): void {
    const count = (this.counts.get(job) ?? 0) + change;
    if (count > 0) this.counts.set(job, count);
    else this.counts.delete(job);
  }
}
