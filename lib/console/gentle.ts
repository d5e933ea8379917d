import { pause } from '../common/timeouts.js';
import type { Clock } from '../common/clock.js';

/** So many steps are taken at once, so that whoever has just come sees something. */
const FIRST_STEPS = 30;
const PAUSE_MS = 200;
/** Between two passes there are pauses of this length for each step that the last one took. */
const REST_PER_STEP_MS = 500;
const SHORTEST_REST_MS = 3_000;
const LONGEST_REST_MS = 300_000;

/** How one goes through something large on the server again and again. */
export class Gentle {
  private steps = 0;
  private passes = 0;

  constructor(private readonly clock: Clock) {}

  /** When to go through it again: what is large is looked through seldom. */
  get restMs(): number {
    return Math.min(LONGEST_REST_MS, Math.max(SHORTEST_REST_MS, this.steps * REST_PER_STEP_MS));
  }

  /** Goes through all pages, a few a second. Ends early when the signal aborts; says whether it came to the end. */
  async through<T>(pages: AsyncIterable<T>, signal: AbortSignal, take: (page: T) => void): Promise<boolean> {
    let steps = 0;
    for await (const page of pages) {
      take(page);
      steps++;
      if (this.passes > 0 || steps >= FIRST_STEPS) await pause(this.clock, PAUSE_MS, signal);
      if (signal.aborted) return false;
    }
    this.steps = steps;
    this.passes++;
    return true;
  }
}
