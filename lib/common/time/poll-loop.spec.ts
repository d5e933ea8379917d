import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import { PollLoop, type PollLoopOptions } from './poll-loop.js';

/** Each poll stays in flight until the test ends it. */
function setUp(options: Partial<PollLoopOptions> = {}) {
  const clock = new ManualClock(0);
  const polls: string[] = [];
  let resolvePoll: (delayMs: number) => void = () => undefined;
  const poll = (cause: string): Promise<number> => {
    polls.push(`${cause} at ${clock.now()}`);
    return new Promise((resolve) => {
      resolvePoll = resolve;
    });
  };
  const endPoll = (delayMs: number): Promise<void> => {
    resolvePoll(delayMs);
    return clock.settle();
  };
  return { clock, polls, endPoll, loop: new PollLoop({ clock, poll, ...options }) };
}

describe('PollLoop', () => {
  it('polls again after the returned delay: at once for 0, and never for Infinity', async () => {
    const { clock, polls, endPoll, loop } = setUp();
    void loop.wake();
    await endPoll(100);
    await clock.advance(100);
    await endPoll(0);
    await endPoll(Infinity);
    expect(polls).toEqual(['wake at 0', 'timer at 100', 'wake at 100']);
    expect(clock.pendingTimers).toBe(0);
  });

  it('turns the wake-ups during a poll into one more poll, and resolves them after it', async () => {
    const { polls, endPoll, loop } = setUp();
    let isResolved = false;
    void loop.wake();
    void loop.wake();
    void loop.wake().then(() => (isResolved = true));
    expect(polls).toHaveLength(1);
    await endPoll(100);
    expect([polls.length, isResolved]).toEqual([2, false]);
    await endPoll(100);
    expect([polls.length, isResolved]).toEqual([2, true]);
  });

  it('brings a poll forward but never postpones it, also when asked during a poll', async () => {
    const { clock, polls, endPoll, loop } = setUp();
    for (const delayMs of [100, 30, 60]) loop.wakeWithin(delayMs);
    await clock.advance(30);
    loop.wakeWithin(20);
    await clock.advance(5);
    await endPoll(1_000);
    await clock.advance(1_000);
    expect(polls).toEqual(['timer at 30', 'timer at 50']);
  });

  it('keeps the backoff of a poll that has cancelled its wake-ups', async () => {
    const { clock, polls, endPoll, loop } = setUp();
    void loop.wake();
    void loop.wake();
    loop.cancel();
    await endPoll(250);
    await clock.advance(250);
    expect(polls).toEqual(['wake at 0', 'timer at 250']);
  });

  it('awaits the poll in flight when it closes, and starts no other', async () => {
    const { clock, polls, endPoll, loop } = setUp();
    let isClosed = false;
    void loop.wake();
    void loop.close().then(() => (isClosed = true));
    await clock.settle();
    expect(isClosed).toBe(false);
    await endPoll(0);
    await loop.wake();
    loop.wakeWithin(10);
    expect([isClosed, polls.length, clock.pendingTimers]).toEqual([true, 1, 0]);
  });

  it('polls outside the async context of the caller that woke it', async () => {
    const storage = new AsyncLocalStorage<string>();
    const seen: unknown[] = [];
    const { loop } = setUp({
      inScope: (run) => storage.run('background', run),
      poll: async () => {
        seen.push(storage.getStore());
        return Infinity;
      },
    });
    await storage.run('request', () => loop.wake());
    expect(seen).toEqual(['background']);
  });
});
