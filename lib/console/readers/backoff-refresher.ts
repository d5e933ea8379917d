/** Tracks the failures of one periodic console read. */
import type { Clock } from '../../common/time/clock.js';
import { errorMessage } from '../../common/errors/errors.js';
import { abridgeError } from '../display-values.js';
import { Backoff } from '../../common/time/backoff.js';

/** Each rejected request adds a line to the server's log, but a view must come back within 15 s after a stall. */
const BACKOFF = { initialMs: 5_000, maxMs: 10_000 };

/** Runs a periodic read. After a failure, the previous data stays and reads are skipped with exponential backoff. */
export class BackoffRefresher {
  /** The error message of the last read, if it failed. */
  problem: string | undefined;
  /** Whether the first read is in flight. */
  isPending = false;
  private readonly backoff = new Backoff(BACKOFF);
  private nextAtMs = -Infinity;
  private hasData = false;
  private hasSettled = false;

  constructor(private readonly clock: Clock) {}

  /** Whether data was read earlier, but the latest read failed. */
  get isStale(): boolean {
    return this.hasData && this.problem !== undefined;
  }

  /** Ends the backoff. */
  retryNow(): void {
    this.nextAtMs = -Infinity;
  }

  /** Never rejects. @param read returns the number of server commands used */
  async refresh(read: () => Promise<number>): Promise<number> {
    if (this.clock.now() < this.nextAtMs) return 0;
    this.isPending = !this.hasSettled;
    try {
      const commands = await read();
      this.problem = undefined;
      this.backoff.reset();
      this.hasData ||= commands > 0;
      return commands;
    } catch (error) {
      this.problem = abridgeError(errorMessage(error));
      this.nextAtMs = this.clock.now() + this.backoff.nextMs();
      return 1;
    } finally {
      this.isPending = false;
      this.hasSettled = true;
    }
  }
}
