import { expect, it } from '@jest/globals';
import { Backoff, backoffMs } from './backoff.js';

const policy = { initialMs: 10, maxMs: 50 };

it('doubles the delay up to the maximum and starts over after a reset', () => {
  const backoff = new Backoff(policy);
  expect(Array.from({ length: 5 }, () => backoff.nextMs())).toEqual([10, 20, 40, 50, 50]);
  backoff.reset();
  expect(backoff.nextMs()).toBe(10);
});

it('stays at the maximum when the exponent overflows', () => {
  expect(backoffMs(policy, 5_000)).toBe(50);
});
