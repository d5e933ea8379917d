import { idOf, type Contestant, type Field } from './contestant.js';
import { databases } from './databases.js';
import { etcdctl, onEtcd } from './etcd.js';
import { onQuorum } from './quorum.js';
import { safeties } from './safeties.js';
import { onZookeeper, watch } from './zookeeper.js';

export const interlock: Contestant = {
  name: 'interlock',
  server: 'redis',
  load: async () => (await import('./interlock.js')).openInterlock,
  renews: true,
};

/** The least that can be called a lock; what others are measured by. */
export const bare: Contestant = {
  name: 'bare',
  server: 'redis',
  load: async () => (await import('./bare.js')).openBare,
  renews: false,
};

export const contestants: readonly Contestant[] = [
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
    needs: 'Node 22',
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
    litters: true,
  },
];

/** For hand-offs alone, of which it is the quickest there can be. */
export const blpop: Contestant = {
  name: 'BLPOP',
  server: 'redis',
  load: async () => (await import('./blpop.js')).openBlpop,
  renews: false,
};

/** For a key that everybody wants all the time. */
export const withTurns: Contestant = {
  name: 'interlock, turns',
  server: 'redis',
  load: async () => (await import('./interlock.js')).openWithTurns,
  renews: true,
};

/** Ours on a second server, for what the first one would do if it had nothing else to keep. */
export const twin: Contestant = { ...interlock, server: 'twin' };

/** What people write by hand. */
export const impatient: Contestant = {
  name: 'bare, asks every 10 ms',
  server: 'redis',
  load: async () => (await import('./bare.js')).openImpatient,
  renews: false,
};

export const onRedis: Field = { server: 'redis', contestants, bare };

const fields = [onRedis, onQuorum, onZookeeper, onEtcd, ...databases];
const everybody = [
  withTurns,
  twin,
  impatient,
  blpop,
  watch,
  etcdctl,
  ...safeties,
  ...fields.flatMap((field) => field.contestants),
];

export function contestantOf(id: string): Contestant {
  const contestant = everybody.find((candidate) => idOf(candidate) === id);
  if (!contestant) throw new Error(`There is no contestant "${id}".`);
  return contestant;
}
