import { expect, it } from '@jest/globals';
import { sleep } from '../../common/time/timeouts.js';
import { ManualClock } from '../../testing/manual-clock.js';
import { ScanThrottle } from './scan-throttle.js';

/** As on Redis beside a million markers. */
const [PAGES, PAGE_MS] = [200, 5];

it('scans at half speed for a waiting viewer, and five pages a second for a refresh', async () => {
  const clock = new ManualClock();
  const throttle = new ScanThrottle(clock);
  const pages = async function* () {
    for (let page = 0; page < PAGES; page++) yield await sleep(clock, PAGE_MS);
  };
  const secondsOfScan = async (): Promise<number> => {
    const startMs = clock.now();
    const end = throttle.scan(pages(), new AbortController().signal, () => undefined).then(() => clock.now());
    await clock.advance(100_000);
    return Math.round(((await end) - startMs) / 1_000);
  };
  expect([await secondsOfScan(), throttle.intervalMs, await secondsOfScan()]).toEqual([2, 100_000, 41]);
  await clock.advance(3_600_000);
  expect(await secondsOfScan()).toBe(2);
});
