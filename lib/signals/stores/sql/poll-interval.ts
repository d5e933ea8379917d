/** Chooses how often a subscriber polls for signals. */
import { backoffMs } from '../../../common/time/backoff.js';
import type { Clock } from '../../../common/time/clock.js';

const BACKOFF = { initialMs: 25, maxMs: 250 };
/** With notifications, polling only covers lost ones. */
const SAFETY_POLL_MS = 1_000;
/** After a missed notification, the subscriber polls quickly for this long. */
const FALLBACK_MS = 60_000;

export class PollInterval {
  private idlePolls = 0;
  private wasNotified = true;
  private pollUntilMs: number;

  constructor(
    lacksNotifications: boolean,
    private readonly clock: Clock,
  ) {
    this.pollUntilMs = lacksNotifications ? Infinity : -Infinity;
  }

  /** Whether notifications are unavailable or unreliable. */
  get mustPoll(): boolean {
    return this.clock.now() < this.pollUntilMs;
  }

  recordNotification(): void {
    this.wasNotified = true;
  }

  /** Returns the delay until the next sync. */
  nextMs(hasNewSubscriptions: boolean, hasMessages: boolean): number {
    if (hasMessages && !this.wasNotified)
      this.pollUntilMs = Math.max(this.pollUntilMs, this.clock.now() + FALLBACK_MS);
    this.wasNotified = false;
    if (!this.mustPoll) return SAFETY_POLL_MS;
    this.idlePolls = hasNewSubscriptions || hasMessages ? 0 : this.idlePolls + 1;
    return backoffMs(BACKOFF, this.idlePolls);
  }
}
