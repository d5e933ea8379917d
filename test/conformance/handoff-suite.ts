import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Claim, Grant, LockBackend, PendingClaim } from '../../lib/spi/lock-backend.js';
import type { Duration } from '../../lib/common/input/duration.js';
import { Locks } from '../../lib/core/locks.js';
import { checkTiming, retryOnOverload, timingFailure } from '../../lib/testing/contract/overload-detector.js';
import type { BackendFixture } from '../support/backends/backend-fixture.js';
import { busy, granted, listenTo, until, untilWoken, waitFor } from '../support/backends/redis-fixture.js';

/** How long a queue entry survives its last heartbeat. */
const SILENCE_MS = 1_000;

/** The server and the client round time differently. */
const ROUNDING_MS = 5;
/** Allows for a slow machine, but is below a claim's default TTL. */
const SLACK_MS = 10_000;

/** No timer fires meanwhile, and no socket is read. */
function blockEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** A server and the backends under test. */
export interface HandoffFixture {
  readonly fixture: BackendFixture;
  make(options?: { readonly lockDelay?: Duration }): LockBackend;
  close(): Promise<void>;
}

/** Tests direct handoff, in which a wake-up notification carries the grant. */
export function handoffSuite(open: () => Promise<HandoffFixture>): void {
  describe('a release with a waiter of another process at the head of the queue', () => {
    let stage: HandoffFixture;
    let here: LockBackend;
    let there: LockBackend;
    let key: string;
    let nth = 0;
    beforeAll(async () => {
      stage = await open();
    });
    beforeEach(() => {
      key = `fixture:${++nth}`;
    });
    /** Timing failures are retried under overload, because a queue entry expires after a second without heartbeats. */
    const scenario = (title: string, body: () => Promise<void>): void =>
      it(title, () =>
        retryOnOverload(async () => {
          await stage.fixture.stopAll();
          key = `fixture:${++nth}`;
          await body();
        }),
      );
    afterEach(() => stage.fixture.stopAll());
    afterAll(() => stage.close());

    async function begin(
      overrides: Partial<Claim> = {},
      options = {},
    ): Promise<[Grant, PendingClaim, Claim]> {
      here = (await stage.fixture.start(stage.make(options))).backend;
      there = (await stage.fixture.start(stage.make(options))).backend;
      const claim = stage.fixture.claim({ key, queue: true, ...overrides });
      return [await granted(here, stage.fixture.claim({ key })), await busy(there, claim), claim];
    }

    /** Releases the lock, waits for the notification, and returns the grant that it carried, if any. */
    async function release(holder: Grant, place: PendingClaim): Promise<Grant | undefined> {
      const ear = listenTo(place);
      await here.release(holder);
      await untilWoken(ear);
      return place.takeOver?.();
    }

    const holders = async (): Promise<readonly object[]> => (await here.inspect(key))?.holders ?? [];
    /** A waiter whose queue entry expired in a stall is handed nothing. */
    const expectHandedTo = async ({ owner }: Claim): Promise<void> => {
      const found = await holders();
      expect(found.length).toBeLessThanOrEqual(1);
      checkTiming(() => expect(found).toMatchObject([{ owner }]));
    };
    const remainingMs = async (): Promise<number> => (await here.inspect(key))?.holders[0]?.expiresInMs ?? 0;

    scenario('delivers the grant with the notification, so the waiter sends no request', async () => {
      const [holder, place, claim] = await begin();
      const grant = await release(holder, place);
      checkTiming(() => expect(grant).toBeDefined());
      expect(grant).toMatchObject({ claim, cameAtMs: expect.any(Number) });
      expect(grant && grant.fence > holder.fence).toBe(true);
      expect(await here.inspect(key)).toMatchObject({
        holders: [{ owner: claim.owner, fence: grant?.fence }],
        waiting: 0,
      });
    });

    scenario(
      'starts the lease at the last heartbeat for the waiter, and at the release for the server',
      async () => {
        const { clock } = stage.fixture;
        const [holder, place, claim] = await begin();
        listenTo(place);
        await sleep(400);
        const beforeMs = clock.now();
        const mustRetry = await there.heartbeatWaiters?.([claim]);
        checkTiming(() => expect(mustRetry).toEqual([false]));
        const stoodAtMs = clock.now();
        await sleep(300);
        const releasedAtMs = clock.now();
        const grant = await release(holder, place);
        if (!grant) throw timingFailure(new Error('the notification carried no grant'));
        expect(grant.sentAtMs).toBeGreaterThanOrEqual(beforeMs);
        expect(grant.sentAtMs).toBeLessThanOrEqual(stoodAtMs);
        const leftMs = await remainingMs();
        expect(leftMs + clock.now() - releasedAtMs).toBeGreaterThan(claim.ttlMs - ROUNDING_MS);
      },
    );

    scenario(
      'makes the waiter confirm the grant if half its TTL has passed since that heartbeat',
      async () => {
        const [holder, place, claim] = await begin({ ttlMs: SILENCE_MS });
        await sleep(SILENCE_MS / 2 + 50);
        expect(await release(holder, place)).toBeUndefined();
        await expectHandedTo(claim);
        const beforeMs = stage.fixture.clock.now();
        expect(((await place.retry()) as Grant).sentAtMs).toBeGreaterThanOrEqual(beforeMs);
      },
    );

    scenario('does not hand off to a process that receives no notifications', async () => {
      const [holder] = await begin();
      await there.stop();
      await sleep(100); // let the server notice
      await here.release(holder);
      const snapshot = await here.inspect(key);
      checkTiming(() => expect(snapshot).toMatchObject({ holders: [], waiting: 1 }));
    });

    // A waiter counts a handed-off lease from its last heartbeat, so part of the TTL has passed when the grant arrives.
    // That does not suit a `firm` claim, which needs its full TTL, or a TTL below that of a queue entry (a "place").
    // The release therefore leaves the key free, and the waiter requests the lock itself.
    it.each([
      ['is not going to be renewed', { firm: true }],
      ['is shorter than that of a place', { ttlMs: SILENCE_MS - 1 }],
    ])('notifies without a handoff if the lease %s', async (_why, overrides) => {
      const [holder, place] = await begin(overrides);
      await here.release(holder);
      expect(await holders()).toEqual([]);
      // Only a grant that a notification has delivered has `cameAtMs`.
      expect(((await place.retry()) as Grant).cameAtMs).toBeUndefined();
    });

    scenario('notifies without a handoff if a lockDelay is set', async () => {
      const [holder] = await begin({}, { lockDelay: '1s' });
      await here.release(holder);
      expect(await holders()).toEqual([]);
    });

    scenario('treats a waiter that crashes during the handoff as a crashed holder', async () => {
      const [holder, dead] = await begin({ ttlMs: 2 * SILENCE_MS });
      const next = waitFor(here, stage.fixture.claim({ key, queue: true }));
      listenTo(dead);
      await until(async () => (await here.inspect(key))?.waiting === 2, 'both places');
      await here.release(holder);
      const fromMs = performance.now();
      const { fence } = await next;
      expect(fence).toBeGreaterThan(holder.fence);
      // The crashed waiter used a token, unless its queue entry had expired.
      checkTiming(() => expect(fence).not.toBe(holder.fence + 1n));
      checkTiming(() => expect(performance.now() - fromMs).toBeLessThan(2 * SILENCE_MS + SLACK_MS));
    });

    scenario('releases a lock handed to a waiter that had given up', async () => {
      const [holder, , claim] = await begin();
      const next = waitFor(here, stage.fixture.claim({ key, queue: true }));
      await until(async () => (await here.inspect(key))?.waiting === 2, 'both places');
      await here.release(holder);
      await expectHandedTo(claim);
      await there.abandon(claim);
      expect(await next).toHaveProperty('fence');
    });

    scenario('grants the full TTL without a renewal', async () => {
      const [holder, waiter] = [
        new Locks(stage.make(), { prefix: 'interlock' }),
        new Locks(stage.make(), { prefix: 'interlock' }),
      ];
      try {
        for (const renew of [true, false]) {
          const first = await holder.acquire(key);
          const second = waiter.acquire(key, { ttl: '1m', renew });
          await until(async () => (await holder.inspect(key))?.waiting === 1, 'a place');
          await sleep(100); // let the waiter notice
          await first.release();
          const lease = await second;
          checkTiming(() => expect(lease.expiresInMs).toBeGreaterThan(50_000));
          expect(await lease.release()).toBe(true);
        }
      } finally {
        await Promise.all([holder.stop(), waiter.stop()]);
      }
    });

    scenario('keeps the lock for a waiter that immediately blocks the event loop', async () => {
      const [holder, waiter] = [
        new Locks(stage.make(), { prefix: 'interlock' }),
        new Locks(stage.make(), { prefix: 'interlock' }),
      ];
      const losses: string[] = [];
      waiter.events$.subscribe(({ type }) => type === 'lost' && losses.push(type));
      try {
        const first = await holder.acquire(key);
        const second = waiter.acquire(key).then((lease) => {
          blockEventLoop(SILENCE_MS + 300);
          return lease;
        });
        await until(async () => (await holder.inspect(key))?.waiting === 1, 'a place');
        await sleep(100); // let the waiter notice
        await first.release();
        const lease = await second;
        expect(await holder.inspect(key)).toMatchObject({ holders: [{ fence: lease.fence }] });
        expect(losses).toEqual([]);
        expect(await lease.release()).toBe(true);
      } finally {
        await Promise.all([holder.stop(), waiter.stop()]);
      }
    });

    scenario('counts minHold from when the waiter received the lock', async () => {
      const [holder, waiter] = [
        new Locks(stage.make(), { prefix: 'interlock' }),
        new Locks(stage.make(), { prefix: 'interlock' }),
      ];
      try {
        const first = await holder.acquire(key);
        const second = waiter.acquire(key, { minHold: '10s' });
        await sleep(400);
        const releasedAtMs = performance.now();
        await first.release();
        await (await second).release();
        const [lingering] = (await holder.inspect(key))?.holders ?? [];
        expect(lingering).toMatchObject({ state: 'lingering' });
        const sinceMs = performance.now() - releasedAtMs;
        expect((lingering?.expiresInMs ?? 0) + sinceMs).toBeGreaterThan(10_000 - ROUNDING_MS);
      } finally {
        await Promise.all([holder.stop(), waiter.stop()]);
      }
    });
  });
}
