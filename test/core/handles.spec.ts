import { describe, expect, it } from '@jest/globals';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { LockConfigurationError, LockLostError } from '../../lib/common/errors/errors.js';
import { FAULTS } from '../../lib/testing/faulty-backend.js';
import { changed, count, got, setUp } from '../support/apps/rig.js';

const NO_HANDLE = 'Invalid lease handle; pass the result of lease.handle() unchanged.';

describe('a handle', () => {
  it('is adopted and released elsewhere', async () => {
    const rig = setUp();
    const there = rig.replica();
    const lease = await rig.locks.acquire('seat', { ttl: '1s', renew: false });
    const handle = lease.handle();
    expect(handle).toMatch(/^[A-Za-z0-9_-]+$/);
    const adopted = await there.locks.adopt(handle);
    expect(adopted).toMatchObject({ key: 'seat', fence: lease.fence, held: true });
    await rig.clock.advance(10_000);
    expect(adopted.held).toBe(true);
    expect(await rig.locks.tryAcquire('seat')).toBeNull();
    expect(await adopted.release()).toBe(true);
    expect(await lease.release()).toBe(false);
  });

  it('a late claim of its owner is denied after the release', async () => {
    const rig = setUp();
    const there = rig.replica();
    const lease = await rig.locks.acquire('seat', { ttl: '1s', renew: false });
    const adopted = await there.locks.adopt(lease.handle());
    await adopted.release();
    await rig.clock.settle();
    // The handle does not record claims in flight, so its owner is always abandoned.
    expect(count(there.backend, 'abandon')).toBe(1);
    expect(await rig.locks.inspect('seat')).toBeNull();
  });

  it('the issuer does not release the lock when its own lease expires', async () => {
    const rig = setUp();
    const there = rig.replica();
    const lease = await rig.locks.acquire('seat', { ttl: '1s', renew: false });
    const { signal } = lease;
    const adopted = await there.locks.adopt(lease.handle());
    await rig.clock.advance(1_000);
    expect(signal.aborted).toBe(true);
    expect(count(rig.backend, 'abandon', 'release')).toBe(0);
    expect((await rig.locks.inspect('seat'))?.holders).toMatchObject([{ fence: adopted.fence }]);
    expect(await adopted.release()).toBe(true);
  });

  it.each(['expires', 'is shut down'])(
    'stays held when an earlier adoption without renewal %s',
    async (end) => {
      const rig = setUp();
      const there = rig.replica();
      const handle = (await rig.locks.acquire('page', { ttl: '1s', renew: false })).handle();
      await there.locks.adopt(handle, { renew: false });
      const latest = await rig.locks.adopt(handle, { renew: false });
      await latest.extend('10s');
      await (end === 'expires' ? rig.clock.advance(5_000) : there.locks.stop());
      expect(await rig.replica().locks.tryAcquire('page')).toBeNull();
      expect(await latest.release()).toBe(true);
    },
  );

  it('that is adopted without renewal reports work that outlasts it, and frees its key', async () => {
    const rig = setUp();
    const there = rig.replica();
    const handle = (await rig.locks.acquire('page', { ttl: '1s', renew: false })).handle();
    const { signal } = await there.locks.adopt(handle, { renew: false });
    await rig.clock.advance(1_001);
    expect([signal.aborted, await rig.locks.inspect('page')]).toEqual([true, null]);
    expect(there.events.filter(({ type }) => type === 'lost')).toHaveLength(1);
  });

  it('survives the shutdown of its issuer', async () => {
    const rig = setUp();
    const there = rig.replica();
    const lease = await rig.locks.acquire('seat', { ttl: '1s', renew: false });
    const handle = lease.handle();
    await rig.locks.stop();
    expect(lease.signal.reason).toMatchObject({ reason: 'shutdown' });
    const adopted = await there.locks.adopt(handle);
    await rig.clock.advance(5_000);
    expect(await adopted.release()).toBe(true);
  });

  it('carries several keys, every mode and an extended TTL', async () => {
    const rig = setUp();
    const there = rig.replica();
    const both = await rig.locks.acquire(['b', 'a'], { renew: false, permits: 5, take: 2 });
    await both.extend('7s');
    const adopted = await there.locks.adopt(both.handle(), { renew: false });
    expect(adopted.keys).toEqual(['a', 'b']);
    expect(adopted.fences).toEqual(both.fences);
    expect(adopted.expiresInMs).toBe(7_000 - 72);
    expect(await rig.locks.tryAcquire('a', { permits: 5, take: 4 })).toBeNull();
    expect(await adopted.release()).toBe(true);
    const shared = await rig.locks.acquire('s', { mode: 'shared', renew: false });
    const reader = await there.locks.adopt(shared.handle());
    expect(await rig.locks.tryAcquire('s')).toBeNull();
    expect(await reader.release()).toBe(true);
  });

  it('outlives the scope of its lease, which releases only untransferred locks', async () => {
    const rig = setUp();
    const there = rig.replica();
    const options = { ttl: '10s', renew: false, onLost: 'throw' } as const;
    const handle = await rig.locks.using(['a', 'b'], options, async (outer) => {
      await rig.locks.using('a', () => undefined);
      return outer.handle();
    });
    expect(rig.locks.gauges.held).toBe(0);
    const adopted = await there.locks.adopt(handle);
    await rig.locks.stop();
    await rig.clock.advance(15_000);
    expect(adopted.held).toBe(true);
    expect(count(rig.backend, 'release', 'abandon')).toBe(0);
    expect(await adopted.release()).toBe(true);
    // An explicit release still works.
    const lease = await there.locks.acquire('a', { renew: false });
    expect(lease.handle()).not.toBe('');
    expect(await lease.release()).toBe(true);
    expect(await there.locks.inspect('a')).toBeNull();
  });

  it('carries the rest of a minHold', async () => {
    const rig = setUp();
    const there = rig.replica();
    const lease = await rig.locks.acquire('k', { ttl: '10s', renew: false, minHold: '8s' });
    await rig.clock.advance(1_000);
    const adopted = await there.locks.adopt(lease.handle());
    await rig.clock.advance(1_000);
    expect(await adopted.release()).toBe(true);
    await rig.clock.advance(5_900);
    expect(await there.locks.tryAcquire('k')).toBeNull();
    await rig.clock.advance(200);
    const next = await got(there.locks.tryAcquire('k'));
    await next.release();
  });

  it('is rejected as lost if its owner no longer holds the lock', async () => {
    const rig = setUp();
    const lease = await rig.locks.acquire('k', { ttl: '1s', renew: false });
    const handle = lease.handle();
    await rig.clock.advance(1_500);
    await expect(rig.locks.adopt(handle)).rejects.toEqual(
      new LockLostError('The lock "k" is no longer held by the owner of this handle; acquire it again.', {
        key: 'k',
        reason: 'gone',
        fence: lease.fence,
      }),
    );
    expect(rig.locks.gauges.held).toBe(0);
  });

  it.each(FAULTS)('is not adopted unless the server confirms it (%s)', async (fault) => {
    const rig = setUp();
    const there = rig.replica({ plan: { method: 'renew', call: 1, fault } });
    const lease = await rig.locks.acquire('k', { renew: false });
    expect(await rig.failure(1_250, there.locks.adopt(lease.handle()))).toMatchObject({
      name: 'LockUnavailableError',
      message: expect.stringMatching(/^Could not adopt "k": /),
    });
    expect(there.locks.gauges.held).toBe(0);
    const adopted = await there.locks.adopt(lease.handle());
    expect(await adopted.release()).toBe(true);
  });

  it('is not adopted if the response took longer than the TTL', async () => {
    const rig = setUp();
    const there = rig.replica({
      between: (inner) =>
        changed(inner, {
          renew: async (...args: Parameters<typeof inner.renew>) => {
            const answer = await inner.renew(...args);
            rig.clock.skip(400);
            return answer;
          },
        }),
    });
    const lease = await rig.locks.acquire('k', { ttl: 300, renew: false });
    await expect(there.locks.adopt(lease.handle())).rejects.toMatchObject({ name: 'LockUnavailableError' });
    expect(there.locks.gauges.held).toBe(0);
  });

  it('is not adopted while the service shuts down', async () => {
    const rig = setUp();
    const there = rig.replica({
      between: (inner) =>
        changed(inner, {
          renew: async (...args: Parameters<typeof inner.renew>) => {
            const answer = await inner.renew(...args);
            stopping = there.locks.stop();
            return answer;
          },
        }),
    });
    let stopping: Promise<void> | undefined;
    const lease = await rig.locks.acquire('k', { renew: false });
    const adopting = rig.watch(there.locks.adopt(lease.handle()));
    await rig.clock.advance(1_000);
    await stopping;
    expect(adopting.error).toMatchObject({ name: 'LockUnavailableError' });
    expect(await lease.release()).toBe(true);
  });

  it.each([
    ['', NO_HANDLE],
    ['seat:12', NO_HANDLE],
    [undefined, NO_HANDLE],
    [{}, NO_HANDLE],
    [encode([]), NO_HANDLE],
    [encode([1]), NO_HANDLE],
    [encode([2, ['k', 'interlock:k', 'o', 'exclusive', 1, 1, 1_000, '1']]), NO_HANDLE],
    [encode([1, ['k', 'interlock:k', 'o', 'exclusive', 1, 1, 1_000, '-1']]), NO_HANDLE],
    [encode([1, ['k', 'interlock:k', 'o', 'exclusive', 1, 1, '1000', '1']]), NO_HANDLE],
    [encode([1, ['k', 'interlock:k', 'o', 'exclusive', 1, 1, -1_000, '1']]), NO_HANDLE],
    [encode([1, ['k', 'interlock:k', 'o', 'exclusive', 1, 1, 1_000, '1', null, -1]]), NO_HANDLE],
    [encode([1, ['k', 'interlock:k', 'o', 'any', 1, 1, 1_000, '1']]), NO_HANDLE],
    [encode([1, ['k', 'interlock:k', 'o p', 'exclusive', 1, 1, 1_000, '1']]), NO_HANDLE],
    [encode([1, ['k', 'interlock:k', 'o', 'exclusive', 1, 1, 1_000, '1'], 'x']), NO_HANDLE],
  ])('%j is rejected', async (handle, message) => {
    const { locks, backend } = setUp();
    await expect(locks.adopt(handle as string)).rejects.toThrow(new LockConfigurationError(message));
    expect(backend.calls).toEqual([]);
  });

  it('is rejected for another prefix or a mismatched key', async () => {
    const rig = setUp();
    const other = rig.replica({ prefix: 'other' });
    const lease = await other.locks.acquire('k', { renew: false });
    const message =
      'The handle of "k" is from a service with another prefix; adopt it where the prefix is the same.';
    await expect(rig.locks.adopt(lease.handle())).rejects.toThrow(new LockConfigurationError(message));
    const forged = encode([1, ['k', 'interlock:j{x}\0', 'o', 'exclusive', 1, 1, 1_000, '1']]);
    await expect(rig.locks.adopt(forged)).rejects.toThrow(new LockConfigurationError(message));
    expect(rig.backend.calls).toEqual([]);
    await lease.release();
  });

  it('adopt rejects invalid options', async () => {
    const { locks } = setUp();
    const lease = await locks.acquire('k');
    await expect(locks.adopt(lease.handle(), { renew: 'no' } as never)).rejects.toThrow(
      new LockConfigurationError('renew is "no"; expected true or false.'),
    );
    await expect(locks.adopt(lease.handle(), { ttl: '1m' } as never)).rejects.toThrow(
      new LockConfigurationError('There is no option "ttl" of adopt; expected one of: renew, once.'),
    );
    await lease.release();
  });

  it('is not reported as lost if the server could not check it', async () => {
    const rig = setUp();
    const unsure = rig.replica({ between: (inner) => changed(inner, { renew: async () => ['unknown'] }) });
    const lease = await rig.locks.acquire('k');
    await expect(unsure.locks.adopt(lease.handle())).rejects.toMatchObject({ name: 'LockUnavailableError' });
  });

  it("carries the backend's ticket to the adopter", async () => {
    const between = (inner: LockBackend) =>
      changed(inner, {
        claim: async (claim) => ({ ...(await inner.claim(claim)), ticket: 7 }),
        renew: async (grants) => (grants[0]?.ticket === 7 ? inner.renew(grants) : ['gone']),
      });
    const rig = setUp({ between });
    const lease = await rig.locks.acquire('k');
    expect((await rig.replica({ between }).locks.adopt(lease.handle())).fence).toBe(lease.fence);
  });

  it('that a nested call has issued still lets the outer call see the expiry', async () => {
    const { locks, clock } = setUp();
    await locks.using('k', { renew: false, ttl: 1_000 }, async ({ signal }) => {
      await locks.using('k', (inner) => inner.handle());
      await clock.advance(1_000);
      expect(signal.aborted).toBe(true);
    });
  });
});

function encode(value: unknown): string {
  return Buffer.from(JSON.stringify(value)).toString('base64url');
}
