import { describe, expect, it } from '@jest/globals';
import { durationMs, type Duration } from './duration.js';
import { LockConfigurationError } from '../errors/errors.js';

const LIMITS = { minMs: 0, maxMs: 30 * 86_400_000, endless: true };
const parse = (value: unknown): number => durationMs('wait', value, LIMITS);

describe('durations', () => {
  it.each([
    [0, 0],
    [1_500, 1_500],
    ['0', 0],
    ['250', 250],
    ['250ms', 250],
    ['2 msecs', 2],
    ['7 milliseconds', 7],
    ['30s', 30_000],
    ['30 S', 30_000],
    ['1 sec', 1_000],
    ['2 seconds', 2_000],
    ['1.5s', 1_500],
    ['.5s', 500],
    ['1.1s', 1_100],
    ['5m', 300_000],
    ['5 min', 300_000],
    ['2 minutes', 120_000],
    ['1.5 hours', 5_400_000],
    ['2 hrs', 7_200_000],
    ['1d', 86_400_000],
    ['2 days', 172_800_000],
    ['1 week', 604_800_000],
    [' 3s ', 3_000],
    [Infinity, Infinity],
    ['Infinity', Infinity],
  ])('%p is %p ms', (value, ms) => {
    expect(parse(value)).toBe(ms);
  });

  it.each([
    ['soon', `wait is "soon"; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    ['', `wait is ""; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    [
      '5 months',
      `wait is "5 months"; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`,
    ],
    ['1e3', `wait is "1e3"; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    ['3ms 5s', `wait is "3ms 5s"; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    [NaN, `wait is NaN; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    [null, `wait is null; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    [5n, `wait is 5n; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    [{}, `wait is an object; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    [[5], `wait is an array; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    [true, `wait is true; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
    [1.5, 'wait is 1.5; use a finite duration, without a fraction of a millisecond.'],
    ['1.0005s', 'wait is "1.0005s"; use a finite duration, without a fraction of a millisecond.'],
    [-Infinity, 'wait is -Infinity; use a finite duration, without a fraction of a millisecond.'],
    [-1, 'wait is -1; it must be between 0 ms and 2592000000 ms, or Infinity.'],
    ['-1s', 'wait is "-1s"; it must be between 0 ms and 2592000000 ms, or Infinity.'],
    [2_592_000_001, 'wait is 2592000001; it must be between 0 ms and 2592000000 ms, or Infinity.'],
    ['5 weeks', 'wait is "5 weeks"; it must be between 0 ms and 2592000000 ms, or Infinity.'],
  ])('rejects %p with a descriptive error', (value, message) => {
    expect(() => parse(value)).toThrow(new LockConfigurationError(message));
  });

  it('advises seconds for a value with a thousands separator that is too short', () => {
    expect(() => durationMs('ttl', '5.000', { minMs: 20, maxMs: 60_000 })).toThrow("for seconds write '5s'.");
  });

  it('rejects Infinity where a finite duration is required', () => {
    const limits = { minMs: 20, maxMs: 1_000 };
    expect(() => durationMs('ttl', Infinity, limits)).toThrow(
      new LockConfigurationError(
        'ttl is Infinity; use a finite duration, without a fraction of a millisecond.',
      ),
    );
    expect(() => durationMs('ttl', 19, limits)).toThrow(
      new LockConfigurationError(
        "ttl is 19; it must be between 20 ms and 1000 ms. Numbers are milliseconds; for seconds write '19s'.",
      ),
    );
  });

  it('rejects a very long string unparsed and truncates it in the message', () => {
    const text = `${'9'.repeat(50_000)}x`;
    expect(() => parse(text)).toThrow(LockConfigurationError);
    expect(() => parse(text)).toThrow(/^wait is "9{78}…; use a number of milliseconds/);
  });
});

describe('compound and ISO 8601 durations', () => {
  const unlimited = { minMs: 0, maxMs: Infinity };

  it.each<[Duration, number]>([
    ['1h30m', 5_400_000],
    ['1m 1.1s', 61_100],
    ['1s500ms', 1_500],
    ['PT30S', 30_000],
    ['PT1M0.5S', 60_500],
    ['P1DT1H', 90_000_000],
  ])('reads the duration %s', (text, ms) => {
    expect(durationMs('ttl', text, unlimited)).toBe(ms);
  });

  it.each(['', ' ', 'P', 'PT', 'P1M', 'P1DT', '1h30', '30m1h', '1h-30m'])(
    'rejects the duration %j',
    (text) => {
      expect(() => durationMs('ttl', text, unlimited)).toThrow('use a number of milliseconds');
    },
  );
});
