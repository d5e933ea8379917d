import type { Clock } from '../common/clock.js';
import { errorMessage } from '../common/errors.js';
import { cut } from './text.js';

const FIRST_PAUSE_MS = 5_000;
/** A refusal is a line in the log of the server. */
const LONGEST_PAUSE_MS = 60_000;

/** Something that is read again and again: when that fails, what was known stays, and it is tried less and less often. */
export class Sight {
  /** What is wrong, in a sentence. */
  problem: string | undefined;
  private pauseMs = FIRST_PAUSE_MS;
  private nextAtMs = -Infinity;
  private hasData = false;

  constructor(private readonly clock: Clock) {}

  /** Whether data was read earlier, but the latest read failed. */
  get isStale(): boolean {
    return this.hasData && this.problem !== undefined;
  }

  /** Ends the backoff. */
  retryNow(): void {
    this.nextAtMs = -Infinity;
  }

  /** Never rejects. @param read says how many commands it took */
  async refresh(read: () => Promise<number>): Promise<number> {
    if (this.clock.now() < this.nextAtMs) return 0;
    try {
      const commands = await read();
      this.problem = undefined;
      this.pauseMs = FIRST_PAUSE_MS;
      this.hasData ||= commands > 0;
      return commands;
    } catch (error) {
      this.problem = cut(errorMessage(error));
      this.nextAtMs = this.clock.now() + this.pauseMs;
      this.pauseMs = Math.min(LONGEST_PAUSE_MS, 2 * this.pauseMs);
      return 1;
    }
  }
}
