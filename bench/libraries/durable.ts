/** The SQL locks of the production profile. `bare` has one statement to acquire and one to release. */
import { libraryOn, type LockLibrary } from './library.js';

export const ADVISORY = 'advisory lock';

export const onDurablePostgres: readonly LockLibrary[] = [
  libraryOn(
    'durable-postgres',
    'interlock',
    async () => (await import('./postgres/interlock.js')).openInterlock,
  ),
  libraryOn(
    'durable-postgres',
    'interlock, 4 connections',
    async () => (await import('./postgres/interlock.js')).openSmallPool,
  ),
  libraryOn('durable-postgres', 'bare', async () => (await import('./postgres/bare.js')).openBare),
  libraryOn('durable-postgres', ADVISORY, async () => (await import('./postgres/advisory.js')).openAdvisory),
  libraryOn('durable-postgres', 'verrou', async () => (await import('./postgres/verrou.js')).openVerrou),
];

export const onDurableMariadb: readonly LockLibrary[] = [
  libraryOn(
    'durable-mariadb',
    'interlock',
    async () => (await import('./mariadb/interlock.js')).openInterlock,
  ),
  libraryOn('durable-mariadb', 'bare', async () => (await import('./mariadb/bare.js')).openBare),
  libraryOn('durable-mariadb', ADVISORY, async () => (await import('./mariadb/get-lock.js')).openGetLock),
];
