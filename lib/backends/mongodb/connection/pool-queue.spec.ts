import { describe, expect, it } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import type { DriverClient } from './driver.js';
import { PoolQueue } from './pool-queue.js';

function clientWith(maxPoolSize: number): DriverClient {
  return { options: { maxPoolSize } } as unknown as DriverClient;
}

describe('PoolQueue', () => {
  it.each([
    [3, 2],
    [1, 1],
    [0, 10],
  ])('with a maxPoolSize of %i admits %i of ten requests, across its users', (size, admitted) => {
    const client = clientWith(size);
    const entered = Array.from({ length: 10 }, () => PoolQueue.of(client).tryEnter());
    expect(entered.filter(Boolean)).toHaveLength(admitted);
  });

  it('passes a connection to the oldest waiter that has not timed out', async () => {
    const clock = new ManualClock();
    const pool = PoolQueue.of(clientWith(1));
    pool.tryEnter();
    const waits = [1_000, 5_000, 5_000].map((limitMs) => pool.wait(clock, limitMs));
    await clock.advance(2_000);
    pool.leave();
    expect(pool.tryEnter()).toBe(false);
    await clock.advance(4_000);
    expect(await Promise.all(waits)).toEqual([false, true, false]);
    pool.leave();
    expect([pool.tryEnter(), pool.tryEnter()]).toEqual([true, false]);
  });
});
