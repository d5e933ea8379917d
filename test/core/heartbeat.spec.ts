import { describe, expect, it } from '@jest/globals';
import type { Claim, LockBackend } from '../../lib/spi/lock-backend.js';
import { FAULTS } from '../../lib/testing/faulty-backend.js';
import { withoutNotifications } from '../support/network/without-notifications.js';
import { changed, count, got, Rig, setUp, type Replica } from '../support/apps/rig.js';

const KEYS = 50;
const POLL_MS = 300;

describe('heartbeats', () => {
  it('take one call per poll for all waiters and keys of a process', async () => {
    const rig = new Rig();
    const [holder, waiter] = [rig.replica(), rig.replica()];
    const leases = [];
    for (let n = 0; n < KEYS; n++) leases.push(await got(holder.locks.tryAcquire(`k${n}`)));
    const waiting = leases.map((_, n) => rig.watch(waiter.locks.acquire(`k${n}`, { wait: '1m' })));
    await rig.clock.advance(30_000);
    expect(waiting.some(({ settled }) => settled)).toBe(false);
    expect(count(waiter.backend, 'stay')).toBeLessThanOrEqual(30_000 / POLL_MS);
    expect(count(waiter.backend, 'stay')).toBeGreaterThan(30_000 / POLL_MS / 2);
    // Each waiter refreshes its holder information every ten polls.
    expect(count(waiter.backend, 'retry')).toBeLessThanOrEqual((KEYS * 30_000) / POLL_MS / 10);
    for (let n = 0; n < KEYS; n++) expect((await holder.locks.inspect(`k${n}`))?.waiting).toBe(1);
    for (const lease of leases) await lease.release();
    await rig.clock.settle();
    for (const one of waiting) await one.value?.release();
    expect(waiting.every(({ settled }) => settled)).toBe(true);
  });

  it('slow down with many waiters if the backend allows it', async () => {
    const MANY = 3_000;
    const rig = new Rig();
    const seldom = (inner: LockBackend): LockBackend =>
      changed(inner, { traits: { ...inner.traits, longestPollMs: 3 * POLL_MS } });
    const [holder, waiter] = [rig.replica(), rig.replica({ between: seldom })];
    const leases = await Promise.all(Array.from({ length: MANY }, (_, n) => holder.locks.acquire(`k${n}`)));
    const waiting = leases.map((_, n) => rig.watch(waiter.locks.acquire(`k${n}`, { wait: '1m' })));
    await rig.clock.advance(2_000);
    waiter.backend.reset();
    await rig.clock.advance(6 * POLL_MS);
    const shown = waiter.backend.calls.reduce(
      (sum, { method, size }) => sum + (method === 'stay' ? size : 0),
      0,
    );
    expect(shown).toBeLessThan(3 * MANY);
    expect(await holder.locks.inspect(`k${MANY - 1}`)).toMatchObject({ waiting: 1 });
    for (const lease of leases) void lease.release();
    await rig.clock.advance(1_000);
    for (const { value } of waiting) void value?.release();
    await rig.clock.settle();
    expect(waiting.every(({ value }) => value !== undefined)).toBe(true);
  });

  it('preserve the queue order during a long wait', async () => {
    const rig = new Rig();
    const replicas = Array.from({ length: 5 }, () => rig.replica());
    const lease = await got(rig.replica().locks.tryAcquire('k'));
    const served: number[] = [];
    const turns = [];
    for (const [n, { locks }] of replicas.entries()) {
      turns.push(locks.using('k', { wait: '1m' }, async () => void served.push(n)));
      await rig.clock.advance(70);
    }
    await rig.clock.advance(20_000);
    await lease.release();
    await rig.within(1_000, Promise.all(turns));
    expect(served).toEqual([0, 1, 2, 3, 4]);
  });

  it('continue on one server while another is unresponsive', async () => {
    const rig = new Rig();
    const [holder, waiter] = [
      rig.replica(),
      rig.replica({
        between: (inner) =>
          changed(inner, {
            serverOf: (key: string) => key.endsWith('silent'),
            heartbeatWaiters: (claims: readonly Claim[]) =>
              claims.some(({ key }) => key.endsWith('silent'))
                ? new Promise<never>(() => {})
                : (inner.heartbeatWaiters?.(claims) ?? Promise.resolve([])),
          }),
        callTimeout: '5s',
      }),
    ];
    const keys = ['k', 'silent'];
    const leases = await Promise.all(keys.map((key) => holder.locks.acquire(key)));
    const waiting = keys.map((key) => rig.watch(waiter.locks.acquire(key, { wait: '1m' })));
    await rig.clock.advance(4_000);
    expect((await holder.locks.inspect('k'))?.waiting).toBe(1);
    expect((await holder.locks.inspect('silent'))?.waiting).toBe(0);
    for (const lease of leases) await lease.release();
    await rig.clock.advance(10_000);
    for (const { value } of waiting) await value?.release();
  });

  it.each(FAULTS)('fall back to individual retries on failure (%s)', async (fault) => {
    const rig = new Rig();
    const lease = await got(rig.replica().locks.tryAcquire('k'));
    const waiter = rig.replica({
      between: withoutNotifications,
      plan: ({ method }) => (method === 'stay' ? fault : undefined),
      callTimeout: 200,
    });
    const waiting = rig.watch(waiter.locks.acquire('k', { wait: '1m' }));
    await rig.clock.advance(5_000);
    await lease.release();
    const freedMs = rig.clock.now();
    await rig.clock.advance(2_000);
    expect(waiting.atMs - freedMs).toBeLessThanOrEqual(2 * POLL_MS + 200);
    await waiting.value?.release();
  });

  it.each([
    ['nothing', undefined],
    ['too little', []],
    ['malformed', 'yes'],
  ])('fall back to individual retries if the response is %s', async (_, answer) => {
    const rig = new Rig();
    const lease = await got(rig.replica().locks.tryAcquire('k'));
    const waiter = rig.replica({
      between: (inner) =>
        changed(withoutNotifications(inner), { heartbeatWaiters: async () => answer as never }),
    });
    const waiting = rig.watch(waiter.locks.acquire('k', { wait: '1m' }));
    await rig.clock.advance(5_000);
    await lease.release();
    const freedMs = rig.clock.now();
    await rig.clock.advance(2_000);
    expect(waiting.atMs - freedMs).toBeLessThanOrEqual(POLL_MS);
    await waiting.value?.release();
  });

  it('pause during an outage, in which each waiter retries once per second', async () => {
    const rig = new Rig();
    const lease = await got(rig.replica().locks.tryAcquire('k'));
    let isOut = false;
    const waiter = rig.replica({ plan: () => (isOut ? 'before' : undefined) });
    const waiting = rig.watch(waiter.locks.acquire('k', { wait: '1m' }));
    await rig.clock.advance(1_000);
    isOut = true;
    const calls = waiter.backend.calls.length;
    await rig.clock.advance(20_000);
    // The backoff starts shorter and doubles up to a second.
    expect(waiter.backend.calls.length - calls).toBeLessThanOrEqual(20 + 6);
    expect(waiter.backend.calls.length - calls).toBeGreaterThanOrEqual(20);
    isOut = false;
    await lease.release();
    await rig.clock.advance(1_000);
    await waiting.value?.release();
    expect(waiting.settled).toBe(true);
  });

  it('do not keep dead waiters queued: the next acquires within a second', async () => {
    const rig = new Rig();
    const lease = await got(rig.replica().locks.tryAcquire('k'));
    const dead = rig.replica({ plan: ({ method, n }) => (n > 2 && method !== 'stop' ? 'hang' : undefined) });
    const dying = rig.watch(dead.locks.acquire('k', { wait: '1m' }));
    await rig.clock.advance(10);
    const next = rig.watch(rig.replica().locks.acquire('k', { wait: '1m' }));
    await rig.clock.advance(100);
    const freedMs = rig.clock.now();
    await lease.release();
    await rig.clock.advance(5_000);
    expect(next.atMs - freedMs).toBeLessThanOrEqual(1_000);
    await next.value?.release();
    expect(dying.settled).toBe(false);
  });

  it('stop when no waiter is left', async () => {
    const rig = setUp();
    const lease = await got(rig.replica().locks.tryAcquire('k'));
    const waiting = rig.locks.acquire('k', { wait: '1s' });
    await rig.failure(1_100, waiting);
    const calls = count(rig.backend, 'stay');
    await rig.clock.advance(10_000);
    expect(count(rig.backend, 'stay')).toBe(calls);
    await lease.release();
  });

  it('are sent individually if the backend cannot batch them', async () => {
    const rig = new Rig();
    const lease = await got(rig.replica().locks.tryAcquire('k'));
    const without = (inner: LockBackend): LockBackend =>
      Object.assign(Object.create(inner) as LockBackend, { heartbeatWaiters: undefined });
    const waiter: Replica = rig.replica({ between: without });
    const waiting = rig.watch(waiter.locks.acquire('k', { wait: '1m' }));
    await rig.clock.advance(3_000);
    expect(count(waiter.backend, 'retry')).toBeGreaterThanOrEqual(3_000 / POLL_MS - 1);
    expect(count(waiter.backend, 'stay')).toBe(0);
    await lease.release();
    await rig.clock.settle();
    await waiting.value?.release();
    expect(waiting.settled).toBe(true);
  });
});
