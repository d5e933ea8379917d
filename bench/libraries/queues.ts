import type { Library } from './library.js';
import type { OpenQueues } from './queues/queue-client.js';

export type QueueLibrary = Library<OpenQueues>;

const interlock: QueueLibrary = {
  name: 'interlock',
  server: 'redis',
  load: async () => (await import('./queues/interlock.js')).openInterlock,
};

export const queueLibraries: readonly QueueLibrary[] = [
  interlock,
  {
    name: 'BullMQ',
    server: 'redis',
    load: async () => (await import('./queues/bullmq.js')).openBullmq,
  },
];

export const PREFETCHING = 'interlock, prefetch';

export const sqlQueueLibraries: readonly QueueLibrary[] = [
  { ...interlock, server: 'durable-postgres' },
  {
    name: PREFETCHING,
    server: 'durable-postgres',
    load: async () => (await import('./queues/interlock-prefetch.js')).openPrefetching,
  },
  {
    name: 'graphile-worker',
    server: 'durable-postgres',
    load: async () => (await import('./queues/graphile-worker.js')).openGraphileWorker,
  },
  {
    name: 'pg-boss',
    server: 'durable-postgres',
    load: async () => (await import('./queues/pg-boss.js')).openPgBoss,
  },
];
