import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Sweeper } from '../../../lib/backends/shared/sql/sweeper.js';
import type { SqlSession } from '../../../lib/backends/shared/sql/sql-session.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import { Random } from '../../models/simulator/random.js';

const LIVES = 6_000;

const refuse = (): Promise<never> => Promise.reject(new Error('permission denied'));

describe('sweeping unused keys without a stored cursor', () => {
  let used: Set<string>;
  let idle: Set<string>;
  let sweeps: number;

  /** Models the sweep routine. */
  const execute = async ({ after, limit }: { after: string; limit: number }): Promise<string[]> => {
    sweeps++;
    const page = [...used, ...idle]
      .sort()
      .filter((key) => key > after)
      .slice(0, limit);
    for (const key of page) idle.delete(key);
    return [page.length === limit ? page.at(-1)! : ''];
  };
  const live = async (keys: readonly string[]): Promise<void> => {
    const sweeper = new Sweeper({ execute, clock: new ManualClock() } as unknown as SqlSession, {
      read: refuse,
      write: refuse,
    });
    for (const key of keys) {
      idle.add(key);
      sweeper.granted(key);
      await sweeper.finish();
    }
  };

  beforeEach(() => {
    used = new Set();
    idle = new Set();
    sweeps = 0;
    const random = new Random(1);
    jest.spyOn(Math, 'random').mockImplementation(() => random.next());
  });

  afterEach(() => void jest.restoreAllMocks());

  it('runs as often for many short-lived processes as for one long-lived', async () => {
    for (let n = 0; n < LIVES; n++) await live([`shop:tick:${n}`]);
    // 24 on average, some of them with two pages
    expect(sweeps).toBeGreaterThan(5);
    expect(sweeps).toBeLessThan(60);
    sweeps = 0;
    await live(Array.from({ length: LIVES }, (_, n) => `shop:tick:${n}`));
    expect(sweeps).toBeGreaterThanOrEqual(LIVES / 250 - 1);
  });

  it('reaches the keys of short-lived processes behind several pages of active keys', async () => {
    for (let n = 0; n < 2_000; n++) used.add(`shop:order:${n}`);
    for (let n = 0; n < LIVES; n++) await live([`shop:tick:${String(n).padStart(9, '0')}`]);
    expect(idle.size).toBeLessThan(LIVES / 2);
  });
});
