import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it } from '@jest/globals';
import type { Grant, LockBackend, RenewOutcome } from '../../lib/spi/lock-backend.js';
import { memory } from '../../lib/backends/memory/index.js';
import { Locks } from '../../lib/core/locks.js';
import { ManualClock } from '../../lib/testing/manual-clock.js';
import { changed, count, setUp, type Replica, type Rig } from '../support/apps/rig.js';
import { until } from '../support/until.js';

/** Records and delays the renewals of a backend. */
class Renewals {
  /** Owners that have a renewal in flight. */
  readonly inFlight = new Set<string>();
  overlaps = 0;
  batches: number[] = [];
  readonly sentAtMs: number[] = [];
  clock = new ManualClock();

  /** @param latencyMs how long each takes */
  constructor(private readonly latencyMs: number) {}

  watch = (inner: LockBackend): LockBackend =>
    changed(inner, {
      renew: async (grants: readonly Grant[]): Promise<readonly RenewOutcome[]> => {
        this.batches.push(grants.length);
        this.sentAtMs.push(this.clock.now());
        for (const { claim } of grants) {
          if (this.inFlight.has(claim.owner)) this.overlaps++;
          this.inFlight.add(claim.owner);
        }
        const answer = await inner.renew(grants);
        await this.sleep();
        for (const { claim } of grants) this.inFlight.delete(claim.owner);
        return answer;
      },
    });

  private sleep(): Promise<void> {
    return new Promise((resolve) => {
      this.clock.setTimer(resolve, this.latencyMs);
    });
  }
}

function watched(latencyMs: number): Rig & Replica & { renewals: Renewals } {
  const renewals = new Renewals(latencyMs);
  const rig = setUp({ between: renewals.watch });
  renewals.clock = rig.clock;
  return Object.assign(rig, { renewals });
}

