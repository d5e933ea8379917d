import { describe, expect, it } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import { sleep } from '../time/timeouts.js';
import { Batcher, type BatcherOptions } from './batcher.js';

function doubler(options: Partial<BatcherOptions<number, number>> = {}) {
  const batches: (readonly number[])[] = [];
  const batcher = new Batcher<number, number>({
    send: async (batch) => {
      batches.push(batch);
      if (batch.includes(-1)) throw new Error('refused');
      return batch.map((item) => (item === 0 ? Promise.reject(new Error('zero')) : 2 * item));
    },
    ...options,
  });
  const addAll = (items: number[]): Promise<unknown[]> =>
    Promise.all(items.map((item) => batcher.add(item).catch((error: Error) => error.message)));
  return { batcher, batches, addAll };
}

describe('Batcher', () => {
  it('never sends an item that has timed out behind another request', async () => {
    const clock = new ManualClock();
    const sent: number[] = [];
    const { addAll } = doubler({
      timeout: { clock, callTimeoutMs: 1_000 },
      send: async (batch) => {
        sent.push(...batch);
        await sleep(clock, 1_500);
        return batch;
      },
    });
    const early = addAll([1, 2]);
    await clock.advance(900);
    const late = addAll([3]);
    await clock.advance(3_000);
    expect([await early, await late, sent]).toEqual([[1, 'no response within 1000 ms'], [3], [1, 3]]);
  });

  it('combines all items of a tick if deferred', async () => {
    const { batcher, batches, addAll } = doubler({ deferred: true });
    const results = addAll([1, 2, 3]);
    expect([batches, batcher.isIdle]).toEqual([[], false]);
    expect(await results).toEqual([2, 4, 6]);
    expect(batches).toEqual([[1, 2, 3]]);
  });

  it.each([
    [1, [[1], [2, 3, 4]]],
    [2, [[1], [2], [3, 4]]],
  ])('sends %i items immediately and combines the rest', async (concurrency, expected) => {
    const { batches, addAll } = doubler({ concurrency });
    const results = addAll([1, 2, 3, 4]);
    expect(batches).toHaveLength(concurrency);
    expect(await results).toEqual([2, 4, 6, 8]);
    expect(batches).toEqual(expected);
  });

  it('includes the next item of a caller that was just served, and reports idleness once', async () => {
    let idle = 0;
    const { batcher, batches } = doubler({ onIdle: () => idle++ });
    await Promise.all([batcher.add(1).then(() => batcher.add(3)), batcher.add(2)]);
    await new Promise(setImmediate);
    expect(batches).toEqual([[1], [2, 3]]);
    expect([idle, batcher.isIdle]).toEqual([1, true]);
  });

  it('confines a failure to its batch or item', async () => {
    const { addAll } = doubler({ batchSize: () => 2 });
    expect(await addAll([1, -1, 2, 0, 3])).toEqual([2, 'refused', 'refused', 'zero', 6]);
  });

  it('rejects a batch with missing results', async () => {
    await expect(doubler({ send: async () => [] }).batcher.add(1)).rejects.toThrow('returned 0 results');
  });

  it('prepends and rejects unsent items, and sends an oversized item alone', async () => {
    const { batcher, batches, addAll } = doubler({ batchSize: () => 0 });
    const results = addAll([1, 2, 3, 4, 6]);
    batcher.rejectPending((item) => (item % 2 === 1 ? new Error('odd') : undefined));
    await batcher.addFirst(7);
    await batcher.addFirst(8);
    expect(await results).toEqual([2, 4, 'odd', 8, 12]);
    expect(batches).toEqual([[1], [7], [8], [2], [4], [6]]);
  });

  it('drains 50,000 items in order, in batches that the caller delimits', async () => {
    const { batches, addAll } = doubler({
      batchSize: ([first = 0]) => 100 - (first % 100),
    });
    const items = Array.from({ length: 50_000 }, (_, index) => index + 99);
    await addAll(items);
    expect(batches).toHaveLength(501);
    expect(batches.flat().join()).toBe(items.join());
  });
});
