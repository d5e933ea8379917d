import { expect, it } from '@jest/globals';
import { sleep } from '../../common/time/timeouts.js';
import { ManualClock } from '../../testing/manual-clock.js';
import { PendingNodeCleanups } from './pending-node-cleanups.js';

it('the time that failed attempts take counts towards the TTL of a cleanup', async () => {
  const clock = new ManualClock();
  const cleanups = new PendingNodeCleanups(clock);
  let attempts = 0;
  cleanups.add('vote', 30_000, async () => {
    attempts++;
    await sleep(clock, 2_900);
    throw new Error('no response');
  });
  for (let reconnects = 0; reconnects < 20; reconnects++) {
    cleanups.retryAll();
    await clock.advance(3_000);
  }
  expect(attempts).toBe(10);
});
