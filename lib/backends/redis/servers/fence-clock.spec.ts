import { describe, expect, it } from '@jest/globals';
import { FenceClock } from './fence-clock.js';

describe('FenceClock', () => {
  const connection = {};
  const time = new FenceClock();

  it('requires the server clock for the first token', () => {
    expect(time.isFresh('fence', connection, 1_000)).toBe(false);
  });

  it('allows increments for 10 ms', () => {
    time.record('fence', connection, 1_000);
    expect(time.isFresh('fence', connection, 1_009)).toBe(true);
    expect(time.isFresh('fence', connection, 1_010)).toBe(false);
  });

  it('does not apply to another connection, whose server may have stale tokens', () => {
    time.record('fence', connection, 1_000);
    expect(time.isFresh('fence', {}, 1_001)).toBe(false);
    expect(time.isFresh('fence', undefined, 1_001)).toBe(false);
  });

  it('does not apply to another prefix', () => {
    time.record('fence', connection, 1_000);
    expect(time.isFresh('other', connection, 1_001)).toBe(false);
  });
});
