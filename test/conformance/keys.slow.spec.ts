import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { memory, MemoryServer, type LockBackend } from 'nestjs-interlock';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { Locks } from '../../lib/core/locks.js';
import { MARIADB } from '../support/servers/mysql-by-url.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisClusterTopology } from '../support/servers/redis-cluster.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

interface Running {
  readonly connect: () => LockBackend;
  readonly stop: () => Promise<void>;
}

const TOPOLOGIES: Readonly<Record<string, () => Promise<Running>>> = {
  memory: async () => {
    const server = new MemoryServer();
    return { connect: () => memory({ server }), stop: async () => undefined };
  },
  Redis: async () => {
    const server = await RedisServer.start();
    return { connect: () => redis(server.url), stop: () => server.stop() };
  },
  MongoDB: async () => {
    const server = await MongodbServer.startReplicated();
    return { connect: () => mongodb(server.url), stop: () => server.stop() };
  },
  'a Redis cluster': async () => {
    const topology = await RedisClusterTopology.start();
    return { connect: () => redis({ cluster: topology.nodes }), stop: () => topology.stop() };
  },
  PostgreSQL: async () => {
    const server = await PostgresServer.start();
    return { connect: () => postgres(server.url, { schema: 'public' }), stop: () => server.stop() };
  },
  MariaDB: async () => {
    const server = await MARIADB.start();
    return { connect: () => mysql(server.url), stop: () => server.stop() };
  },
};

describe.each(Object.keys(TOPOLOGIES))('very many locks on %s', (name) => {
  let topology: Running;
  let locks: Locks;
  let other: Locks;

  beforeAll(async () => {
    topology = (await TOPOLOGIES[name]?.()) as Running;
    locks = new Locks(topology.connect(), { prefix: 'interlock', identity: 'one', callTimeout: '10s' });
    other = new Locks(topology.connect(), { prefix: 'interlock', identity: 'two', callTimeout: '10s' });
  });

  afterAll(async () => {
    await other?.stop();
    await locks?.stop();
    await topology?.stop();
  });

  it('are listed by key, and bulk inspection matches single inspection', async () => {
    const alone = await locks.acquire('seat:1');
    const shared = await locks.acquire('room:1', { mode: 'shared' });
    const leaving = new AbortController();
    const waiting = other.acquire('seat:1', { wait: '60s', signal: leaving.signal }).catch(() => undefined);
    await until(async () => (await locks.inspect('seat:1'))?.waiting === 1, 'somebody waits');

    const found = new Map<string, boolean>();
    for await (const page of locks.onServer.keys(''))
      for (const { key, isWaitedFor } of page) found.set(key, isWaitedFor || found.get(key) === true);
    expect(Object.fromEntries(found)).toEqual({ 'room:1': false, 'seat:1': true });

    const [seat, none, room] = await locks.onServer.inspectAll(['seat:1', 'seat:2', 'room:1']);
    expect(none).toBeNull();
    expect(seat).toMatchObject({ key: 'seat:1', mode: 'exclusive', waiting: 1 });
    expect(seat?.holders).toMatchObject([{ fence: alone.fence }]);
    expect(room).toMatchObject({ key: 'room:1', mode: 'shared', holders: [{ fence: shared.fence }] });
    // The SQL backends do not report the members of a wait queue.
    if (seat?.line) expect(seat.line).toEqual([expect.stringMatching(/^two~/)]);

    leaving.abort();
    await waiting;
    await alone.release();
    await shared.release();
  });
});

it('pages the keys of a backend that can only list locks one by one', async () => {
  const locks = new Locks(Object.assign(memory(), { keys: undefined }), {});
  await Promise.all(Array.from({ length: 250 }, (_, index) => locks.acquire(`seat:${index}`)));

  const sizes: number[] = [];
  for await (const page of locks.onServer.keys('')) sizes.push(page.length);
  await locks.stop();

  expect(sizes).toEqual([100, 100, 50]);
});
