import { onDurableMariadb, onDurablePostgres } from './durable.js';
import { idOf, libraryOn, WITH_REPLICA, type LockLibrary } from './library.js';
import { sharedOnPostgres, sharedOnRedis } from './shared-key.js';

export const interlock = libraryOn(
  'redis',
  'interlock',
  async () => (await import('./interlock.js')).openInterlock,
);

/** The same settings, on a primary that has a replica. By default, a grant waits for its acknowledgement. */
const withReplica: LockLibrary = { ...interlock, name: WITH_REPLICA, server: 'replicated' };

export const onQuorum = libraryOn(
  'quorum',
  'interlock, Redlock',
  async () => (await import('./interlock.js')).openRedlock,
);

export const withLocalHandoff = libraryOn(
  'redis',
  'interlock, localHandoff',
  async () => (await import('./interlock.js')).openWithLocalHandoff,
);

/** The minimal lock, which is the baseline. */
export const bare = libraryOn('redis', 'bare', async () => (await import('./bare.js')).openBare);

/** A typical hand-written lock. */
export const fastPolling = libraryOn(
  'redis',
  'bare, 10 ms polling',
  async () => (await import('./bare.js')).openImpatient,
);

export const redisSemaphore = libraryOn(
  'redis',
  'redis-semaphore',
  async () => (await import('./redis-semaphore.js')).openRedisSemaphore,
);

/** The other lock libraries for Redis. */
export const peers: readonly LockLibrary[] = [
  redisSemaphore,
  libraryOn('redis', 'redlock', async () => (await import('./redlock.js')).openRedlock),
  libraryOn(
    'redis',
    'redlock-universal',
    async () => (await import('./redlock-universal.js')).openRedlockUniversal,
  ),
  libraryOn('redis', 'verrou', async () => (await import('./verrou.js')).openVerrou),
  {
    ...libraryOn('redis', 'node-redisson', async () => (await import('./node-redisson.js')).openNodeRedisson),
    leaksTimers: true,
  },
];

/** The rows of a comparison on Redis. */
export const onRedis: readonly LockLibrary[] = [interlock, withReplica, bare, ...peers];

const allLibraries = [
  ...onRedis,
  onQuorum,
  withLocalHandoff,
  fastPolling,
  ...sharedOnRedis,
  ...sharedOnPostgres,
  ...onDurablePostgres,
  ...onDurableMariadb,
];

export function libraryOf(id: string): LockLibrary {
  const library = allLibraries.find((candidate) => idOf(candidate) === id);
  if (!library) throw new Error(`There is no library "${id}".`);
  return library;
}
