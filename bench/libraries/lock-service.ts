import { LockService, type LockBackend, type LockOptions, type LockSettings } from 'nestjs-interlock';
import type { OpenLocks } from './library.js';

function assertHeld(wasHeld: boolean): void {
  if (!wasHeld) throw new Error('A lock was lost before its release.');
}

async function doNothing(): Promise<void> {}

/** Uses `LockService` without a Nest application. */
export function through(
  backendAt: (url: string) => LockBackend,
  settings: LockSettings = {},
  options?: LockOptions,
): OpenLocks {
  return async (url, ttlMs) => {
    const locks = new LockService(backendAt(url), {
      prefix: 'interlock',
      ttl: ttlMs,
      ...settings,
    });
    await locks.start();
    return {
      async acquire(key) {
        const lease = await locks.acquire(key, options);
        return () => lease.release().then(assertHeld);
      },
      cycle: (key) => locks.using(key, options ?? {}, doNothing),
      close: () => locks.stop(),
    };
  };
}
