import { expect, test } from '@jest/globals';
import { RunKeys } from './run-keys.js';

const TICKS = ['03:58', '03:59', '04:00'].map((time) => new Date(`2026-06-01T${time}Z`));

test.each<[string, string, (tick: Date) => (string | number)[]]>([
  ['the tick in milliseconds', 'per-tick', (tick) => [Number(tick)]],
  ['the tick in seconds', 'per-tick', (tick) => [Number(tick) / 1_000]],
  ['the tick as a Date', 'per-tick', (tick) => [String(tick)]],
  ['the tick in ISO format', 'per-tick', (tick) => [tick.toISOString()]],
  ['the minute of the tick', 'per-tick', (tick) => [tick.toISOString().slice(0, 16).replaceAll(/\D/g, '')]],
  ['an hour that has just begun', 'changing', (tick) => [tick.toISOString().slice(0, 13)]],
  ['a rotating partition', 'changing', (tick) => [tick.getUTCMinutes() % 10]],
  ['the tick in one and a constant in another', 'fixed', (tick) => [Number(tick), 'all']],
])('keys with %s count as %s', (_name, kind, partsOf) => {
  const runKeys = new RunKeys();
  for (const tick of TICKS)
    runKeys.onRun(
      partsOf(tick).map((part) => `window:${part}`),
      tick,
    );
  expect(runKeys.kind).toBe(kind);
});
