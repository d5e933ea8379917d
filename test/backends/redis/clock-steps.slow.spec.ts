import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeExpiry } from '../../support/before-expiry.js';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { redis } from '../../../lib/backends/redis/index.js';
import type { Grant, LockBackend } from '../../../lib/spi/lock-backend.js';
import { ClockShim } from '../../support/servers/clock-shim.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import {
  busy,
  granted,
  listenTo,
  RedisFixture,
  until,
  waitFor,
} from '../../support/backends/redis-fixture.js';

const HOUR_MS = 3_600_000;
const TTL_MS = 1_000;
/** Allows for a slow machine; an implementation that trusted the clock would wait an hour. */
const SLACK_MS = 15_000;

describe('Redis server clock steps', () => {
  let shim: ClockShim;
  let fixture: RedisFixture;
  let backend: LockBackend;

  beforeAll(async () => {
    shim = await ClockShim.compile();
  });
  afterAll(() => shim[Symbol.asyncDispose]());
  beforeEach(async () => {
    await shim.shift(0);
    fixture = await RedisFixture.over(await RedisServer.launch({ environment: shim.environment }));
    ({ backend } = await fixture.connect());
  });
  afterEach(async () => {
    await fixture.checkExpiries();
    await fixture.close();
  });

  const modes = [{ mode: 'exclusive' }, { mode: 'shared' }, { mode: 'permits', of: 1 }] as const;
  const steps = [
    { step: 'back', byMs: -HOUR_MS },
    { step: 'forward', byMs: HOUR_MS },
  ] as const;

  async function serverNowMs(): Promise<number> {
    const [seconds, micros] = (await fixture.admin.time()) as unknown as [number, number];
    return Number(seconds) * 1_000 + Number(micros) / 1_000;
  }

  it.each(steps)('the fixture steps the clock $step', async ({ byMs }) => {
    await shim.shift(byMs);
    expect(Math.abs((await serverNowMs()) - Date.now() - byMs)).toBeLessThan(SLACK_MS);
  });

  it.each(modes.flatMap((claimOptions) => steps.map((step) => ({ ...claimOptions, ...step }))))(
    'expires a dead holder within its TTL ($mode, $step)',
    async ({ byMs, step: _step, ...claimOptions }) => {
      const next = fixture.claim({ mode: 'exclusive', queue: true });
      await beforeExpiry(TTL_MS, async () => {
        await granted(backend, fixture.claim({ ...claimOptions, ttlMs: TTL_MS }));
        await busy(backend, next);
      });
      await shim.shift(byMs);
      const startMs = performance.now();
      await waitFor(backend, next);
      checkTiming(() => expect(performance.now() - startMs).toBeLessThan(TTL_MS + SLACK_MS));
    },
  );

  it.each(modes)('back: a renewing holder keeps its lock ($mode)', async (claimOptions) => {
    const ttlMs = 3 * TTL_MS;
    const grant = await granted(backend, fixture.claim({ ...claimOptions, ttlMs }));
    await shim.shift(-HOUR_MS);
    for (let n = 0; n < 12; n++) {
      expect(await backend.renew([grant])).toEqual(['renewed']);
      const place = await busy(backend, fixture.claim());
      expect(place.busy.expiresInMs).toBeLessThanOrEqual(ttlMs);
      await sleep(TTL_MS / 3);
    }
    expect(await backend.release(grant)).toBe('released');
    await granted(backend, fixture.claim());
  });

  it.each(modes)('forward: the holder learns that its lock is gone ($mode)', async (claimOptions) => {
    const grant = await granted(backend, fixture.claim({ ...claimOptions, ttlMs: TTL_MS }));
    await shim.shift(HOUR_MS);
    expect(await backend.renew([grant])).toEqual(['gone']);
    expect(await backend.release(grant)).toBe('gone');
  });

  it('keeps fencing tokens increasing across steps, releases, modes and evictions', async () => {
    let last = 0n;
    const rises = async (claimOptions: object): Promise<Grant> => {
      const grant = await granted(backend, fixture.claim(claimOptions));
      expect(grant.fence).toBeGreaterThan(last);
      last = grant.fence;
      return grant;
    };
    for (const byMs of [0, -HOUR_MS, HOUR_MS, 0, -HOUR_MS, -2 * HOUR_MS, HOUR_MS, -HOUR_MS]) {
      await shim.shift(byMs);
      for (const claimOptions of modes) await backend.release(await rises(claimOptions));
      await rises({ ttlMs: 60_000 });
      await backend.evict('trial:key');
    }
  });

  it.each(steps)('skips a dead queue head after its heartbeat timeout ($step)', async ({ byMs }) => {
    const { backend: dead } = await fixture.connect();
    const holder = await granted(backend, fixture.claim());
    await busy(dead, fixture.claim({ queue: true }));
    await dead.stop();
    const next = waitFor(backend, fixture.claim({ queue: true }));
    await until(async () => (await backend.inspect('trial:key'))?.waiting === 2, 'two places');
    await shim.shift(byMs);
    await backend.release(holder);
    const startMs = performance.now();
    await next;
    checkTiming(() => expect(performance.now() - startMs).toBeLessThan(1_000 + SLACK_MS));
  });

  it('back: preserves queue order', async () => {
    const holder = await granted(backend, fixture.claim());
    const claims = [0, 1, 2].map(() => fixture.claim({ queue: true }));
    const places = [];
    for (const claim of claims) places.push(await busy(backend, claim));
    await shim.shift(-HOUR_MS);
    for (let n = 0; n < 5; n++) {
      expect(await backend.heartbeatWaiters?.(claims)).toEqual([false, false, false]);
      await sleep(300);
    }
    const listeners = places.map(listenTo);
    await backend.release(holder);
    await until(() => listeners[0]!.hints > 0, 'a hint for the first');
    expect(await places[1]!.retry()).not.toHaveProperty('fence');
    expect(await places[0]!.retry()).toHaveProperty('fence');
  });

  it('forward: waiters rejoin the queue within one poll', async () => {
    await granted(backend, fixture.claim({ ttlMs: 2 * HOUR_MS }));
    const claim = fixture.claim({ queue: true });
    const place = await busy(backend, claim);
    await shim.shift(HOUR_MS);
    expect(await backend.heartbeatWaiters?.([claim])).toEqual([true]);
    expect(await place.retry()).not.toHaveProperty('fence');
    expect((await backend.inspect('trial:key'))?.waiting).toBe(1);
  });

  it.each(modes)('back: does not extend a lockDelay ($mode)', async (claimOptions) => {
    const { backend: delaying } = await fixture.connect(redis(fixture.server.url, { lockDelay: '3s' }));
    await granted(delaying, fixture.claim({ ...claimOptions, ttlMs: 300 }));
    await sleep(400);
    const next = fixture.claim({ queue: true });
    expect((await busy(delaying, next)).busy.holder).toBeUndefined();
    await shim.shift(-HOUR_MS);
    const startMs = performance.now();
    await waitFor(delaying, next);
    // At most the TTL plus the delay, counted from the step.
    checkTiming(() => expect(performance.now() - startMs).toBeLessThan(300 + 3_000 + SLACK_MS));
  });

  it('back: a claim that was abandoned stays refused', async () => {
    const claim = fixture.claim();
    await backend.abandon(claim);
    await shim.shift(-HOUR_MS);
    await expect(backend.claim(claim)).rejects.toMatchObject({ certainty: 'denied' });
  });
});
