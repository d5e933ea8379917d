/** Checks on a real server that instances see each other's holders, and that an eviction hits only the chosen one. */
import { expect, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import type { Locks } from '../../lib/core/locks.js';
import type { LockOptions } from '../../lib/core/input/options.js';
import { until } from '../support/until.js';

const LONG = { ttl: '20s', wait: '30s' } as const;

/** Stages a deadlock between two services, which a third finds and breaks. */
export async function findAndBreakDeadlock(a: Locks, b: Locks, operator: Locks): Promise<void> {
  const warn = jest.spyOn(Logger.prototype, 'warn');
  const [first, second] = ['city:Zürich', 'account:2'];
  let inside = 0;
  async function transfer(locks: Locks, from: string, to: string): Promise<boolean> {
    await using lease = await locks.acquire(from, LONG);
    inside++;
    await until(() => inside === 2, 'both hold a key');
    await using _other = await locks.acquire(to, LONG);
    return lease.release();
  }
  try {
    const transfers = Promise.all([transfer(a, first, second), transfer(b, second, first)]);
    transfers.catch(() => undefined);
    await until(
      async () => (await operator.inspect(first))?.deadlock !== undefined,
      'the deadlock is visible',
    );
    const lock = await operator.inspect(first);
    expect(lock).toMatchObject({
      waitingCallers: 1,
      holders: [
        { details: { site: expect.stringContaining('holders-suite.ts:'), renews: true, waitsFor: [second] } },
      ],
      deadlock: { cycle: [{ name: first }, { name: second }] },
    });
    expect(lock?.holders[0]?.details?.heldMs).toBeGreaterThanOrEqual(500);

    expect(await operator.forceRelease(first, { fence: lock?.holders[0]?.fence ?? 0n, by: 'ada' })).toBe(
      true,
    );
    expect(await transfers).toEqual([false, true]);
    const isTold = (): boolean =>
      warn.mock.calls.some(([line]) => String(line).includes('an operator (ada) released it'));
    await until(isTold, 'the evicted holder logs the operator');
  } finally {
    warn.mockRestore();
  }
}

export async function evictByFence(holder: Locks, operator: Locks, sharedModes: boolean): Promise<void> {
  const slow = await holder.acquire('k', LONG);
  await slow.release();
  const healthy = await holder.acquire('k', { ...LONG, minHold: '15s' });
  expect(await operator.forceRelease('k', { fence: slow.fence })).toBe(false);
  expect(await healthy.release()).toBe(true);
  const [lingering] = (await operator.inspect('k'))?.holders ?? [];
  expect(await operator.forceRelease('k', { fence: lingering?.fence ?? 0n })).toBe(true);
  expect(await operator.inspect('k')).toBeNull();

  const modes: readonly LockOptions[] = sharedModes ? [{ mode: 'shared' }, { permits: 2 }] : [];
  for (const mode of modes) {
    const options = { ...LONG, ...mode };
    const [evicted, spared] = [await holder.acquire('k', options), await holder.acquire('k', options)];
    const next = operator.acquire('k', options);
    expect(await operator.forceRelease('k', { fence: evicted.fence })).toBe(true);
    expect(await operator.forceRelease('k', { fence: evicted.fence })).toBe(false);
    expect([await (await next).release(), await evicted.release(), await spared.release()]).toEqual([
      true,
      false,
      true,
    ]);
  }
}
