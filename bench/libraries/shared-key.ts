/** Read locks and semaphores, which many callers hold at once. */
import type { LockLibrary, ServerName } from './library.js';

function library(server: ServerName, name: string, load: LockLibrary['load']): LockLibrary {
  return { name, server, load, renews: false };
}

export const sharedOnPostgres: readonly LockLibrary[] = [
  library(
    'durable-postgres',
    'interlock, read lock',
    async () => (await import('./postgres/interlock.js')).openReadLock,
  ),
  library(
    'durable-postgres',
    'interlock, semaphore',
    async () => (await import('./postgres/interlock.js')).openSemaphore,
  ),
  library(
    'durable-postgres',
    'pg_advisory_lock_shared',
    async () => (await import('./postgres/advisory.js')).openSharedAdvisory,
  ),
];

export const sharedOnRedis: readonly LockLibrary[] = [
  library('redis', 'interlock, semaphore', async () => (await import('./interlock.js')).openSemaphore),
  library(
    'redis',
    'redis-semaphore, semaphore',
    async () => (await import('./redis-semaphore.js')).openSemaphore,
  ),
];
