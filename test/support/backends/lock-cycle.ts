import { expect } from '@jest/globals';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { beforeExpiry, checkSafety } from '../before-expiry.js';
import type { BackendFixture } from './backend-fixture.js';
import { busy, ENTRY_TTL_MS, granted, listenTo, untilWoken } from './redis-fixture.js';

/** Acquires, renews, inspects, hands over and evicts a lock in each mode, so that the client parses every kind of reply. */
export async function checkLockCycle(fixture: BackendFixture, backend: LockBackend): Promise<void> {
  for (const mode of ['exclusive', 'shared', 'permits'] as const) {
    const grant = await granted(backend, fixture.claim({ mode }));
    const place = await beforeExpiry(ENTRY_TTL_MS, async () => {
      const waiter = await busy(backend, fixture.claim({ queue: true }));
      const [outcomes, lock] = [await backend.renew([grant]), await backend.inspect('trial:key')];
      checkSafety(() => {
        expect(waiter.busy).toEqual({ holder: grant.claim.owner, expiresInMs: expect.any(Number), ahead: 0 });
        expect(outcomes).toEqual(['renewed']);
        expect(lock).toMatchObject({ mode, holders: [{ fence: grant.fence }] });
      });
      expect(lock?.waiting).toBe(1);
      return waiter;
    });
    const listener = listenTo(place);
    expect(await backend.release(grant)).toBe('released');
    expect(await untilWoken(listener)).toBe(1);
    expect(await place.retry()).toMatchObject({ fence: expect.any(BigInt) });
    expect(await backend.evict('trial:key')).toBe(true);
  }
}
