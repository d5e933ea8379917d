import { memory, MemoryServer, type LockBackend } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import type { JOB_STORE_KINDS } from '../../../lib/jobs/records/job-log-store.js';
import { MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { DOCUMENT_SERVERS } from './document-servers.js';
import { IS_SAMPLED } from '../../support/variants.js';

export interface Running {
  readonly connect: () => LockBackend;
  readonly stop: () => Promise<void>;
}

interface World {
  readonly name: string;
  readonly kind: (typeof JOB_STORE_KINDS)[number];
  readonly start: () => Promise<Running>;
}

/** Every server on which the stores of jobs run. */
export const WORLDS: readonly World[] = [
  {
    name: 'memory',
    kind: 'memory',
    start: async () => {
      const server = new MemoryServer();
      return { connect: () => memory({ server }), stop: async () => undefined };
    },
  },
  {
    name: 'Redis',
    kind: 'redis',
    start: async () => {
      const server = await RedisServer.start();
      return { connect: () => redis(server.url), stop: () => server.stop() };
    },
  },
  {
    name: 'Redis behind Sentinels',
    kind: 'redis',
    start: async () => {
      const world = await RedisSentinelTopology.start();
      const { sentinels, name } = world;
      return { connect: () => redis({ sentinels, name }), stop: () => world.stop() };
    },
  },
  {
    name: 'a Redis cluster',
    kind: 'redis',
    start: async () => {
      const world = await RedisClusterTopology.start();
      return { connect: () => redis({ cluster: world.nodes }), stop: () => world.stop() };
    },
  },
  {
    name: 'PostgreSQL',
    kind: 'postgres',
    start: async () => {
      const server = await PostgresServer.start();
      return { connect: () => postgres(server.url, { schema: 'public' }), stop: () => server.stop() };
    },
  },
  ...MYSQL_FLAVORS.map(({ name, start }): World => ({
    name,
    kind: 'mysql',
    start: async () => {
      const server = await start();
      return { connect: () => mysql(server.url), stop: () => server.stop() };
    },
  })),
  ...DOCUMENT_SERVERS.map(({ name, Server, backend }): World => ({
    name,
    kind: 'documents',
    start: async () => {
      const server = await Server.start();
      return { connect: () => backend(server.url), stop: () => server.stop() };
    },
  })),
];

/** A sampled run omits Sentinel and two of the document servers, which run the same stores as others. */
export const TESTED_WORLDS = WORLDS.filter(
  ({ name }) => !IS_SAMPLED || !/Sentinels|ZooKeeper|etcd/.test(name),
);
