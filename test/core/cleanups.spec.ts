import { afterEach, describe, expect, it } from '@jest/globals';
import type { Claim } from '../../lib/spi/lock-backend.js';
import { CleanupQueue } from '../../lib/core/lease/cleanup-queue.js';
import { LockEvents, type LockEvent } from '../../lib/core/telemetry/events.js';
import { RequestLimiters } from '../../lib/core/backend-calls/request-limiters.js';
import { memory } from '../../lib/backends/memory/index.js';
import { CallRunner } from '../../lib/core/backend-calls/outcome.js';
import { BackendError } from '../../lib/spi/backend-error.js';
import { ManualClock } from '../../lib/testing/manual-clock.js';
import { changed, count, setUp } from '../support/apps/rig.js';

const CALL_TIMEOUT_MS = 1_000;

/** A cleanup queue with a server that fails on demand. */
class Fixture {
  readonly clock = new ManualClock();
  readonly events = new LockEvents();
  readonly calls = new CallRunner(this.clock, CALL_TIMEOUT_MS);
  readonly gates = new RequestLimiters(this.clock, memory(), this.calls, () => undefined);
  readonly cleanups = new CleanupQueue(this.clock, this.gates, this.events);
  readonly told: LockEvent[] = [];
  /** The attempt times of each cleanup. */
  readonly attempts = new Map<string, number[]>();
  readonly down = new Set<string>();
  readonly hanging = new Set<string>();
  inFlight = 0;
  mostInFlight = 0;

  constructor() {
    this.events.stream.subscribe((event) => void this.told.push(event));
  }

  get tried(): number {
    return [...this.attempts.values()].flat().length;
  }

  schedule(key: string, lastsMs = 30_000): void {
    this.cleanups.schedule(key, `server:${key}`, lastsMs, async () => {
      this.attempts.set(key, [...(this.attempts.get(key) ?? []), this.clock.now()]);
      this.mostInFlight = Math.max(this.mostInFlight, ++this.inFlight);
      if (this.hanging.has(key)) await new Promise<never>(() => {});
      await Promise.resolve();
      this.inFlight--;
      if (this.down.has(key) || this.down.has('*')) throw new Error(`${key} is down`);
    });
  }

  /** Remaining cleanups and timers. The call runner has its own timer, which lingers. */
  get left(): [cleanups: number, timers: number] {
    this.calls.stop();
    return [this.cleanups.size, this.clock.pendingTimers];
  }

  outcomes(key: string): string[] {
    return this.told.filter((event) => 'key' in event && event.key === key).map(({ type }) => type);
  }
}

