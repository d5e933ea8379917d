import type { Contestant } from './contestant.js';

/** Ours on Redis, by what a lock survives. */
export const safeties: readonly Contestant[] = [
  {
    name: 'one primary',
    server: 'redis',
    load: async () => (await import('./interlock.js')).openInterlock,
    renews: true,
  },
  {
    name: 'replicas: 1',
    server: 'replicated',
    load: async () => (await import('./interlock.js')).openReplicated,
    renews: true,
  },
  {
    name: 'five masters',
    server: 'quorum',
    load: async () => (await import('./quorum/interlock.js')).openInterlock,
    renews: true,
  },
];
