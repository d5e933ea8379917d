import { describe, expect, it } from '@jest/globals';
import type { Claim, LockBackend } from '../../lib/spi/lock-backend.js';
import { changed, count, Rig, setUp, type Replica } from '../support/apps/rig.js';

const ROOM = 4;
const STEP_MS = 10;

/** A server that is well, takes so many steps side by side, and some time for each. */
function busy(rig: Rig, most = { inFlight: 0 }): (inner: LockBackend) => LockBackend {
  let inFlight = 0;
  const slowly = async <T>(step: () => Promise<T>): Promise<T> => {
    most.inFlight = Math.max(most.inFlight, ++inFlight);
    await rig.sleep(STEP_MS);
    inFlight--;
    return step();
  };
  return (inner) =>
    changed(inner, {
      traits: { ...inner.traits, sideBySide: ROOM },
      claim: (claim: Claim) => slowly(() => inner.claim(claim)),
      release: (...given: Parameters<LockBackend['release']>) => slowly(() => inner.release(...given)),
    });
}

function ask({ locks }: Replica, rig: Rig, calls: number, options = {}) {
  return Array.from({ length: calls }, (_, n) => rig.watch(locks.acquire(`k${n}`, options)));
}

describe('many calls at once', () => {
  it('go to the server a few at a time, in the order in which they came, and each has its lock', async () => {
    const rig = new Rig();
    const most = { inFlight: 0 };
    const replica = rig.replica({ between: busy(rig, most) });
    await replica.locks.start();
    const calls = ask(replica, rig, 400);
    await rig.clock.advance(0);
    expect([count(replica.backend, 'claim'), replica.locks.unsent]).toEqual([ROOM, 400 - ROOM]);
    await rig.clock.advance((400 / ROOM) * STEP_MS);
    expect(calls.map(({ value }) => value?.held)).toEqual(calls.map(() => true));
    expect(calls.map(({ atMs }) => atMs)).toEqual(calls.map(({ atMs }) => atMs).sort((a, b) => a - b));
    expect([most.inFlight, replica.locks.unsent]).toEqual([ROOM, 0]);
    for (const { value } of calls) void value?.release();
    await rig.clock.advance((400 / ROOM) * STEP_MS);
  });

  it('take no lease from those that the process holds: renewals do not wait', async () => {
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

  it('leave nothing to clean up when their time is over before their turn, and say how far it was', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    const calls = ask(replica, rig, 400, { wait: 500 });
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

  it('end at once when they are aborted before their turn, and nothing was sent', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    const abort = new AbortController();
    const calls = ask(replica, rig, 20, { signal: abort.signal });
    abort.abort(new Error('enough'));
    await rig.clock.advance(100);
    expect(calls.map(({ atMs }) => atMs)).toEqual(calls.map(() => calls[0]?.atMs));
    expect([count(replica.backend, 'claim'), count(replica.backend, 'abandon')]).toEqual([ROOM, ROOM]);
  });

  it('leave no timer behind when all who wait have given up', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    ask(replica, rig, ROOM);
    await rig.clock.advance(0);
    const before = rig.clock.pendingTimers;
    const abort = new AbortController();
    ask(replica, rig, 20, { signal: abort.signal });
    expect(rig.clock.pendingTimers).toBeGreaterThan(before);
    abort.abort();
    await rig.clock.advance(0);
    expect(rig.clock.pendingTimers).toBe(before);
  });

  it('give back before they take more', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    const lease = await rig.within(100, replica.locks.acquire('first'));
    const calls = ask(replica, rig, 100, { wait: '1m' });
    await rig.clock.advance(STEP_MS);
    expect(await rig.within(2 * STEP_MS, lease.release())).toBe(true);
    await rig.clock.advance(1_000);
    for (const { value } of calls) void value?.release();
    await rig.clock.advance(1_000);
  });

  it('single tries too have their turn, however long it takes', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig), callTimeout: 100 });
    await replica.locks.start();
    const calls = ask(replica, rig, 400, { wait: 0 });
    await rig.clock.advance(2_000);
    expect(calls.filter(({ value }) => value?.held)).toHaveLength(400);
    for (const { value } of calls) void value?.release();
    await rig.clock.advance(2_000);
  });

  it('[22] end in time when the server is silent, and only what was sent is cleaned up', async () => {
    const rig = setUp({
      between: (inner) => changed(inner, { traits: { ...inner.traits, sideBySide: ROOM } }),
      callTimeout: 500,
    });
    await rig.locks.start();
    rig.backend.plan = () => 'hang';
    const calls = ask(rig, rig, 100, { wait: 0 });
    await rig.clock.advance(510);
    expect(calls.filter(({ settled }) => settled)).toHaveLength(100);
    expect(calls.at(-1)?.error).toMatchObject({
      name: 'LockUnavailableError',
      message:
        'Could not lock "k99": it was not sent, because the lock server has completed no request for 500 ms. The guarded code did not run; check that the lock server is up and accepts writes.',
    });
    expect(count(rig.backend, 'claim')).toBeLessThanOrEqual(ROOM + 1);
  });

  it('are told of at each doubling', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    const abort = new AbortController();
    ask(replica, rig, 4_100, { signal: abort.signal });
    abort.abort();
    await rig.clock.advance(100);
    expect(replica.events.filter(({ type }) => type === 'congested')).toEqual(
      [1_000, 2_000, 4_000].map((waiting) => ({ type: 'congested', waiting, room: ROOM })),
    );
  });

  it('[33] are rejected at a shutdown, which gives back what is held', async () => {
    const rig = new Rig();
    const replica = rig.replica({ between: busy(rig) });
    await replica.locks.start();
    const calls = ask(replica, rig, 100);
    await rig.clock.advance(5 * STEP_MS);
    await rig.within(200, replica.locks.stop());
    const refused = calls.filter(({ error }) => error !== undefined);
    expect(refused).toHaveLength(100 - 5 * ROOM);
    expect(refused[0]?.error).toMatchObject({ message: expect.stringContaining('is shutting down') });
  });
});
