/** The ways in which the application connects. Each loads only its own driver. */
import type { LockBackend } from '../../../lib/index.js';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { mongodb } from '../../../lib/backends/mongodb/index.js';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { redis, redlock } from '../../../lib/backends/redis/index.js';
import { zookeeper } from '../../../lib/backends/zookeeper/index.js';

const ignore = (): void => undefined;

export const IOREDIS_OPTIONS = {
  socketTimeout: 5_000,
  commandTimeout: 10_000,
  autoResendUnfulfilledCommands: false,
};

/** A supplied client has its driver's defaults, except for the settings that the guarantees page asks for. */
export const CLIENTS = {
  'a Redis URL': (url) => redis(url),
  'an ioredis client': async (url) => {
    const { Redis } = await import('ioredis');
    return redis(new Redis(url, IOREDIS_OPTIONS).on('error', ignore));
  },
  'a node-redis client': async (url) => {
    const { createClient } = await import('redis');
    const socket = { socketTimeout: 5_000, reconnectStrategy: () => 200 };
    return redis(await createClient({ url, socket, pingInterval: 1_000 }).on('error', ignore).connect());
  },
  'Redlock URLs': (...nodes) => redlock({ nodes, durable: true }),
  'a PostgreSQL URL': (url) => postgres(url, { schema: 'public' }),
  'a pg pool': async (connectionString) => {
    const { Pool } = await import('pg');
    return postgres(new Pool({ connectionString, connectionTimeoutMillis: 5_000 }), { schema: 'public' });
  },
  'a MySQL URL': (url) => mysql(url),
  'a mysql2 pool': async (url) => mysql((await import('mysql2/promise')).createPool(url)),
  // A small pool makes the session limit easier to exceed.
  'a MongoDB URL': (url) => mongodb(`${url}&maxPoolSize=10`),
  'a MongoClient': async (url) => {
    const { MongoClient } = await import('mongodb');
    return mongodb(
      new MongoClient(url, { maxPoolSize: 10, connectTimeoutMS: 5_000, heartbeatFrequencyMS: 2_000 }),
    );
  },
  'a ZooKeeper URL': (url) => zookeeper(url),
  'an etcd URL': (url) => etcd(url),
} satisfies Record<string, Connect>;

export type Connect = (...urls: string[]) => LockBackend | Promise<LockBackend>;
export type ClientName = keyof typeof CLIENTS;
