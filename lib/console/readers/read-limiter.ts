import type { Clock } from '../../common/time/clock.js';
import { HttpError } from '../http/request-errors.js';

const MAX_READS = 20;
const WINDOW_MS = 1_000;

/** Limits the rate and concurrency of reads on behalf of viewers, which share the application's CPU and connection. */
export class ReadLimiter {
  private window = { startMs: -Infinity, reads: 0 };
  private inFlight = 0;

  constructor(
    private readonly clock: Clock,
    private readonly maxInFlight = MAX_READS,
  ) {}

  /** @throws Refusal synchronously if a limit is reached */
  run<T>(read: () => Promise<T>): Promise<T> {
    const nowMs = this.clock.now();
    if (nowMs - this.window.startMs >= WINDOW_MS) this.window = { startMs: nowMs, reads: 0 };
    if (this.window.reads >= MAX_READS || this.inFlight >= this.maxInFlight)
      throw new HttpError(429, 'The console is busy. Try again in a second.', { 'retry-after': '1' });
    const result = read();
    this.window.reads++;
    this.inFlight++;
    return result.finally(() => this.inFlight--);
  }
}
