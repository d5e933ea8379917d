import { idOf, type LockLibrary, type LibraryGroup } from './library.js';
import { databases } from './databases.js';
import { movedTo, onDurableMariadb, onDurablePostgres } from './durable.js';
import { etcdctl, onEtcd } from './etcd.js';
import { onMongodb } from './mongodb.js';
import { onQuorum } from './quorum.js';
import { safeties } from './safeties.js';
import { sharedOnPostgres, sharedOnRedis } from './shared-key.js';
import { onZookeeper, watch } from './zookeeper.js';

export const interlock: LockLibrary = {
  name: 'interlock',
  server: 'redis',
  load: async () => (await import('./interlock.js')).openInterlock,
  renews: true,
};

/** The minimal lock, which is the baseline. */
export const bare: LockLibrary = {
  name: 'bare',
  server: 'redis',
  load: async () => (await import('./bare.js')).openBare,
  renews: false,
};

export const libraries: readonly LockLibrary[] = [
  interlock,
  bare,
  {
    name: 'redlock',
    server: 'redis',
    load: async () => (await import('./redlock.js')).openRedlock,
    renews: true,
  },
  {
    name: 'redlock-universal',
    server: 'redis',
    load: async () => (await import('./redlock-universal.js')).openRedlockUniversal,
    renews: true,
  },
  {
    name: 'redis-semaphore',
    server: 'redis',
    load: async () => (await import('./redis-semaphore.js')).openRedisSemaphore,
    renews: true,
  },
  {
    name: 'verrou',
    server: 'redis',
    load: async () => (await import('./verrou.js')).openVerrou,
    renews: false,
  },
  {
    name: 'node-redisson',
    server: 'redis',
    load: async () => (await import('./node-redisson.js')).openNodeRedisson,
    renews: true,
    leaksTimers: true,
  },
];

/** The lower bound for handoffs. */
export const blpop: LockLibrary = {
  name: 'BLPOP',
  server: 'redis',
  load: async () => (await import('./blpop.js')).openBlpop,
  renews: false,
};

/** With local handoff, for hot keys. */
export const withTurns: LockLibrary = {
  name: 'interlock, turns',
  server: 'redis',
  load: async () => (await import('./interlock.js')).openWithTurns,
  renews: true,
};

/** This library on a second, empty server. */
export const twin: LockLibrary = { ...interlock, server: 'twin' };

/** A typical hand-written lock. */
export const fastPolling: LockLibrary = {
  name: 'bare, asks every 10 ms',
  server: 'redis',
  load: async () => (await import('./bare.js')).openImpatient,
  renews: false,
};

export const onRedis: LibraryGroup = { server: 'redis', libraries, bare };

export const onDurableRedis = movedTo('durable-redis', onRedis, 'interlock', 'bare', 'verrou');

const fields = [onRedis, onQuorum, onZookeeper, onEtcd, onMongodb, ...databases];
const allLibraries = [
  withTurns,
  twin,
  fastPolling,
  blpop,
  watch,
  etcdctl,
  ...safeties,
  ...sharedOnRedis,
  ...sharedOnPostgres,
  ...onDurableRedis,
  ...onDurablePostgres,
  ...onDurableMariadb,
  ...fields.flatMap((field) => field.libraries),
];

export function libraryOf(id: string): LockLibrary {
  const library = allLibraries.find((candidate) => idOf(candidate) === id);
  if (!library) throw new Error(`There is no library "${id}".`);
  return library;
}