describe('cleanups', () => {
  const fixtures: Fixture[] = [];
  function fixture(): Fixture {
    const made = new Fixture();
    fixtures.push(made);
    return made;
  }

  afterEach(async () => {
    for (const self of fixtures.splice(0)) {
      const drained = self.cleanups.drain(0);
      await self.clock.advance(CALL_TIMEOUT_MS);
      await drained;
      expect(self.left).toEqual([0, 0]);
    }
  });

  it('run immediately on a healthy server', async () => {
    const self = fixture();
    const { cleanups, clock, told } = self;
    self.schedule('a');
    self.schedule('b');
    expect(cleanups.size).toBe(2);
    await clock.settle();
    expect(self.left).toEqual([0, 0]);
    expect(told).toEqual([
      { type: 'cleanup-paid', key: 'a' },
      { type: 'cleanup-paid', key: 'b' },
    ]);
  });

  it('back off while the server fails and complete when it recovers', async () => {
    const self = fixture();
    self.down.add('*');
    self.schedule('a');
    await self.clock.advance(8_000);
    const attempts = self.attempts.get('a')!;
    const pauses = attempts.slice(1).map((atMs, index) => atMs - attempts[index]!);
    expect(pauses).toEqual([50, 100, 200, 400, 800, 1_600, 2_000, 2_000]);
    self.down.clear();
    await self.clock.advance(2_000);
    expect(self.cleanups.size).toBe(0);
    expect(self.outcomes('a').at(-1)).toBe('cleanup-paid');
  });

  it('are dropped when the TTL has expired', async () => {
    const self = fixture();
    self.down.add('*');
    self.schedule('short', 300);
    self.schedule('long', 5_000);
    await self.clock.advance(2_500);
    expect(self.outcomes('short').at(-1)).toBe('cleanup-expired');
    expect(self.outcomes('long').at(-1)).toBe('cleanup-owed');
    await self.clock.advance(5_000);
    expect(self.outcomes('long').at(-1)).toBe('cleanup-expired');
    expect(self.left).toEqual([0, 0]);
  });

  it('an expired cleanup blocks neither pending nor later ones', async () => {
    const self = fixture();
    self.down.add('*');
    self.schedule('short', 60);
    self.schedule('long', 60_000);
    await self.clock.advance(200);
    self.down.clear();
    await self.clock.advance(2_000);
    expect(self.outcomes('long').at(-1)).toBe('cleanup-paid');

    self.down.add('*');
    self.schedule('last', 60);
    await self.clock.advance(1_000);
    expect(self.outcomes('last').at(-1)).toBe('cleanup-expired');
    self.down.clear();
    self.schedule('new');
    await self.clock.settle();
    expect(self.outcomes('new')).toEqual(['cleanup-paid']);
  });

  it('a new cleanup runs immediately while older ones fail', async () => {
    const self = fixture();
    for (let n = 0; n < 100; n++) {
      self.down.add(`shard-${n}`);
      self.schedule(`shard-${n}`);
    }
    await self.clock.advance(5_000);
    self.schedule('well');
    await self.clock.settle();
    expect(self.outcomes('well')).toEqual(['cleanup-paid']);
  });

  it('a failing cleanup neither blocks others nor causes a hot loop', async () => {
    const self = fixture();
    self.down.add('poison');
    self.schedule('poison', 60_000);
    for (let n = 0; n < 200; n++) {
      self.schedule(`well-${n}`);
      await self.clock.advance(5);
    }
    expect(self.cleanups.size).toBe(1);
    // One second, with at most one attempt per 50 ms.
    expect(self.attempts.get('poison')!.length).toBeLessThanOrEqual(22);
  });

  it('few are attempted during an outage, and all soon after it', async () => {
    const self = fixture();
    self.down.add('*');
    for (let n = 0; n < 1_000; n++) self.schedule(`k${n}`, 60_000);
    await self.clock.advance(1_000);
    const before = self.tried;
    await self.clock.advance(10_000);
    expect(self.tried - before).toBeLessThan(60);
    self.down.clear();
    await self.clock.advance(2_100);
    expect(self.cleanups.size).toBe(0);
  });

  it('no more than 32 are in flight, however many hang', async () => {
    const self = fixture();
    for (let n = 0; n < 100; n++) {
      self.hanging.add(`k${n}`);
      self.schedule(`k${n}`, 10_000);
    }
    await self.clock.settle();
    expect(self.mostInFlight).toBe(32);
    expect(self.cleanups.size).toBe(100);
    await self.clock.advance(60_000);
    expect(self.left).toEqual([0, 0]);
  });

  it('a hanging cleanup is not retried before it times out', async () => {
    const self = fixture();
    self.hanging.add('a');
    self.schedule('a', 20_000);
    await self.clock.advance(CALL_TIMEOUT_MS - 1);
    expect(self.attempts.get('a')).toHaveLength(1);
    self.hanging.clear();
    await self.clock.advance(100);
    expect(self.outcomes('a')).toEqual(['cleanup-owed', 'cleanup-paid']);
  });

  it('none is dropped, however many there are', async () => {
    const self = fixture();
    self.down.add('*');
    for (let n = 0; n < 10_100; n++) self.schedule(`k${n}`);
    await self.clock.advance(20_000);
    self.down.clear();
    await self.clock.advance(2_100);
    expect(self.told.filter(({ type }) => type === 'cleanup-paid')).toHaveLength(10_100);
  });

  it('shutdown runs them without waiting for the backoff', async () => {
    const self = fixture();
    self.down.add('*');
    for (let n = 0; n < 100; n++) self.schedule(`k${n}`);
    await self.clock.advance(3_000);
    self.down.clear();
    const drained = self.cleanups.drain(5_000);
    const startMs = self.clock.now();
    await self.clock.settle();
    await drained;
    expect(self.clock.now()).toBe(startMs);
    expect(self.told.filter(({ type }) => type === 'cleanup-paid')).toHaveLength(100);
  });

  it('a shutdown waits for them no longer than its limit, and leaves no timer', async () => {
    const self = fixture();
    self.hanging.add('hung');
    self.schedule('hung');
    self.down.add('down');
    self.schedule('down');
    let drainedMs = NaN;
    const drained = self.cleanups.drain(300).then(() => (drainedMs = self.clock.now()));
    await self.clock.advance(300);
    await drained;
    expect(drainedMs).toBe(300);
    expect(self.told.at(-1)).toEqual({ type: 'cleanups-left', count: 2 });
    await self.clock.advance(CALL_TIMEOUT_MS);
    expect(self.left).toEqual([0, 0]);
    const { tried } = self;
    self.schedule('late');
    await self.clock.advance(60_000);
    expect([self.tried, self.cleanups.size]).toEqual([tried, 0]);
  });
});

