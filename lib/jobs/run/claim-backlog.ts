/** Bounds the burst of runs that follows an outage, like the limit on catch-up runs. */
export const MAX_BACKLOG = 100;

/** A tick's position in the backlog. */
export interface BacklogEntry {
  /** Resolves when the earlier ticks have left; undefined if there are none. */
  readonly turn: Promise<void> | undefined;
  /** Lets the next tick proceed. Idempotent. */
  readonly leave: () => void;
}

interface PendingTick {
  readonly tickMs: number;
  proceed?: () => void;
}

/**
 * Orders the ticks of each job from their claim to their start. During an outage only the oldest one sends requests,
 * and afterwards they start in order, which the cursor of the job's log relies on.
 */
export class ClaimBacklog {
  private readonly jobs = new Map<string, PendingTick[]>();

  has(job: string, tickMs: number): boolean {
    return this.jobs.get(job)?.some((tick) => tick.tickMs === tickMs) ?? false;
  }

  /** Returns undefined if the job's backlog is full. */
  join(job: string, tickMs: number): BacklogEntry | undefined {
    const ticks = this.jobs.get(job) ?? [];
    if (ticks.length >= MAX_BACKLOG) return undefined;
    const tick: PendingTick = { tickMs };
    this.jobs.set(job, ticks);
    const isFirst = ticks.push(tick) === 1;
    return {
      turn: isFirst
        ? undefined
        : new Promise((resolve) => {
            tick.proceed = resolve;
          }),
      leave: () => {
        if (ticks[0] !== tick) return;
        ticks.shift();
        if (ticks.length === 0) this.jobs.delete(job);
        else ticks[0].proceed?.();
      },
    };
  }

  /** The job's oldest tick that may still start; Infinity if there is none. */
  oldestMs(job: string): number {
    return this.jobs.get(job)?.[0]?.tickMs ?? Infinity;
  }
}
