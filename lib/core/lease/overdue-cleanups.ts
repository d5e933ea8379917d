import type { Clock, Timer } from '../../common/time/clock.js';

/** The oldest are kept: a stalled server receives only the first requests, and the later ones wait in this process. */
const CAPACITY = 256;
const RETRY_MS = 2_000;

/** Resolves with whether the cleanup is finished. Never rejects. */
type Attempt = () => Promise<boolean>;

/**
 * Keeps withdrawing unanswered claims after their TTL, one at a time. A stalled server runs them when it resumes, however
 * late that is, and each would then keep its key busy for a whole TTL.
 */
export class OverdueCleanups {
  private readonly attempts: Attempt[] = [];
  /** Set until the round that it starts has ended. */
  private timer: Timer | undefined;
  private isClosed = false;

  constructor(private readonly clock: Clock) {}

  add(attempt: Attempt): void {
    if (this.attempts.length < CAPACITY) this.attempts.push(attempt);
    if (!this.timer) this.scheduleRound();
  }

  close(): void {
    this.isClosed = true;
    this.timer?.clear();
  }

  private scheduleRound(): void {
    const isNeeded = this.attempts.length > 0 && !this.isClosed;
    this.timer = isNeeded ? this.clock.setTimer(() => void this.runRound(), RETRY_MS, true) : undefined;
  }

  /** Ends at the first failure. That cleanup goes last, so that it cannot block the others. */
  private async runRound(): Promise<void> {
    const { attempts } = this;
    while (attempts[0] && !this.isClosed && (await attempts[0]())) attempts.shift();
    attempts.push(...attempts.splice(0, 1));
    this.scheduleRound();
  }
}
