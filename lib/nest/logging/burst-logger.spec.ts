import { expect, it } from '@jest/globals';
import { ManualClock } from '../../testing/manual-clock.js';
import { BurstLogger } from './burst-logger.js';

it('summarizes a lasting burst once a minute, and writes single lines again after it', async () => {
  const clock = new ManualClock();
  const lines: string[] = [];
  const logger = new BurstLogger(clock, (count, names) => lines.push(`${count} ${names}`));
  const add = (): void => logger.add({ source: 'late' }, () => lines.push('line'));
  for (let second = 0; second < 130; second++) {
    for (let count = 0; count < 5; count++) add();
    await clock.advance(1_000);
  }
  await clock.advance(60_000);
  add();
  logger.flush();
  expect(lines).toEqual([...Array<string>(10).fill('line'), '40 late', '300 late', '300 late', 'line']);
  expect(clock.pendingTimers).toBe(0);
});

it('writes the first line of another source during a lasting burst, and again after that source was quiet', async () => {
  const clock = new ManualClock();
  const seconds: number[] = [];
  const logger = new BurstLogger(clock, () => undefined);
  for (let second = 0; second < 300; second++) {
    for (let count = 0; count < 5; count++) logger.add({ source: 'sync' }, () => undefined);
    if ([30, 31, 250].includes(second)) logger.add({ source: 'billing' }, () => seconds.push(second));
    await clock.advance(1_000);
  }
  expect(seconds).toEqual([30, 250]);
});

it('names every one of thousands of sources, in few lines of bounded length', () => {
  const lines: string[] = [];
  const logger = new BurstLogger(new ManualClock(), (_, names) => lines.push(names));
  const sources = Array.from({ length: 5_000 }, (_, nth) => `tenant:${nth}`);
  for (const source of sources) logger.add({ source }, () => lines.push(source));
  logger.flush();
  expect(lines.join(', ')).toBe(sources.join(', '));
  expect(lines.length).toBeLessThan(130);
  expect(Math.max(...lines.map(({ length }) => length))).toBeLessThan(5_000);
});
