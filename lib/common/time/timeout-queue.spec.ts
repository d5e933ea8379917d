import { expect, it } from '@jest/globals';
import { ManualClock } from '../../testing/manual-clock.js';
import { TimeoutQueue } from './timeout-queue.js';

function setUp() {
  const clock = new ManualClock();
  const timeouts = new TimeoutQueue(clock, 100);
  const expired: string[] = [];
  const send = (name: string) => timeouts.add(() => expired.push(name), clock.now());
  return { clock, timeouts, expired, send };
}

it('gives each request its full timeout, regardless of earlier requests', async () => {
  const { clock, timeouts, expired, send } = setUp();
  timeouts.delete(send('answered'));
  await clock.advance(60);
  send('second');
  await clock.advance(99);
  expect(expired).toEqual([]);
  await clock.advance(3);
  expect(expired).toEqual(['second']);
  send('after a rest');
  await clock.advance(102);
  expect(expired).toEqual(['second', 'after a rest']);
});

it('leaves half of the timeout after a stall, also to a request that joined a running timer', async () => {
  const { clock, timeouts, expired, send } = setUp();
  timeouts.delete(send('answered'));
  await clock.advance(40);
  send('before the stall');
  clock.skip(10_000);
  await clock.advance(49);
  expect(expired).toEqual([]);
  await clock.advance(1);
  expect(expired).toEqual(['before the stall']);
});

it('expires pending requests once on close', async () => {
  const { clock, timeouts, expired, send } = setUp();
  send('open');
  timeouts.close();
  expect(expired).toEqual(['open']);
  await clock.advance(200);
  expect(expired).toEqual(['open']);
});
