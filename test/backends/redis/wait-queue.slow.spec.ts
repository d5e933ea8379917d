import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import {
  busy,
  granted,
  listenTo,
  RedisFixture,
  until,
  untilWoken,
  waitFor,
  type Client,
} from '../../support/backends/redis-fixture.js';

describe('the Redis wait queue', () => {
  let fixture: RedisFixture;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  afterEach(() => fixture.clear());
  afterAll(() => fixture.close());

  it('serves several processes in FIFO order', async () => {
    const clients: Client[] = [];
    for (let i = 0; i < 3; i++) clients.push(await fixture.connect());
    const backends = clients.map(({ backend }) => backend);
    const first = backends[0]!;
    const holder = await granted(first, fixture.claim());
    const served: number[] = [];
    const waiters: Promise<void>[] = [];
    for (let i = 0; i < 12; i++) {
      const backend = backends[i % 3]!;
      const wait = waitFor(backend, fixture.claim({ queue: true })).then(async (grant) => {
        served.push(i);
        await backend.release(grant);
      });
      waiters.push(wait);
      await until(
        async () => (await first.inspect('trial:key'))?.waiting === i + 1,
        `the place of waiter ${i}`,
      );
    }
    await first.release(holder);
    await Promise.all(waiters);
    expect(served).toEqual(Array.from({ length: 12 }, (_, i) => i));
  });

  it('prevents barging, and stores nothing for a non-waiting claim', async () => {
    const { backend } = await fixture.connect();
    const holder = await granted(backend, fixture.claim());
    const head = fixture.claim({ queue: true });
    await busy(backend, head);
    await backend.release(holder);
    const { busy: why } = await busy(backend, fixture.claim());
    expect(why).toEqual({ holder: head.owner, expiresInMs: expect.any(Number), ahead: 0 });
    expect((await backend.inspect('trial:key'))?.waiting).toBe(0);
  });

  it('skips a dead queue head within a second of its last heartbeat', async () => {
    const [{ backend }, { backend: dead }] = [await fixture.connect(), await fixture.connect()];
    const holder = await granted(backend, fixture.claim());
    const claimedMs = performance.now();
    await busy(dead, fixture.claim({ queue: true }));
    await dead.stop();
    const next = waitFor(backend, fixture.claim({ queue: true }));
    await backend.release(holder);
    await next;
    expect(performance.now() - claimedMs).toBeGreaterThan(990);
    // Generous for a slow machine; a lease would last 20 s.
    checkTiming(() => expect(performance.now() - claimedMs).toBeLessThan(10_000));
  });

  it('neither notifies nor retains a waiter that has left', async () => {
    const { backend } = await fixture.connect();
    const holder = await granted(backend, fixture.claim());
    const [leaver, next] = [
      await busy(backend, fixture.claim({ queue: true })),
      await busy(backend, fixture.claim({ queue: true })),
    ];
    const [gone, listener] = [listenTo(leaver), listenTo(next)];
    leaver.leave?.();
    await backend.release(holder);
    // Its entry remains until abandoned, and receives the lock.
    await until(async () => (await backend.inspect('trial:key'))?.waiting === 1, 'the hand-over');
    expect([gone.hints, listener.hints]).toEqual([0, 0]);
  });

  it('requeues an expired waiter at the tail', async () => {
    const { backend } = await fixture.connect();
    await granted(backend, fixture.claim());
    const early = await busy(backend, fixture.claim({ queue: true }));
    const late = await busy(backend, fixture.claim({ queue: true }));
    for (let i = 0; i < 4; i++) {
      await sleep(300);
      await late.retry();
    }
    expect(late.busy.ahead).toBe(0);
    await early.retry();
    expect(early.busy.ahead).toBe(1);
  });

  it('blocks new readers while a writer waits, then admits them together', async () => {
    const { backend } = await fixture.connect();
    const reader = await granted(backend, fixture.claim({ mode: 'shared' }));
    const writer = await busy(backend, fixture.claim({ queue: true }));
    const readers = [];
    for (let i = 0; i < 40; i++)
      readers.push(await busy(backend, fixture.claim({ mode: 'shared', queue: true })));
    await backend.release(reader);
    const written = await writer.retry();
    expect(written).toHaveProperty('fence');
    const listeners = readers.map(listenTo);
    await backend.release(written as never);
    await until(() => listeners.every(({ hints }) => hints === 1), 'a hint for each reader');
    // in any order
    const answers = await Promise.all(readers.reverse().map((place) => place.retry()));
    for (const answer of answers) expect(answer).toHaveProperty('fence');
  });

  it('does not let small requests for permits starve a large one', async () => {
    const { backend } = await fixture.connect();
    const permits = (take: number): object => ({ mode: 'permits', take, of: 4, queue: true });
    const small = [
      await granted(backend, fixture.claim(permits(1))),
      await granted(backend, fixture.claim(permits(1))),
    ];
    const large = await busy(backend, fixture.claim(permits(3)));
    const later = await busy(backend, fixture.claim(permits(1)));
    expect(later.busy).toMatchObject({ ahead: 1 });
    await backend.release(small[0]!);
    expect(await later.retry()).not.toHaveProperty('fence');
    expect(await large.retry()).toHaveProperty('fence');
    expect(await later.retry()).not.toHaveProperty('fence');
    await backend.release(small[1]!);
    expect(await later.retry()).toHaveProperty('fence');
  });

  it('applies the smallest permit limit among the current holders', async () => {
    const { backend } = await fixture.connect();
    const permits = (of: number): object => ({ mode: 'permits', of });
    const modest = await granted(backend, fixture.claim(permits(2)));
    await granted(backend, fixture.claim(permits(5)));
    await busy(backend, fixture.claim(permits(5)));
    expect((await backend.inspect('trial:key'))?.of).toBe(2);
    await backend.release(modest);
    for (let i = 0; i < 4; i++) await granted(backend, fixture.claim(permits(5)));
    await busy(backend, fixture.claim(permits(5)));
    expect((await backend.inspect('trial:key'))?.of).toBe(5);
  });

  it('frees the permits of expired holders', async () => {
    const { backend } = await fixture.connect();
    for (let i = 0; i < 3; i++) await granted(backend, fixture.claim({ mode: 'permits', of: 3, ttlMs: 80 }));
    await sleep(100);
    await granted(backend, fixture.claim({ mode: 'permits', take: 3, of: 3 }));
  });

  it('needs one connection and one subscription, however many keys are waited for', async () => {
    const { backend } = await fixture.connect();
    for (let i = 0; i < 50; i++) {
      await granted(backend, fixture.claim({ key: `trial:${i}` }));
      listenTo(await busy(backend, fixture.claim({ key: `trial:${i}`, queue: true })));
    }
    const connections = String(await fixture.admin.client('LIST'))
      .trim()
      .split('\n');
    // The backend's connection and the test's.
    expect(connections).toHaveLength(1 + 1);
    expect(await fixture.admin.pubsub('CHANNELS', '*')).toHaveLength(1);
  });

  it('hands off in two server calls without direct handoff', async () => {
    const { backend } = await fixture.connect();
    const holder = await granted(backend, fixture.claim());
    const next = waitFor(backend, fixture.claim({ queue: true, firm: true }));
    await until(async () => (await backend.inspect('trial:key'))?.waiting === 1, 'a place');
    await fixture.admin.config('RESETSTAT');
    await backend.release(holder);
    await next;
    expect(await fixture.scriptCalls()).toBe(2);
  });

  it('retains a notification that arrives before its listener', async () => {
    const { backend } = await fixture.connect();
    const holder = await granted(backend, fixture.claim());
    const place = await busy(backend, fixture.claim({ queue: true }));
    await backend.release(holder);
    await sleep(50);
    const listener = listenTo(place);
    expect(await untilWoken(listener)).toBe(1);
  });

  it('keeps notifying other waiters when one gives up', async () => {
    const { backend } = await fixture.connect();
    const holder = await granted(backend, fixture.claim());
    const leaver = fixture.claim({ queue: true });
    const gone = listenTo(await busy(backend, leaver));
    const listener = listenTo(await busy(backend, fixture.claim({ queue: true })));
    await backend.abandon(leaver);
    expect(listener.hints).toBe(0);
    await backend.release(holder);
    expect(await untilWoken(listener)).toBe(1);
    expect(gone.hints).toBe(0);
  });

  it('resubscribes and wakes all waiters after the subscription is killed', async () => {
    const { backend, doubts } = await fixture.connect();
    const holder = await granted(backend, fixture.claim());
    const listeners: { hints: number }[] = [];
    for (let i = 0; i < 3; i++) listeners.push(listenTo(await busy(backend, fixture.claim({ queue: true }))));
    await fixture.admin.call('CLIENT', 'KILL', 'TYPE', 'pubsub');
    await until(() => listeners.every(({ hints }) => hints === 1), 'a hint for everybody');
    expect(doubts).toEqual([undefined]);
    await backend.release(holder);
    await until(() => listeners[0]!.hints === 2, 'a hint over the new subscription');
    expect(await fixture.admin.pubsub('CHANNELS', '*')).toHaveLength(1);
  });

  it('makes holders revalidate evicted leases', async () => {
    const [one, other, bystander] = [
      await fixture.connect(),
      await fixture.connect(),
      await fixture.connect(),
    ];
    const first = await granted(one.backend, fixture.claim({ mode: 'shared' }));
    const second = await granted(other.backend, fixture.claim({ mode: 'shared' }));
    expect(await bystander.backend.evict('trial:key')).toBe(true);
    await until(() => one.doubts.length + other.doubts.length === 2, 'both doubts');
    expect(one.doubts).toEqual([first.claim.owner]);
    expect(other.doubts).toEqual([second.claim.owner]);
    expect(bystander.doubts).toEqual([]);
    expect(await one.backend.renew([first])).toEqual(['gone']);
  });
});
