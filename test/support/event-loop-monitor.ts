import type { Clock } from '../../lib/common/time/clock.js';

const SAMPLE_MS = 5;

/** Measures a duration in milliseconds, excluding the time for which the event loop was stalled. */
export async function loopMsOf(work: Promise<unknown>): Promise<number> {
  let beats = 0;
  const timer = setInterval(() => beats++, SAMPLE_MS);
  try {
    await work;
    return beats * SAMPLE_MS;
  } finally {
    clearInterval(timer);
  }
}

/** Records stalls of the event loop, whether it was blocked or starved of CPU. */
export class EventLoopMonitor {
  private readonly delays: { readonly atMs: number; readonly ms: number }[] = [];
  private readonly timer: NodeJS.Timeout;
  private lastMs: number;

  constructor(clock: Pick<Clock, 'now'>) {
    this.lastMs = clock.now();
    this.timer = setInterval(() => {
      const nowMs = clock.now();
      const ms = nowMs - this.lastMs - SAMPLE_MS;
      if (ms > SAMPLE_MS) this.delays.push({ atMs: nowMs, ms });
      this.lastMs = nowMs;
    }, SAMPLE_MS);
  }

  /** The longest timer delay. */
  worstMs(): number {
    return Math.max(SAMPLE_MS, ...this.delays.map(({ ms }) => ms));
  }

  /** The total length of the stalls that overlap the interval. */
  stalledMs(fromMs: number, toMs: number): number {
    const within = this.delays.filter(({ atMs, ms }) => atMs >= fromMs && atMs - ms <= toMs);
    // The caller may run before the overdue sample.
    const overdueMs = Math.max(0, toMs - this.lastMs - SAMPLE_MS);
    return within.reduce((sum, { ms }) => sum + ms, SAMPLE_MS + overdueMs);
  }

  stop(): void {
    clearInterval(this.timer);
  }
}
