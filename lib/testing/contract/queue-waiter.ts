import assert from 'node:assert/strict';
import type { Clock, Timer } from '../../common/time/clock.js';
import { isGrant, type Grant, type PendingClaim } from '../../spi/lock-backend.js';
import type { TrackedPlace } from './tracked-backend.js';

/** Waits for a grant as the core does: retries on notifications and lease expiry, with heartbeats in between. */
export class QueueWaiter {
  private stopped = false;

  constructor(
    private readonly clock: Clock,
    private readonly pollMs: () => number,
  ) {}

  /** Stops pending waiters from retrying. */
  stop(): void {
    this.stopped = true;
  }

  async wait(place: PendingClaim): Promise<Grant> {
    let answer: Grant | PendingClaim = place;
    while (!isGrant(answer)) {
      await this.hintOrPoll(answer);
      assert(!this.stopped, 'the test ended while a waiter was still pending');
      answer = await answer.retry();
    }
    return answer;
  }

  private hintOrPoll(place: TrackedPlace): Promise<void> {
    const { clock } = this;
    const expiresAtMs = clock.now() + (place.busy.expiresInMs ?? Infinity);
    return new Promise((resolve) => {
      let isHinted = false;
      let timer: Timer;
      const poll = async (): Promise<void> => {
        if (clock.now() >= expiresAtMs || !place.heartbeat || (await place.heartbeat())) resolve();
        else if (!isHinted && !this.stopped) pollLater();
      };
      const pollLater = (): void => {
        const pauseMs = Math.min(this.pollMs(), expiresAtMs - clock.now());
        timer = clock.setTimer(() => void poll(), Math.max(1, pauseMs));
      };
      pollLater();
      place.onHint(() => {
        isHinted = true;
        timer.clear();
        resolve();
      });
    });
  }
}
