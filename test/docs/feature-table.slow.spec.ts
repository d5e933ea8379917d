import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  JobService,
  LeaderService,
  LockConfigurationError,
  LockModule,
  LockService,
  memory,
  ShardService,
} from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { CounterService, LatchModule } from 'nestjs-interlock/latches';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { publicPostgres } from '../support/backends/public-postgres.js';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { redis, redlock } from 'nestjs-interlock/redis';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import type { LockBackend } from 'nestjs-interlock/testing';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';
import { root, tableOf } from './pages.js';

type BackendFactory = (options?: Record<string, unknown>) => LockBackend;
/** Reports an unsupported feature by returning false or throwing a LockConfigurationError. */
type Probe = (create: BackendFactory) => boolean | Promise<boolean>;

interface Server {
  readonly url: string;
  stop(): Promise<void>;
}

const servers: Server[] = [];
afterEach(() => Promise.all(servers.splice(0).map((server) => server.stop())));

async function urlOf(starting: Promise<Server>): Promise<string> {
  const server = await starting;
  servers.push(server);
  return server.url;
}

async function factoryOn(
  starting: Promise<Server>,
  create: (url: string, options?: Record<string, unknown>) => LockBackend,
): Promise<BackendFactory> {
  const url = await urlOf(starting);
  return (options) => create(url, options);
}

const BACKENDS: Record<string, () => Promise<BackendFactory>> = {
  Memory: async () => memory,
  Redis: () => factoryOn(RedisServer.start(), redis),
  Redlock: async () => {
    const nodes = await Promise.all([1, 2, 3].map(() => urlOf(RedisServer.start('--appendonly', 'yes'))));
    return (options) => redlock({ nodes, durable: true, nodeTimeout: '10s', ...options });
  },
  PostgreSQL: () => factoryOn(PostgresServer.start(), publicPostgres),
  MySQL: () => factoryOn(MariadbServer.start(), mysql),
  MongoDB: () => factoryOn(MongodbServer.start(), mongodb),
  ZooKeeper: () => factoryOn(ZookeeperServer.start(), zookeeper),
  etcd: () => factoryOn(EtcdServer.start(), etcd),
};

/** Probes a feature by using it in a running application. */
function inApplication(use: (app: TestingModule) => unknown, ...modules: DynamicModule[]): Probe {
  return async (create) => {
    const locks = LockModule.forRoot({
      backend: create(),
      prefix: 'interlock',
      callTimeout: '20s',
      wait: '20s',
    });
    const app = await Test.createTestingModule({ imports: [locks, ...modules] }).compile();
    try {
      await use(await app.init());
      return true;
    } finally {
      // close() rethrows a failed init() without running the shutdown hooks.
      await app.close().finally(() => app.get(LockService).stop());
    }
  };
}

/** By the names in the table's first column, in lower case. A row lists several. */
const FEATURES: Record<string, Probe> = {
  'mutex with fencing tokens': inApplication(async (app) => {
    const nextToken = (): Promise<bigint> => app.get(LockService).using('mutex', ({ fence }) => fence);
    expect(await nextToken()).toBeLessThan(await nextToken());
  }),
  'leader election': inApplication((app) => app.get(LeaderService).waitForLeadership()),
  // The conformance suite checks that each backend behaves as its traits declare.
  'fifo waiting': (create) => create().traits.wakeUp === 'queue',
  'read-write locks': (create) => create().traits.modes.includes('shared'),
  semaphores: (create) => create().traits.modes.includes('permits'),
  sharding: inApplication((app) => app.get(ShardService).join({ group: 'outbox', shards: 2 })),
  'job history': inApplication((app) => app.get(JobService).list()),
  queues: inApplication((app) => app.get(QueueService).push('mail', 1), QueueModule.forRoot()),
  signals: inApplication((app) => app.get(SignalService).broadcast('done', 1), SignalModule.forRoot()),
  latches: inApplication((app) => app.get(CounterService).next('id'), LatchModule.forRoot()),
  'lock delay': (create) => create({ lockDelay: 500 }).traits.lockDelayMs === 500,
  'local handoff': (create) => create().reserve !== undefined,
};

async function isSupported(probe: Probe, create: BackendFactory): Promise<boolean> {
  try {
    return await probe(create);
  } catch (error) {
    if (error instanceof LockConfigurationError) return false;
    throw error;
  }
}

const [header = [], ...rows] = tableOf('README.md', 'Backends');

test('the feature table has a column for every backend', () => {
  expect(header.slice(1)).toEqual(Object.keys(BACKENDS));
  const folders = readdirSync(join(root, 'lib/backends'), { withFileTypes: true }).filter(
    (entry) => entry.isDirectory() && entry.name !== 'shared',
  );
  for (const { name } of folders) expect(header.join().toLowerCase()).toContain(name);
});

test.each(Object.entries(BACKENDS))('the feature table matches what %s supports', async (name, start) => {
  const create = await start();
  const actual: Record<string, string> = {};
  for (const [feature, probe] of Object.entries(FEATURES))
    actual[feature] = (await isSupported(probe, create)) ? 'yes' : 'no';
  const stated = rows.flatMap((row) =>
    (row[0] ?? '').split(', ').map((feature) => [feature.toLowerCase(), row[header.indexOf(name)]]),
  );

  expect(Object.fromEntries(stated)).toEqual(actual);
});
