import { describe, expect, it } from '@jest/globals';
import type { Claim, LockBackend } from '../../lib/spi/lock-backend.js';
import { changed, count, Rig, setUp, type Replica } from '../support/apps/rig.js';

const CAPACITY = 4;
const STEP_MS = 10;

/** A healthy server with limited concurrency and a fixed latency. */
function busy(rig: Rig, peak = { inFlight: 0 }): (inner: LockBackend) => LockBackend {
  let inFlight = 0;
  const slowly = async <T>(step: () => Promise<T>): Promise<T> => {
    peak.inFlight = Math.max(peak.inFlight, ++inFlight);
    await rig.sleep(STEP_MS);
    inFlight--;
    return step();
  };
  return (inner) =>
    changed(inner, {
      traits: { ...inner.traits, maxConcurrency: CAPACITY },
      claim: (claim: Claim) => slowly(() => inner.claim(claim)),
      release: (...given: Parameters<LockBackend['release']>) => slowly(() => inner.release(...given)),
    });
}

function acquireMany({ locks }: Replica, rig: Rig, calls: number, options = {}) {
  return Array.from({ length: calls }, (_, n) => rig.watch(locks.acquire(`k${n}`, options)));
}

describe('many concurrent calls', () => {
  it('are sent in FIFO order with limited concurrency and all succeed', async () => {
    const rig = new Rig();
    const peak = { inFlight: 0 };
    const replica = rig.replica({ between: busy(rig, peak) });
    await replica.locks.start();
    const calls = acquireMany(replica, rig, 400);
    await rig.clock.advance(0);
    expect([count(replica.backend, 'claim'), replica.locks.unsent]).toEqual([CAPACITY, 400 - CAPACITY]);
    await rig.clock.advance((400 / CAPACITY) * STEP_MS);
    expect(calls.map(({ value }) => value?.held)).toEqual(calls.map(() => true));
    expect(calls.map(({ atMs }) => atMs)).toEqual(calls.map(({ atMs }) => atMs).sort((a, b) => a - b));
    expect([peak.inFlight, replica.locks.unsent]).toEqual([CAPACITY, 0]);
    for (const { value } of calls) void value?.release();
    await rig.clock.advance((400 / CAPACITY) * STEP_MS);
  });

  it('do not delay the renewal of held leases', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig), ttl: '1s' });
    const quiet = await rig.within(100, replica.locks.acquire('quiet'));
    const work = Array.from({ length: 2_000 }, (_, n) =>
      replica.locks.using(`k${n}`, { wait: '1m' }, () => undefined),
    );
    await rig.within(20_000, Promise.all(work));
    expect(quiet.held).toBe(true);
    expect(replica.events.filter(({ type }) => type === 'lost')).toEqual([]);
  });

  it("need no cleanup if they time out unsent, and report the queue's progress", async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    const calls = acquireMany(replica, rig, 400, { wait: 500 });
    await rig.clock.advance(1_000);
    const refused = calls.filter(({ error }) => error !== undefined);
    expect(refused).toHaveLength(200);
    expect(refused.at(-1)?.error).toMatchObject({
      name: 'LockTimeoutError',
      message:
        'Could not lock "k399" within 500 ms: the request was never sent, because 395 requests were queued ahead of it in this process and only 196 had started. Increase wait or reduce concurrency.',
    });
    expect([count(replica.backend, 'claim'), count(replica.backend, 'abandon')]).toEqual([200, 0]);
    for (const { value } of calls) void value?.release();
    await rig.clock.advance(1_000);
  });

  it('reject immediately if aborted while unsent', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    const abort = new AbortController();
    const calls = acquireMany(replica, rig, 20, { signal: abort.signal });
    abort.abort(new Error('enough'));
    await rig.clock.advance(100);
    expect(calls.map(({ atMs }) => atMs)).toEqual(calls.map(() => calls[0]?.atMs));
    expect([count(replica.backend, 'claim'), count(replica.backend, 'abandon')]).toEqual([
      CAPACITY,
      CAPACITY,
    ]);
  });

  it('leave no timer when all waiters have given up', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    acquireMany(replica, rig, CAPACITY);
    await rig.clock.advance(0);
    const before = rig.clock.pendingTimers;
    const abort = new AbortController();
    acquireMany(replica, rig, 20, { signal: abort.signal });
    expect(rig.clock.pendingTimers).toBeGreaterThan(before);
    abort.abort();
    await rig.clock.advance(0);
    expect(rig.clock.pendingTimers).toBe(before);
  });

  it('send releases before new claims', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    const lease = await rig.within(100, replica.locks.acquire('first'));
    const calls = acquireMany(replica, rig, 100, { wait: '1m' });
    await rig.clock.advance(STEP_MS);
    expect(await rig.within(2 * STEP_MS, lease.release())).toBe(true);
    await rig.clock.advance(1_000);
    for (const { value } of calls) void value?.release();
    await rig.clock.advance(1_000);
  });

  it('send single attempts too, however long they are queued', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig), callTimeout: 100 });
    await replica.locks.start();
    const calls = acquireMany(replica, rig, 400, { wait: 0 });
    await rig.clock.advance(2_000);
    expect(calls.filter(({ value }) => value?.held)).toHaveLength(400);
    for (const { value } of calls) void value?.release();
    await rig.clock.advance(2_000);
  });

  it('fail in time on an unresponsive server, and only sent ones are cleaned up', async () => {
    const rig = setUp({
      between: (inner) => changed(inner, { traits: { ...inner.traits, maxConcurrency: CAPACITY } }),
      callTimeout: 500,
    });
    await rig.locks.start();
    rig.backend.plan = () => 'hang';
    const calls = acquireMany(rig, rig, 100, { wait: 0 });
    await rig.clock.advance(510);
    expect(calls.filter(({ settled }) => settled)).toHaveLength(100);
    expect(calls.at(-1)?.error).toMatchObject({
      name: 'LockUnavailableError',
      message:
        'Could not lock "k99": it was not sent, because the lock server has completed no request for 500 ms. The guarded code did not run; check that the lock server is up and accepts writes.',
    });
    expect(count(rig.backend, 'claim')).toBeLessThanOrEqual(CAPACITY + 1);
  });

  it.each([
    [0, 5_500],
    [5_000, 2_000],
  ])(
    'with a wait of %i ms succeed after a stall of %i ms that kept them from being sent',
    async (wait, stallMs) => {
      const rig = new Rig();
      const replica = rig.replica({ between: busy(rig) });
      await replica.locks.start();
      const calls = acquireMany(replica, rig, 3 * CAPACITY, { wait });
      rig.clock.skip(stallMs);
      await rig.clock.advance(1_000);
      expect(calls.map(({ value, error }) => error ?? value?.held)).toEqual(calls.map(() => true));
      for (const { value } of calls) void value?.release();
      await rig.clock.advance(1_000);
    },
  );

  it('get time for a response if they are sent after a stall has used up their wait', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    const calls = acquireMany(replica, rig, 2 * CAPACITY);
    await rig.clock.advance(0);
    rig.clock.skip(5_500);
    await rig.clock.advance(1_000);
    expect(calls.map(({ value, error }) => error ?? value?.held)).toEqual(calls.map(() => true));
    for (const { value } of calls) void value?.release();
    await rig.clock.advance(1_000);
  });

  it('report congestion at each doubling', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    const abort = new AbortController();
    acquireMany(replica, rig, 4_100, { signal: abort.signal });
    abort.abort();
    await rig.clock.advance(100);
    expect(replica.events.filter(({ type }) => type === 'congested')).toEqual(
      [1_000, 2_000, 4_000].map((waiting) => ({ type: 'congested', waiting, room: CAPACITY })),
    );
  });

  it('are rejected at shutdown, which releases held locks', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    const calls = acquireMany(replica, rig, 100);
    await rig.clock.advance(5 * STEP_MS);
    await rig.within(200, replica.locks.stop());
    const refused = calls.filter(({ error }) => error !== undefined);
    expect(refused).toHaveLength(100 - 5 * CAPACITY);
    expect(refused[0]?.error).toMatchObject({ message: expect.stringContaining('is shutting down') });
  });
});
