import { describe, expect, it } from '@jest/globals';
import { ManualClock } from '../../testing/manual-clock.js';
import { finishedWithin, settledWithin, within } from './timeouts.js';

type Limit = (clock: ManualClock, limitMs: number, response: Promise<unknown>) => Promise<boolean>;

const succeedsWithin: Limit = (...given) =>
  within(...given).then(
    () => true,
    () => false,
  );

function begin(limit: Limit) {
  const clock = new ManualClock();
  const request = { clock, respond: (): void => undefined, isInTime: undefined as boolean | undefined };
  const response = new Promise<void>((resolve) => {
    request.respond = resolve;
  });
  void limit(clock, 100, response).then((isInTime) => (request.isInTime = isInTime));
  return request;
}

describe.each([
  ['within', succeedsWithin],
  ['settledWithin', settledWithin],
])('%s', (_, limit) => {
  it('times out at its limit', async () => {
    const request = begin(limit);
    await request.clock.advance(99);
    expect(request.isInTime).toBeUndefined();
    await request.clock.advance(1);
    expect(request.isInTime).toBe(false);
  });

  it('leaves half of its limit to a request that a stall kept from being sent', async () => {
    const request = begin(limit);
    request.clock.skip(10_000);
    await request.clock.advance(49);
    expect(request.isInTime).toBeUndefined();
    await request.clock.advance(1);
    expect(request.isInTime).toBe(false);
  });

  it('reads a response that arrived during a stall just before its limit', async () => {
    const request = begin(limit);
    await request.clock.advance(99);
    // Like a socket, the response is served only once the overdue timer has fired and yielded.
    const { clock } = request;
    const setTimer = clock.setTimer.bind(clock);
    clock.setTimer = (callback, delayMs) => {
      setImmediate(request.respond);
      return setTimer(callback, delayMs);
    };
    clock.skip(10_000);
    await clock.advance(0);
    expect([request.isInTime, clock.pendingTimers]).toEqual([true, 0]);
  });
});

it("counts a stall against a limit on the application's own work", async () => {
  const request = begin(finishedWithin);
  request.clock.skip(100);
  await request.clock.advance(0);
  expect(request.isInTime).toBe(false);
});
