import { describe, expect, it } from '@jest/globals';
import { setUp } from '../support/apps/rig.js';

describe('adopting a handle once', () => {
  it.each(['claim', 'renew'] as const)(
    'can be retried elsewhere after a failed %s, which is not reported as a duplicate',
    async (method) => {
      const rig = setUp();
      const failing = rig.replica({ plan: { call: 1, method, fault: 'before' } });
      const issued = await rig.locks.acquire('k', { renew: false });
      const handle = issued.handle();

      const error = await rig.failure(1_000, failing.locks.adopt(handle));
      expect(error).toMatchObject({ name: 'LockUnavailableError' });

      const adopted = await rig.replica().locks.adopt(handle);
      expect(adopted.fence).toBe(issued.fence);
      await adopted.release();
      // the marker of the adoption lingers for one TTL
      await rig.clock.advance(60_000);
    },
  );

  it('refuses a second adopter as a duplicate for as long as the first one works', async () => {
    const rig = setUp({ ttl: 1_000 });
    const handle = (await rig.locks.acquire('k', { renew: false })).handle();
    const adopted = await rig.replica({ ttl: 1_000 }).locks.adopt(handle);
    await rig.clock.advance(5_000);
    await expect(rig.locks.adopt(handle)).rejects.toMatchObject({
      name: 'LockTimeoutError',
      key: 'k',
    });
    expect(adopted.signal.aborted).toBe(false);
    await adopted.release();
    await rig.clock.advance(2_000);
  });

  it.each([
    [{}, 'LockLostError'],
    [{ once: true }, 'LockTimeoutError'],
  ])('answers a retry with %j after the first adopter has released with %s', async (options, name) => {
    const rig = setUp({ ttl: 1_000 });
    const handle = (await rig.locks.acquire('k', { renew: false })).handle();
    await (await rig.replica({ ttl: 1_000 }).locks.adopt(handle, options)).release();
    const next = await rig.locks.acquire('k');
    await expect(rig.locks.adopt(handle, options)).rejects.toMatchObject({ name, key: 'k' });
    await next.release();
    await rig.clock.advance(2_000);
  });

  it.each([{ renew: false }, { once: false }])('admits every caller with %j', async (options) => {
    const rig = setUp();
    const handle = (await rig.locks.acquire('k', { renew: false })).handle();
    const leases = [await rig.replica().locks.adopt(handle, options), await rig.locks.adopt(handle, options)];
    expect(leases.map(({ held }) => held)).toEqual([true, true]);
    for (const lease of leases) await lease.release();
  });
});
