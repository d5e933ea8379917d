/** Read locks and semaphores, which many callers hold at once. */
import { libraryOn, type LockLibrary } from './library.js';

export const sharedOnPostgres: readonly LockLibrary[] = [
  libraryOn(
    'durable-postgres',
    'interlock, read lock',
    async () => (await import('./postgres/interlock.js')).openReadLock,
  ),
  libraryOn(
    'durable-postgres',
    'interlock, semaphore',
    async () => (await import('./postgres/interlock.js')).openSemaphore,
  ),
  libraryOn(
    'durable-postgres',
    'pg_advisory_lock_shared',
    async () => (await import('./postgres/advisory.js')).openSharedAdvisory,
  ),
];

export const sharedOnRedis: readonly LockLibrary[] = [
  libraryOn('redis', 'interlock, semaphore', async () => (await import('./interlock.js')).openSemaphore),
  libraryOn(
    'redis',
    'redis-semaphore, semaphore',
    async () => (await import('./redis-semaphore.js')).openSemaphore,
  ),
];
