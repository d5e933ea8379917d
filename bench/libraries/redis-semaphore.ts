import { Redis } from 'ioredis';
import { Mutex, Semaphore, type LockOptions } from 'redis-semaphore';
import { PERMITS, type OpenLocks } from './library.js';

export const openRedisSemaphore = through((client, key, options) => new Mutex(client, key, options));

export const openSemaphore = through((client, key, options) => new Semaphore(client, key, PERMITS, options));

function through(create: (client: Redis, key: string, options: LockOptions) => Mutex): OpenLocks {
  return (url, ttlMs) => {
    const client = new Redis(url);
    return Promise.resolve({
      async acquire(key) {
        let held = true;
        const onLockLost = (): void => {
          held = false;
        };
        const lock = create(client, key, { lockTimeout: ttlMs, acquireTimeout: Infinity, onLockLost });
        await lock.acquire();
        return async () => {
          await lock.release();
          return held;
        };
      },
      close: () => client.quit(),
    });
  };
}
