import { expect, it } from '@jest/globals';
import { ManualClock } from '../testing/manual-clock.js';
import { watchExpiry } from './expiry-watch.js';

const TTL_MS = 30_000;
const LEAD_MS = 5_000;

function watchedLease() {
  const clock = new ManualClock();
  const calls: number[] = [];
  let endMs = TTL_MS;
  const lease = {
    get expiresInMs(): number {
      return Math.max(0, endMs - clock.now());
    },
  };
  const watch = watchExpiry(lease, LEAD_MS, clock, () => calls.push(clock.now()));
  return { clock, calls, watch, renew: () => void (endMs = clock.now() + TTL_MS) };
}

it.each([0, 10_000, 24_999])(
  'reports once, ahead of the end of a lease last renewed at %i ms',
  async (atMs) => {
    const { clock, calls, renew } = watchedLease();
    await clock.advance(atMs);
    renew();
    await clock.advance(10 * TTL_MS);
    expect(calls).toEqual([atMs + TTL_MS - LEAD_MS]);
  },
);

it('lets a process that was paused renew first', async () => {
  const { clock, calls, renew } = watchedLease();
  clock.skip(27_000);
  await clock.advance(500);
  renew();
  await clock.advance(10_000);
  expect(calls).toEqual([]);
});

it('reports before the end if the renewal after a pause fails', async () => {
  const { clock, calls } = watchedLease();
  clock.skip(27_000);
  await clock.advance(2_000);
  expect(calls).toHaveLength(1);
});

it('reports nothing once it is cleared', async () => {
  const { clock, calls, watch } = watchedLease();
  await clock.advance(24_000);
  watch.clear();
  await clock.advance(TTL_MS);
  expect(calls).toEqual([]);
});
