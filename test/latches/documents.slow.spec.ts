/** Limits, costs and expiry of latches on versioned documents. The code is the same for all three servers. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import type { LockSettings } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { ManualClock } from 'nestjs-interlock/testing';
import { latchRuntimeOf } from '../../lib/latches/latch-runtime.js';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { until } from '../support/until.js';
import { ObservedReplica } from './support/observed-replica.js';

const HOUR_MS = 3_600_000;
const TOO_LARGE = { cause: { code: 'DOCUMENT_TOO_LARGE', certainty: 'denied' } };

let server: EtcdServer;
let tests = 0;
beforeAll(async () => {
  Logger.overrideLogger(false);
  server = await EtcdServer.start();
});
beforeEach(() => void tests++);
afterAll(() => server.stop());

function replica(settings?: LockSettings): ObservedReplica {
  return new ObservedReplica(etcd(server.url, { folder: `/test-${tests}` }), settings);
}

function times<T>(length: number, request: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length }, (_, index) => request(index)));
}

describe('a waiter that never polls', () => {
  it('is woken by the last count only, even if that process stops at once', async () => {
    await using worker = replica();
    await using waiter = replica({ clock: new ManualClock() });
    await worker.latches.open('import', { count: 30 });
    const wait = waiter.latches.wait('import');
    await until(() => waiter.reads > 0, 'the first poll');
    for (let count = 0; count < 30; count++) await worker.latches.countDown('import');
    await worker.locks.stop();
    await wait;
    expect(waiter.reads).toBeLessThan(5);
  });

  it('is woken by the last party in each round', async () => {
    await using last = replica();
    await using waiter = replica({ clock: new ManualClock() });
    for (const round of [1, 2, 3]) {
      const wait = waiter.barriers.wait('phase', { parties: 2 });
      await until(() => waiter.writes.length === round, 'the first arrival');
      await last.barriers.wait('phase', { parties: 2 });
      expect(await wait).toEqual({ round });
    }
  });
});

describe('document size:', () => {
  it('counts and parties above the limits are refused', async () => {
    await using one = replica();
    await expect(one.latches.open('import', { count: 1_001 })).rejects.toThrow('from 0 to 1000.');
    await expect(one.barriers.wait('phase', { parties: 101 })).rejects.toThrow('from 1 to 100.');
  });

  it('the largest latch stays below 55 kB with long IDs', async () => {
    await using one = replica();
    // With a short TTL, request IDs are stored as well.
    await one.latches.open('import', { count: 1_000, ttl: '59s' });
    await times(1_000, (index) => one.latches.countDown('import', { id: String(index).padEnd(200, 'x') }));
    expect(await one.latches.inspect('import')).toEqual({ count: 1_000, left: 0 });
    expect(Math.max(...one.writes)).toBeLessThan(55_000);
  });

  it('a latch is opened only if all its counts will fit beside those of its predecessor', async () => {
    await using one = replica();
    one.maxBytes = 8_000;
    const runtime = latchRuntimeOf(one.locks);
    // Bypasses the retries of `open`.
    const open = () =>
      runtime.request('open', (store) =>
        store.openLatch(runtime.keyOf('latch', 'import'), 'id', 100, 30_000),
      );
    await open();
    expect(await times(100, (index) => one.latches.countDown('import', { id: String(index) }))).toContain(0);
    one.skippedMs = 30_000;
    await expect(open()).rejects.toMatchObject(TOO_LARGE);
    one.skippedMs = 61_000;
    expect(await open()).toMatchObject({ isNew: true });
  });

  it('an oversized update fails alone', async () => {
    await using one = replica();
    one.maxBytes = 1_000;
    const results = await times(5, (index) =>
      one.counters
        .add('sold', 1, index === 2 ? { fence: 10n ** 1_000n } : {})
        .catch((error: unknown) => error),
    );
    expect(results).toMatchObject([1n, 2n, TOO_LARGE, 3n, 4n]);
  });

  it('a busy barrier and a busy counter do not grow', async () => {
    await using one = replica();
    await using two = replica();
    const work = async ({ barriers, counters }: ObservedReplica): Promise<void> => {
      for (let round = 1; round <= 20; round++) {
        expect(await barriers.wait('phase', { parties: 2 })).toEqual({ round });
        await times(10, () => counters.add('sold'));
      }
    };
    await Promise.all([work(one), work(two)]);
    expect(Math.max(...one.writes, ...two.writes)).toBeLessThan(500);
  });
});

describe('the sweep', () => {
  async function countStored(prefix: string): Promise<number> {
    await using reader = replica();
    await reader.locks.start();
    let count = 0;
    for await (const page of reader.link().collection('latches-1').list(`latch:interlock:${prefix}`))
      count += page.length;
    return count;
  }

  async function openAndStop(prefix: string, count: number, ttl: number, skippedMs = 0): Promise<void> {
    await using one = replica();
    one.skippedMs = skippedMs;
    await times(count, (index) => one.latches.open(`${prefix}-${index}`, { count: 1, ttl }));
  }

  it('of short-lived processes gets past live documents and deletes only expired ones', async () => {
    await openAndStop('a-live', 40, 2 * HOUR_MS);
    await openAndStop('z-live', 40, 2 * HOUR_MS);
    await openAndStop('expired', 40, 1_000);
    for (let run = 0; run < 6; run++) await openAndStop(`new-${run}`, 1, HOUR_MS, HOUR_MS);
    expect(await countStored('expired')).toBeLessThan(25);
    expect([await countStored('a-live'), await countStored('z-live')]).toEqual([40, 40]);
  });

  it('keeps up with a process that creates latches continuously', async () => {
    await using one = replica();
    for (let index = 0; index < 140; index++) {
      one.skippedMs += HOUR_MS;
      await one.latches.open(`import-${index}`, { count: 1, ttl: '1s' });
    }
    await until(async () => (await countStored('')) < 30, 'the expired latches are deleted');
  });

  it('spares a latch that was reopened after it was read', async () => {
    await openAndStop('import', 1, 1_000);
    await using sweeper = replica();
    sweeper.skippedMs = HOUR_MS;
    let isReopened = false;
    sweeper.beforeDelete = () => openAndStop('import', 1, HOUR_MS, HOUR_MS).then(() => (isReopened = true));
    await sweeper.latches.open('other', { count: 1 });
    await until(() => isReopened, 'the sweep reaches the latch');
    await sweeper.locks.stop();
    expect(await countStored('import')).toBe(1);
  });
});
