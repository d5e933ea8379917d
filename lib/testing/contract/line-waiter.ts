import assert from 'node:assert/strict';
import type { Clock, Timer } from '../../common/clock.js';
import { isGrant, type Grant, type Place } from '../../spi/lock-backend.js';
import type { TrackedPlace } from './tracked-backend.js';

/** Waits in a place as the core does: asks at each hint and the holder's expiry, and shows life between. */
export class LineWaiter {
  private over = false;

  constructor(
    private readonly clock: Clock,
    private readonly pollMs: () => number,
  ) {}

  /** Whoever waits still is left alone with it. */
  stop(): void {
    this.over = true;
  }

  async wait(place: Place): Promise<Grant> {
    let answer: Grant | Place = place;
    while (!isGrant(answer)) {
      await this.hintOrPoll(answer);
      assert(!this.over, 'the test ended while a waiter was still pending');
      answer = await answer.retry();
    }
    return answer;
  }

  private hintOrPoll(place: TrackedPlace): Promise<void> {
    const { clock } = this;
    const worthWhileAtMs = clock.now() + (place.busy.expiresInMs ?? Infinity);
    return new Promise((resolve) => {
      let isHinted = false;
      let timer: Timer;
      const poll = async (): Promise<void> => {
        if (clock.now() >= worthWhileAtMs || !place.stay || (await place.stay())) resolve();
        else if (!isHinted && !this.over) pollLater();
      };
      const pollLater = (): void => {
        const pauseMs = Math.min(this.pollMs(), worthWhileAtMs - clock.now());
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
