import { expect, it } from '@jest/globals';
import { ManualClock } from '../../testing/manual-clock.js';
import { TimeLimits } from './time-limits.js';

function setUp() {
  const clock = new ManualClock();
  const limits = new TimeLimits(clock, 100);
  const expired: string[] = [];
  const ask = (name: string) => {
    const question = { sentAtMs: clock.now(), expire: () => void expired.push(name) };
    limits.add(question);
    return question;
  };
  return { clock, limits, expired, ask };
}

it('each question has its whole time, whatever became of those before it', async () => {
  const { clock, limits, expired, ask } = setUp();
  limits.delete(ask('answered'));
  await clock.advance(60);
  ask('second');
  await clock.advance(99);
  expect(expired).toEqual([]);
  await clock.advance(3);
  expect(expired).toEqual(['second']);
  ask('after a rest');
  await clock.advance(102);
  expect(expired).toEqual(['second', 'after a rest']);
});

it('a stop ends the questions that are open, once', async () => {
  const { clock, limits, expired, ask } = setUp();
  ask('open');
  limits.close();
  expect(expired).toEqual(['open']);
  await clock.advance(200);
  expect(expired).toEqual(['open']);
});
