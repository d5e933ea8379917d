import { expect, it } from '@jest/globals';
import { durationMs, type Duration } from './duration.js';

const LIMITS = { minMs: 0, maxMs: Infinity };

it.each<[Duration, number]>([
  ['1h30m', 5_400_000],
  ['1m 1.1s', 61_100],
  ['1s500ms', 1_500],
  ['PT30S', 30_000],
  ['PT1M0.5S', 60_500],
  ['P1DT1H', 90_000_000],
])('reads the duration %s', (text, ms) => {
  expect(durationMs('ttl', text, LIMITS)).toBe(ms);
});

it.each(['', ' ', 'P', 'PT', 'P1M', 'P1DT', '1h30', '30m1h', '1h-30m'])('rejects the duration %j', (text) => {
  expect(() => durationMs('ttl', text, LIMITS)).toThrow('use a number of milliseconds');
});
