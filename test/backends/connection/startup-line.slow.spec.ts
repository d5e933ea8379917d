/** The startup line on real servers, with each way of passing a password. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { createClient } from 'redis';
import { Cluster, Redis } from 'ioredis';
import { MongoClient } from 'mongodb';
import { createPool } from 'mysql2/promise';
import { LockModule, type LockBackend } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis, redlock } from 'nestjs-interlock/redis';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { Pool } from 'pg';
import { addressOf, type RedisClient } from '../../../lib/backends/redis/client/redis-client.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { IS_SAMPLED } from '../../support/variants.js';

const TIMEOUT_MS = 120_000;
const HOST = '127.0.0.1';
const PASSWORD = 'hunter@two:s3cret/x?y';
const ENCODED = encodeURIComponent(PASSWORD);
const lines = recordLog();

/** Returns the part of the line that the backend supplies. */
async function locationOf(backend: LockBackend): Promise<string> {
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend, prefix: 'interlock' })],
  }).compile();
  await app.init();
  await app.close();
  const [line = ''] = lines.log.splice(0).filter((one) => one.startsWith('Locks use'));
  return line.replace(/^Locks use (.*); prefix.*/, '$1');
}

async function expectLocations(expected: string, backends: readonly LockBackend[]): Promise<void> {
  for (const backend of backends) expect(await locationOf(backend)).toBe(expected);
}

describe('Redis', () => {
  let servers: RedisServer[];
  let port: number;
  beforeAll(async () => {
    servers = await Promise.all([1, 2, 3].map(() => RedisServer.start()));
    port = servers[0]?.port ?? 0;
    for (const server of servers)
      await server.call('ACL', 'SETUSER', 'app', 'on', `>${PASSWORD}`, '~*', '&*', '+@all');
  }, TIMEOUT_MS);
  afterAll(() => Promise.all(servers.map((server) => server.stop())));

  it('shows the host, port and database of a URL, options or a client', async () => {
    const url = `redis://app:${ENCODED}@${HOST}:${port}/2`;
    const options = { host: HOST, port, db: 2, username: 'app', password: PASSWORD };
    const [ioredis, nodeRedis] = [new Redis(url), await createClient({ url }).connect()];
    const backends = [redis(url), redis(new URL(url)), redis(options), redis(ioredis), redis(nodeRedis)];

    await expectLocations(`redis at ${HOST}:${port}, database "2"`, backends).finally(() => {
      ioredis.disconnect();
      nodeRedis.destroy();
    });
  });

  it('shows the nodes of Redlock', async () => {
    const urls = servers.map(({ address }) => `redis://app:${ENCODED}@${address}`);
    const addresses = servers.map(({ address }) => address).join(', ');
    expect(await locationOf(redlock({ nodes: urls }))).toBe(`redlock at ${addresses}`);
  });

  it('withholds a seed node of a cluster whose password cannot be told from its host', () => {
    const seeds = [`redis://${HOST}:1?password=hunter@s3cret`, `redis://:${ENCODED}@${HOST}:2`];
    const client = new Cluster(seeds, { lazyConnect: true });
    expect(addressOf(client as unknown as RedisClient)).toBe(`the configured address, ${HOST}:2`);
  });
});

it(
  'PostgreSQL shows the host, port and database of a URL, options or a pool',
  async () => {
    await using server = await PostgresServer.start();
    const { username, port, pathname } = new URL(server.url);
    const url = `postgres://${username}:${ENCODED}@${HOST}:${port}${pathname}`;
    const database = pathname.slice(1);
    const pool = new Pool({ connectionString: url });

    await expectLocations(`postgres at ${HOST}:${port}, database "${database}"`, [
      postgres(url, { schema: 'public' }),
      postgres(`${server.url}?password=hunter@s3cret`, { schema: 'public' }),
      postgres({
        schema: 'public',
        host: HOST,
        port: Number(port),
        user: username,
        password: PASSWORD,
        database,
      }),
      postgres(pool, { schema: 'public' }),
    ]).finally(() => pool.end());
  },
  TIMEOUT_MS,
);

const OTHER_SERVERS: Readonly<Record<string, () => Promise<void>>> = {
  async MySQL() {
    await using server = await MariadbServer.start();
    const { port, pathname } = new URL(server.url);
    const admin = createPool(server.url);
    await admin
      .query(`GRANT ALL ON *.* TO shop@'${HOST}' IDENTIFIED BY ?`, [PASSWORD])
      .finally(() => admin.end());
    const url = `mysql://shop:${ENCODED}@${HOST}:${port}${pathname}`;
    const database = pathname.slice(1);
    const pool = createPool(url);
    await expectLocations(`mysql at ${HOST}:${port}, database "${database}"`, [
      mysql(url),
      mysql({ host: HOST, port: Number(port), user: 'shop', password: PASSWORD, database }),
      mysql(pool),
    ]).finally(() => pool.end());
  },
  async MongoDB() {
    await using server = await MongodbServer.start();
    await server.db.command({ createUser: 'shop', pwd: PASSWORD, roles: ['dbOwner'] });
    const url = `mongodb://shop:${ENCODED}@${HOST}:${server.port}/app`;
    const client = await new MongoClient(url).connect();
    const backends = [mongodb(url), mongodb(client)];
    await expectLocations(`mongodb at ${HOST}:${server.port}, database "app"`, backends).finally(() =>
      client.close(),
    );
  },
  async etcd() {
    await using server = await EtcdServer.start();
    const login = await server.enableAuth();
    const address = `${HOST}:${server.port}`;
    const backends = [etcd(`http://${login.username}:${login.password}@${address}`), etcd(address, login)];
    await expectLocations(`etcd at ${address}, database "interlock"`, backends);
  },
  async ZooKeeper() {
    await using server = await ZookeeperServer.start();
    const address = `${HOST}:${server.port}`;
    await expectLocations(`zookeeper at ${address}, database "/app/interlock"`, [
      zookeeper(`zookeeper://shop:${ENCODED}@${address}/app`),
      zookeeper(`${address}/app`, { username: 'shop', password: PASSWORD }),
    ]);
  },
  async Sentinel() {
    await using topology = await RedisSentinelTopology.start();
    const { name, sentinels } = topology;
    const addresses = sentinels.map(({ host, port }) => `${host}:${port}`).join(', ');
    await expectLocations(`redis at ${name} (by the Sentinels ${addresses})`, [redis({ name, sentinels })]);
  },
};

for (const [name, check] of IS_SAMPLED ? [] : Object.entries(OTHER_SERVERS))
  it(`${name} shows its address without credentials`, check, TIMEOUT_MS);
