import { expect, it } from '@jest/globals';
import { memory } from '../../lib/backends/memory/index.js';
import type { Lease } from '../../lib/core/lease/lease.interface.js';
import { Locks } from '../../lib/core/locks.js';
import { Host } from '../models/simulator/host.js';
import { Random } from '../models/simulator/random.js';
import { VirtualTime } from '../models/simulator/virtual-time.js';

/** Advances virtual time until the promise has settled. */
async function settled<T>(time: VirtualTime, promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const done = (): void => void (isSettled = true);
  promise.then(done, done);
  await time.run(() => isSettled, 10_000);
  return promise;
}

it('a lease that was acquired after a suspension does not wait for a timer from before it', async () => {
  const time = new VirtualTime();
  const host = new Host('laptop', time, new Random(1), 1, 0);
  const locks = new Locks(memory(), { clock: host });
  const sleep = (ms: number): Promise<void> =>
    settled(
      time,
      new Promise((resolve) => {
        host.setTimer(resolve, ms);
      }),
    );
  // Its timer is due in 10 s on the monotonic clock, which stops during the suspend.
  await settled(time, locks.acquire('long', { ttl: '30s' }));
  host.suspend(60_000);
  await sleep(1);
  const lease: Lease = await settled(time, locks.acquire('short', { ttl: 600 }));
  await sleep(3_000);
  expect(lease.held).toBe(true);
  await settled(time, locks.stop());
});