describe('renewals', () => {
  it('of 1,000 leases take at most 10 calls per interval and are all on time', async () => {
    const rig = setUp();
    for (let n = 0; n < 1_000; n++) {
      await rig.locks.acquire(`k${n}`, { ttl: '30s' });
      // Spreads the acquisitions over one interval.
      if (n % 10 === 0) rig.clock.skip(100);
    }
    await rig.clock.advance(30_000);
    const before = count(rig.backend, 'renew');
    await rig.clock.advance(60_000);
    expect(rig.locks.gauges.held).toBe(1_000);
    const ticks = 6;
    expect(count(rig.backend, 'renew') - before).toBeLessThanOrEqual(10 * ticks);
    const sizes = rig.backend.calls.filter(({ method }) => method === 'renew').map(({ size }) => size);
    expect(Math.max(...sizes)).toBeGreaterThanOrEqual(200);
    expect(rig.events.filter(({ type }) => type === 'lost')).toEqual([]);
  });

  it('never overlap, however slow the server is', async () => {
    const made = watched(200);
    const { renewals } = made;
    const leases = [];
    for (let n = 0; n < 20; n++) {
      leases.push(await made.locks.acquire(`k${n}`, { ttl: '1s' }));
      await made.clock.advance(7);
    }
    await made.clock.advance(20_000);
    expect(renewals.overlaps).toBe(0);
    expect(leases.every(({ held }) => held)).toBe(true);
    expect(renewals.batches.length).toBeLessThan(150);
    await made.within(1_000, Promise.all(leases.map((lease) => lease.release())));
  });

  it.each([20, 21, 50, 100])('cause no hot loop with a TTL of %i ms', async (ttl) => {
    const rig = setUp();
    const lease = await rig.locks.acquire('k', { ttl });
    await rig.clock.advance(1_000);
    // One per third of the TTL, with a margin for timer resolution.
    expect(count(rig.backend, 'renew')).toBeLessThanOrEqual((1_000 / ttl) * 3 * 1.5);
    expect(lease.held).toBe(true);
    await lease.release();
  });

  it('cause no hot loop while the server fails', async () => {
    const rig = setUp();
    rig.backend.plan = ({ method }) => (method === 'renew' ? 'before' : undefined);
    const lease = await rig.locks.acquire('k', { ttl: 20 });
    const { signal } = lease;
    const long = await rig.locks.acquire('l', { ttl: '10m' });
    await rig.clock.advance(300_000);
    expect(signal.aborted).toBe(true);
    expect(long.held).toBe(true);
    expect(count(rig.backend, 'renew')).toBeLessThanOrEqual(10);
  });

  it('none after the release', async () => {
    const rig = setUp();
    const lease = await rig.locks.acquire('k', { ttl: '1s' });
    await rig.clock.advance(5_000);
    await lease.release();
    const before = rig.backend.calls.length;
    await rig.clock.advance(60_000);
    expect(rig.backend.calls).toHaveLength(before);
  });

  it('none after a release by the loss listener of another lease in the same tick', async () => {
    const rig = setUp();
    const renewed = await rig.locks.acquire('renewed', { ttl: '3s' });
    const ending = await rig.locks.acquire('ending', { ttl: '1s', renew: false });
    ending.signal.addEventListener('abort', () => void renewed.release());
    await rig.clock.advance(1_100);
    expect(count(rig.backend, 'release')).toBe(1);
    expect(count(rig.backend, 'renew')).toBe(0);
  });

  it("run outside any caller's async context", async () => {
    const requests = new AsyncLocalStorage<string>();
    const seen: unknown[] = [];
    const inner = memory();
    const renew: typeof inner.renew = async (grants) => {
      seen.push(requests.getStore());
      return inner.renew(grants);
    };
    const locks = new Locks(changed(inner, { renew }));
    const lease = await requests.run('the first', () => locks.acquire('k', { ttl: 150 }));
    await until(() => seen.length > 1, 'two renewals');
    expect(seen).toEqual(seen.map(() => undefined));
    await lease.release();
    await locks.stop();
  });

  it('none after an acquisition that failed, timed out or was aborted', async () => {
    const rig = setUp();
    const holder = rig.replica();
    const lease = await holder.locks.acquire('k', { ttl: '1h' });
    const abort = new AbortController();
    const refused = [
      rig.locks.tryAcquire('k', { ttl: '1s' }),
      rig.locks.acquire('k', { ttl: '1s', wait: 100 }).catch(() => null),
      rig.locks.acquire('k', { ttl: '1s', signal: abort.signal }).catch(() => null),
    ];
    await rig.clock.advance(200);
    abort.abort();
    expect(await Promise.all(refused)).toEqual([null, null, null]);
    await rig.clock.advance(60_000);
    expect(count(rig.backend, 'renew')).toBe(0);
    await lease.release();
  });

  it('a release awaits the renewal in flight, so that it cannot revive the key', async () => {
    const made = watched(100);
    const { renewals } = made;
    const lease = await made.locks.acquire('k', { ttl: '3s' });
    await made.clock.advance(1_000);
    expect(renewals.inFlight.size).toBe(1);
    const released = made.watch(lease.release());
    await made.clock.advance(50);
    expect(count(made.backend, 'release')).toBe(0);
    await made.clock.advance(50);
    expect(released.value).toBe(true);
    expect(renewals.inFlight.size).toBe(0);
    expect(await made.locks.inspect('k')).toBeNull();
  });

  it('on an unresponsive server do not delay those on another', async () => {
    const made = setUp({
      between: (inner) =>
        changed(inner, {
          serverOf: (key: string) => key.endsWith('silent'),
          renew: (grants) =>
            grants.some(({ claim }) => claim.key.endsWith('silent'))
              ? new Promise<never>(() => {})
              : inner.renew(grants),
        }),
    });
    const lease = await made.locks.acquire('k', { ttl: '3s' });
    const lost = await made.locks.acquire('silent', { ttl: '3s' });
    await made.clock.advance(10_000);
    expect([lease.held, lost.held]).toEqual([true, false]);
    await made.within(1, lease.release());
  });

  it('a release awaits a hanging renewal for at most one call timeout', async () => {
    const rig = setUp({ plan: { method: 'renew', call: 1, fault: 'hang' }, callTimeout: 500 });
    const lease = await rig.locks.acquire('k', { ttl: '30s' });
    await rig.clock.advance(10_000);
    const startMs = rig.clock.now();
    const released = rig.watch(lease.release());
    await rig.clock.advance(1_000);
    expect(released.value).toBe(true);
    expect(released.atMs - startMs).toBeLessThanOrEqual(500);
  });

  it('concurrent extensions are serialized, and the later one wins', async () => {
    const made = watched(100);
    const { renewals } = made;
    const lease = await made.locks.acquire('k', { ttl: '3s' });
    await made.clock.advance(1_000);
    expect(renewals.inFlight.size).toBe(1);
    const extensions = [10, 20, 30, 40].map((seconds) => made.watch(lease.extend(`${seconds}s`)));
    await made.clock.advance(2_000);
    expect(extensions.map(({ settled, error }) => [settled, error])).toEqual(
      Array(4).fill([true, undefined]),
    );
    expect(renewals.overlaps).toBe(0);
    expect((await made.locks.inspect('k'))?.holders[0]?.expiresInMs).toBeGreaterThan(35_000);
    await made.within(500, lease.release());
  });

  it('an extension during a release, and a release during an extension, do not revive the key', async () => {
    const made = watched(100);
    const { renewals } = made;
    const one = await made.locks.acquire('one', { ttl: '3s' });
    const extended = made.watch(one.extend('1h'));
    const released = made.watch(one.release());
    await made.clock.advance(300);
    expect([extended.error, released.value]).toEqual([expect.anything(), true]);
    expect(await made.locks.inspect('one')).toBeNull();

    const two = await made.locks.acquire('two', { ttl: '3s' });
    await made.clock.advance(1_000);
    expect(renewals.inFlight.size).toBe(1);
    const late = made.watch(two.extend('1h'));
    const freed = made.watch(two.release());
    await made.clock.advance(300);
    expect(freed.value).toBe(true);
    expect(late.error).toMatchObject({
      name: 'LockError',
      message: 'The lock "two" has already been released.',
    });
    expect(await made.locks.inspect('two')).toBeNull();
    expect(renewals.overlaps).toBe(0);
  });

  it('a revalidation requested during a renewal runs after it', async () => {
    const made = watched(100);
    const { renewals } = made;
    const lease = await made.locks.acquire('k', { ttl: '30s' });
    const { signal } = lease;
    await made.clock.advance(10_050);
    expect(renewals.inFlight.size).toBe(1);
    await made.replica().locks.forceRelease('k');
    await made.clock.advance(200);
    expect(signal.reason).toMatchObject({ reason: 'gone' });
  });

  it('a response after the timeout still counts from when its request was sent', async () => {
    // Longer than the call timeout for this TTL.
    const made = watched(300);
    const lease = await made.locks.acquire('k', { ttl: '1s' });
    await made.clock.advance(10_000);
    expect(lease.held).toBe(true);
    expect(lease.expiresInMs).toBeLessThan(700);
    await made.within(2_000, lease.release());
    await made.clock.advance(300);
  });

  it('a late response does not lengthen a lease that was since shortened', async () => {
    const made = watched(600);
    const { renewals } = made;
    const lease = await made.locks.acquire('k', { ttl: '2s' });
    await made.clock.advance(667 + 501);
    expect(renewals.inFlight.size).toBe(1);
    made.backend.plan = ({ method }) => (method === 'renew' ? 'hang-after' : undefined);
    const shortened = made.watch(lease.extend(100));
    await made.clock.advance(99);
    expect(lease.held).toBe(false);
    await made.clock.advance(2_000);
    expect(shortened.error).toBeDefined();
  });

  it('a timed-out renewal may still arrive, so only its shorter TTL is relied on', async () => {
    const rig = setUp();
    const lease = await rig.locks.acquire('k', { ttl: '3s' });
    rig.backend.plan = ({ method }) => (method === 'renew' ? 'hang' : undefined);
    await rig.clock.advance(1_500);
    rig.backend.plan = () => undefined;
    const extended = rig.watch(lease.extend('60s'));
    await rig.clock.advance(1_000);
    expect(extended.settled).toBe(true);
    expect(lease.expiresInMs).toBeLessThanOrEqual(3_000);
    const before = count(rig.backend, 'renew');
    await rig.clock.advance(60_000);
    expect(lease.held).toBe(true);
    // One per second, according to the shorter TTL.
    expect(count(rig.backend, 'renew') - before).toBeGreaterThanOrEqual(55);
    expect(count(rig.backend, 'renew') - before).toBeLessThanOrEqual(80);
    await lease.release();
  });

  it('treat a malformed response as an unknown outcome', async () => {
    for (const rubbish of [undefined, null, [], 'renewed', {}, ['maybe'], [undefined]]) {
      let calls = 0;
      const rig = setUp({
        between: (inner) =>
          changed(inner, {
            renew: async (grants: readonly Grant[]) =>
              ++calls % 2 === 1 ? (rubbish as RenewOutcome[]) : inner.renew(grants),
          }),
      });
      const lease = await rig.locks.acquire('k', { ttl: '1s' });
      await rig.clock.advance(5_000);
      expect([calls > 5, lease.held]).toEqual([true, true]);
      expect(await lease.release()).toBe(true);
    }
  });

  it('one lease that is gone does not end the others of its batch', async () => {
    const rig = setUp();
    const leases = [];
    for (let n = 0; n < 50; n++) leases.push(await rig.locks.acquire(`k${n}`, { ttl: '3s' }));
    const silent = rig.replica();
    await silent.locks.start();
    for (let n = 0; n < 50; n += 10) await silent.locks.forceRelease(`k${n}`);
    await rig.clock.advance(10_000);
    expect(leases.map(({ held }) => held)).toEqual(leases.map((_, n) => n % 10 !== 0));
  });

  it.each(['gone', 'unknown'] as const)(
    'do not extend the lease with a late response of %s',
    async (outcome) => {
      const rig: Rig & Replica = setUp({
        between: (inner) => changed(inner, { renew: () => rig.sleep(300).then(() => [outcome]) }),
      });
      const lease = await rig.locks.acquire('k', { ttl: 1_000 });
      await rig.clock.advance(1_000);
      expect(lease.held).toBe(false);
      await rig.clock.advance(300);
    },
  );
});
