import { expect, test } from '@jest/globals';
import { RunKeys } from './run-keys.js';

const TICKS = ['03:58', '03:59', '04:00'].map((time) => new Date(`2026-06-01T${time}Z`));

test.each<[string, boolean, (tick: Date) => (string | number)[]]>([
  ['the tick in milliseconds', true, (tick) => [Number(tick)]],
  ['the tick in seconds', true, (tick) => [Number(tick) / 1_000]],
  ['the tick as a Date', true, (tick) => [String(tick)]],
  ['the tick in ISO format', true, (tick) => [tick.toISOString()]],
  ['the minute of the tick', true, (tick) => [tick.toISOString().slice(0, 16).replaceAll(/\D/g, '')]],
  ['the hour of the tick', false, (tick) => [tick.toISOString().slice(0, 13)]],
  ['a rotating partition', false, (tick) => [tick.getUTCMinutes() % 10]],
  ['the tick in one and a constant in another', false, (tick) => [Number(tick), 'all']],
])('keys with %s count as distinct: %s', (_name, areDistinct, partsOf) => {
  const runKeys = new RunKeys();
  for (const tick of TICKS)
    runKeys.onRun(
      partsOf(tick).map((part) => `window:${part}`),
      tick,
    );
  expect(runKeys.areDistinct).toBe(areDistinct);
});
