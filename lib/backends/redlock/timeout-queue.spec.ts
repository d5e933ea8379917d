import { expect, it } from '@jest/globals';
import { ManualClock } from '../../testing/manual-clock.js';
import { TimeoutQueue } from './timeout-queue.js';

function setUp() {
  const clock = new ManualClock();
  const timeouts = new TimeoutQueue(clock, 100);
  const expired: string[] = [];
  const send = (name: string) => {
    const request = { sentAtMs: clock.now(), expire: () => void expired.push(name) };
    timeouts.add(request);
    return request;
  };
  return { clock, limits: timeouts, expired, ask: send };
}

it('gives each request its full timeout, regardless of earlier requests', async () => {
  const { clock, limits: timeouts, expired, ask: send } = setUp();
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

it('expires pending requests once on close', async () => {
  const { clock, limits: timeouts, expired, ask: send } = setUp();
  send('open');
  timeouts.close();
  expect(expired).toEqual(['open']);
  await clock.advance(200);
  expect(expired).toEqual(['open']);
});
