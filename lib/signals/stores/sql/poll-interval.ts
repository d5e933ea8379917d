import type { Clock } from '../../../common/clock.js';

const MIN_MS = 25;
const MAX_MS = 250;
/** With messages it is for those that are lost. */
const SAFETY_POLL_MS = 1_000;
/** So long a listener asks for itself that was not told of a letter. */
const FALLBACK_MS = 60_000;

/** How often a listener asks whether there is something for it. */
export class PollInterval {
  private pauseMs = MIN_MS;
  private wasNotified = true;
  private pollUntilMs: number;

  /** @param lacksNotifications whether nobody can tell it anything */
  constructor(
    lacksNotifications: boolean,
    private readonly clock: Clock,
  ) {
    this.pollUntilMs = lacksNotifications ? Infinity : -Infinity;
  }

  /** Whether it has to ask each time. */
  get mustPoll(): boolean {
    return this.clock.now() < this.pollUntilMs;
  }

  /** There was a message. */
  recordNotification(): void {
    this.wasNotified = true;
  }

  /** How long after this visit the next one is due. */
  nextMs(hasNewSubscriptions: boolean, hasMessages: boolean): number {
    if (hasMessages && !this.wasNotified)
      this.pollUntilMs = Math.max(this.pollUntilMs, this.clock.now() + FALLBACK_MS);
    this.wasNotified = false;
    if (!this.mustPoll) return SAFETY_POLL_MS;
    this.pauseMs = hasNewSubscriptions || hasMessages ? MIN_MS : Math.min(MAX_MS, 2 * this.pauseMs);
    return this.pauseMs;
  }
}
