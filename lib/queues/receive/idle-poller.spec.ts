import { describe, expect, it, jest } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import { RootContext } from '../../common/async/root-context.js';
import { IdlePoller } from './idle-poller.js';
import type { QueueStore } from '../queue-store.js';
import type { QueueContext } from '../request-sender.js';

function setUp() {
  const clock = new ManualClock(0);
  const findDue = jest.fn(async (_queues: readonly string[]): Promise<readonly string[]> => []);
  const outcome = (call: () => Promise<unknown>) =>
    call().then(
      (value) => ({ ok: true, value }),
      () => ({ ok: false }),
    );
  const context = {
    clock,
    calls: { outcome },
    closed: new AbortController().signal,
    root: new RootContext(),
  };
  const poller = new IdlePoller(context as unknown as QueueContext, { findDue } as unknown as QueueStore);
  const watch = (queue: string, maxIntervalMs = 2_000) => {
    const consumer = { isWaiting: true, poll: jest.fn() };
    poller.watch(queue, consumer, maxIntervalMs);
    return consumer;
  };
  const checksIn = async (ms: number): Promise<number> => {
    findDue.mockClear();
    await clock.advance(ms);
    return findDue.mock.calls.length;
  };
  return { clock, findDue, watch, checksIn };
}

describe('IdlePoller', () => {
  it('checks all queues together, and slows down to the longest interval', async () => {
    const { findDue, watch, checksIn } = setUp();
    for (const queue of ['a', 'b']) watch(queue);
    expect(await checksIn(2_000)).toBe(8);
    expect(findDue).toHaveBeenLastCalledWith(['a', 'b']);
    await checksIn(20_000);
    expect(await checksIn(60_000)).toBe(30);
    watch('c', 250);
    await checksIn(60_000);
    expect(await checksIn(1_000)).toBe(4);
  });

  it('wakes the consumer of a due queue once, and every consumer after a failure', async () => {
    const { findDue, watch, checksIn } = setUp();
    const [a, b] = [watch('a'), watch('b')];
    findDue.mockResolvedValue(['a']);
    await checksIn(1_000);
    expect([a.poll.mock.calls.length, b.poll.mock.calls.length]).toEqual([1, 0]);
    findDue.mockRejectedValue(new Error('down'));
    expect(await checksIn(1_000)).toBe(1);
    expect(b.poll).toHaveBeenCalledTimes(1);
  });

  it('stops when no consumer waits', async () => {
    const { clock, watch, checksIn } = setUp();
    watch('a').isWaiting = false;
    expect([await checksIn(1_000), clock.pendingTimers]).toEqual([0, 0]);
  });
});