describe('pending cleanups of a service', () => {
  it('a lost claim is cleaned up in the background, and the key is free long before its ttl', async () => {
    const rig = setUp({ plan: { method: 'claim', call: 1, fault: 'after' } });
    const other = rig.replica();
    expect(await rig.failure(0, rig.locks.acquire('k', { wait: 0 }))).toMatchObject({
      name: 'LockUnavailableError',
      message: expect.stringContaining('any lock that the request acquired is released in the background'),
    });
    await rig.clock.settle();
    expect(await other.locks.tryAcquire('k').then((lease) => lease?.release())).toBe(true);
    expect(rig.events.map(({ type }) => type).sort()).toEqual(['cleanup-paid', 'unavailable']);
    expect(rig.locks.pendingCleanups).toBe(0);
  });

  it('include a claim still in flight for an evicted lock', async () => {
    const rig = setUp({ plan: { method: 'claim', call: 1, fault: 'after' } });
    const lease = await rig.within(1_000, rig.locks.acquire('k'));
    await rig.locks.forceRelease('k');
    await rig.clock.settle();
    expect(lease.held).toBe(false);
    expect(count(rig.backend, 'abandon')).toBe(1);
    expect(rig.locks.pendingCleanups).toBe(0);
  });

  it('are retried until the server recovers, which frees the key', async () => {
    let down = true;
    const rig = setUp({
      plan: ({ method, nOfMethod }) => {
        if (method === 'claim' && nOfMethod === 1) return 'after';
        return down && method === 'abandon' ? 'before' : undefined;
      },
    });
    const other = rig.replica();
    await rig.failure(0, rig.locks.acquire('k', { wait: 0, ttl: '1h' }));
    await rig.clock.advance(20_000);
    expect(rig.locks.pendingCleanups).toBe(1);
    expect(await other.locks.tryAcquire('k')).toBeNull();
    down = false;
    const next = rig.watch(other.locks.acquire('k'));
    await rig.clock.advance(2_000);
    expect(next.settled).toBe(true);
    expect(rig.locks.pendingCleanups).toBe(0);
    await next.value?.release();
  });

  it('withdraw a claim that a stalled server runs long after its ttl', async () => {
    let isStalled = true;
    const blocked: (() => Promise<unknown>)[] = [];
    const rig = setUp({
      between: (inner) =>
        changed(inner, {
          claim: async (claim) => {
            blocked.push(() => inner.claim(claim));
            throw new Error('no response');
          },
          abandon: (claim) => (isStalled ? Promise.reject(new Error('no response')) : inner.abandon(claim)),
        }),
    });
    await rig.failure(2_000, rig.locks.acquire('k', { wait: 0 }));
    await rig.clock.advance(120_000);
    isStalled = false;
    await blocked[0]!();
    expect((await rig.locks.inspect('k'))?.holders).toHaveLength(1);
    await rig.clock.advance(2_000);
    expect(await rig.locks.inspect('k')).toBeNull();
  });

  it('an outage that outlasts a cleanup does not stop the clean-up of later ones', async () => {
    const rig = setUp();
    const holder = rig.replica();
    await rig.locks.start();
    rig.backend.plan = ({ method }) => (method === 'claim' ? 'after' : 'before');
    await rig.failure(2_000, rig.locks.acquire('k', { wait: 0, ttl: 1_000 }));
    await rig.clock.advance(5_000);
    expect(rig.locks.pendingCleanups).toBe(0);

    rig.backend.plan = [];
    const lease = await holder.locks.acquire('k');
    const abort = new AbortController();
    const waiting = rig.watch(rig.locks.acquire('k', { signal: abort.signal }));
    await rig.clock.advance(10);
    expect((await holder.locks.inspect('k'))?.waiting).toBe(1);
    abort.abort();
    await rig.clock.settle();
    expect(waiting.settled).toBe(true);
    expect((await holder.locks.inspect('k'))?.waiting).toBe(0);
    expect(count(rig.backend, 'abandon')).toBeGreaterThan(1);
    await lease.release();
  });

  it('a retried claim whose first request arrives after the release is denied', async () => {
    let claims = 0;
    const rig = setUp({
      between: (inner) =>
        changed(inner, {
          claim: async (claim) => {
            // Delays the first claim.
            if (++claims === 1) await rig.sleep(3_000);
            return inner.claim(claim);
          },
        }),
    });
    const waiting = rig.watch(rig.locks.acquire('k', { ttl: '1h' }));
    await rig.clock.advance(1_500);
    expect([claims, waiting.value?.held]).toEqual([2, true]);
    expect(await waiting.value?.release()).toBe(true);
    await rig.clock.advance(3_000);
    expect(await rig.locks.inspect('k')).toBeNull();
  });

  it('last for the longest TTL that the server may have received', async () => {
    const rig = setUp();
    const released = await rig.locks.acquire('released', { ttl: '1s' });
    const lost = await rig.locks.acquire('lost', { ttl: '1s' });
    const renewals = count(rig.backend, 'renew');
    // Executed, but the response is lost.
    rig.backend.plan = ({ method, nOfMethod }) =>
      method === 'renew' && nOfMethod <= renewals + 2 ? 'after' : undefined;
    await rig.failure(300, released.extend('1h'));
    await rig.failure(300, lost.extend('1h'));
    rig.backend.plan = () => 'before';
    await rig.failure(1_250, released.release());
    await rig.clock.advance(10_000);
    expect(lost.held).toBe(false);
    expect(rig.locks.pendingCleanups).toBe(2);
    rig.backend.plan = [];
    await rig.clock.advance(2_100);
    expect(rig.locks.pendingCleanups).toBe(0);
    expect(await rig.locks.inspect('released')).toBeNull();
    expect(await rig.locks.inspect('lost')).toBeNull();
  });
});

