import { expect, it } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import { ContentionPacer } from './contention-pacer.js';

it('delays only the winner of a contended document, by a bounded time, until contention ends', async () => {
  const clock = new ManualClock();
  const pacer = new ContentionPacer(clock);
  pacer.onConflict('hot', 5_000);
  expect(pacer.delayMs('hot')).toBe(0);
  pacer.onWritten('hot');
  pacer.onWritten('quiet');
  expect([pacer.delayMs('hot'), pacer.delayMs('quiet')]).toEqual([250, 0]);
  await clock.advance(100);
  expect(pacer.delayMs('hot')).toBe(150);
  for (let write = 0; write < 30; write++) pacer.onWritten('hot');
  expect(pacer.delayMs('hot')).toBe(0);
});
