import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { redis } from '../../../lib/backends/redis/index.js';
import { Locks } from '../../../lib/core/locks.js';
import type { Lease } from '../../../lib/core/lease/lease.interface.js';
import { RedisFixture, until } from '../../support/backends/redis-fixture.js';

const SECOND_MS = 1_000;

describe('the Redis backend at scale', () => {
  let fixture: RedisFixture;
  const services: Locks[] = [];
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  afterEach(async () => {
    await Promise.all(services.splice(0).map((locks) => locks.stop()));
    await fixture.clear();
  });
  afterAll(() => fixture.close());

  async function service(): Promise<Locks> {
    const locks = new Locks(redis(fixture.server.url), {
      prefix: 'interlock',
      callTimeout: '20s',
      ttl: '60s',
    });
    services.push(locks);
    await locks.start();
    return locks;
  }

  async function hold(locks: Locks, keys: readonly string[], ttl = 60_000): Promise<Lease[]> {
    const leases: Lease[] = [];
    for (let at = 0; at < keys.length; at += 500)
      leases.push(
        ...(await Promise.all(keys.slice(at, at + 500).map((key) => locks.acquire(key, { wait: 0, ttl })))),
      );
    return leases;
  }

  const named = (count: number): string[] => Array.from({ length: count }, (_, n) => `k${n}`);

  async function connections(): Promise<number> {
    const list = String(await fixture.admin.client('LIST')).trim();
    return list.split('\n').length;
  }

  it('waits on 5,000 keys with two connections and batched heartbeats', async () => {
    const keys = named(5_000);
    const [holder, waiter] = [await service(), await service()];
    const leases = await hold(holder, keys);
    const before = await connections();
    const waiting = Promise.all(keys.map((key) => waiter.using(key, { wait: '5m' }, async () => undefined)));
    const waits = async (key: string): Promise<boolean> => (await holder.inspect(key))?.waiting === 1;
    await until(() => waits('k4999'), 'the last place');
    await sleep(SECOND_MS);
    await fixture.admin.config('RESETSTAT');
    const startMs = performance.now();
    await sleep(5 * SECOND_MS);
    const seconds = (performance.now() - startMs) / SECOND_MS;
    // Per 300 ms: 20 heartbeat batches, and 500 retries (a tenth of the waiters).
    expect((await fixture.scriptCalls()) / seconds).toBeLessThan(1.25 * (520 / 0.3));
    expect(await connections()).toBe(before);
    expect(await fixture.admin.pubsub('CHANNELS', '*')).toHaveLength(2);
    for (const key of [keys[0]!, keys[2_500]!, keys[4_999]!])
      await until(() => waits(key), `a place for ${key}`);
    await Promise.all(leases.map((lease) => lease.release()));
    await waiting;
  });

  it('serves 10,000 local callers in order with one queue entry', async () => {
    const [holder, crowd] = [await service(), await service()];
    const lease = await holder.acquire('k', { wait: 0 });
    const served: number[] = [];
    const callers = Array.from({ length: 10_000 }, (_, n) =>
      crowd.using('k', { wait: '5m' }, async () => void served.push(n)),
    );
    await until(async () => (await holder.inspect('k'))?.waiting === 1, 'a place');
    expect(crowd.gauges.waiting).toBe(10_000);
    await fixture.admin.config('RESETSTAT');
    await lease.release();
    await Promise.all(callers);
    expect(served).toEqual(callers.map((_, n) => n));
    expect(await fixture.scriptCalls()).toBeLessThan(2.2 * 10_000);
  });

  it('renews 10,000 leases for three TTLs, in batches and with 2 KB each', async () => {
    const locks = await service();
    const keys = named(10_000);
    await hold(locks, ['warm-up']);
    const heapBefore = usedHeap();
    const leases = await hold(locks, keys, 10_000);
    const heapPerLease = (usedHeap() - heapBefore) / keys.length;
    await fixture.admin.config('RESETSTAT');
    await sleep(30 * SECOND_MS);
    const lost = leases.filter((lease) => !lease.held);
    expect(lost).toHaveLength(0);
    // nine renewals, of 40 calls each when all are due together
    expect(await fixture.scriptCalls()).toBeLessThan(10 * 100);
    expect(heapPerLease).toBeLessThan(3 * 1_024);
    await Promise.all(leases.map((lease) => lease.release()));
  });
});

function usedHeap(): number {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  collect();
  return process.memoryUsage().heapUsed;
}