it('a release with a non-retryable error fails at once, and is not sent again', async () => {
  const cause = new BackendError('permission denied', 'denied', { isFinal: true });
  const rig = setUp({ between: (backend) => changed(backend, { release: () => Promise.reject(cause) }) });
  const lease = await rig.locks.acquire('k', { ttl: '10s' });
  expect(await rig.failure(0, lease.release())).toMatchObject({ name: 'LockUnavailableError', cause });
  await rig.clock.advance(10_000);
  expect(count(rig.backend, 'release')).toBe(1);
});

describe('after a retried acquisition', () => {
  /** Acquires with a second request, and then lets every release fail with `error` until `recover` is called. */
  async function holdWithFailingRelease(error: Error, minHold: number) {
    const claims: Claim[] = [];
    let isDown = true;
    const rig = setUp({
      plan: { method: 'claim', call: 1, fault: 'after' },
      between: (inner) =>
        changed(inner, {
          claim(claim) {
            claims.push(claim);
            return inner.claim(claim);
          },
          release: (...args) => (isDown ? Promise.reject(error) : inner.release(...args)),
        }),
    });
    const lease = await rig.within(1_000, rig.locks.acquire('k', { ttl: '20s', minHold }));
    await rig.failure(2_000, lease.release());
    return { rig, other: rig.replica().locks, claim: claims[0]!, recover: () => void (isDown = false) };
  }

  it('a release that is confirmed only in the background keeps the key for its minHold', async () => {
    const { rig, other, recover } = await holdWithFailingRelease(new Error('no response'), 20_000);
    await rig.clock.advance(1_000);
    expect(await other.tryAcquire('k')).toBeNull();
    recover();
    await rig.clock.advance(15_000);
    expect((await other.inspect('k'))?.holders).toMatchObject([{ state: 'lingering' }]);
    await rig.clock.advance(5_000);
  });

  it('a release that fails for good leaves a key with minHold to its ttl', async () => {
    const error = new BackendError('permission denied', 'denied', { isFinal: true });
    const { rig, other } = await holdWithFailingRelease(error, 20_000);
    await rig.clock.advance(5_000);
    expect(await other.tryAcquire('k')).toBeNull();
    await rig.clock.advance(15_000);
  });

  it('a release that fails for good still frees a key without minHold', async () => {
    const error = new BackendError('permission denied', 'denied', { isFinal: true });
    const { rig, other } = await holdWithFailingRelease(error, 0);
    await rig.clock.settle();
    expect(await other.inspect('k')).toBeNull();
  });

  it.each([0, 5_000])(
    'the first claim is denied once the release is confirmed in the background (minHold: %i)',
    async (minHold) => {
      const { rig, claim, recover } = await holdWithFailingRelease(new Error('no response'), minHold);
      recover();
      await rig.clock.advance(6_000);
      await expect(rig.backend.claim(claim)).rejects.toMatchObject({ certainty: 'denied' });
    },
  );
});

it('the late claim of a lost lock with minHold is denied', async () => {
  const claims: Claim[] = [];
  const rig = setUp({
    plan: { method: 'claim', call: 1, fault: 'after' },
    between: (inner) =>
      changed(inner, {
        claim(claim) {
          claims.push(claim);
          return inner.claim(claim);
        },
      }),
  });
  await rig.within(1_000, rig.locks.acquire('k', { minHold: 5_000 }));
  await rig.locks.forceRelease('k');
  await rig.clock.advance(100);
  await expect(rig.backend.claim(claims[0]!)).rejects.toMatchObject({ certainty: 'denied' });
});
