/** The cases of the contract that `npm test` leaves out, on each backend that has a server. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import type { LockBackend } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { contractCases, type ContractOptions } from 'nestjs-interlock/testing';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { describeCases } from '../../lib/testing/contract/contract.js';
import { etcdLeftovers } from '../support/backends/etcd-leftovers.js';
import { keysWithoutExpiry } from '../support/backends/keys-without-expiry.js';
import { mongodbLeftovers } from '../support/backends/mongodb-leftovers.js';
import { mysqlLeftovers, sqlLeftovers } from '../support/backends/sql-leftovers.js';
import { zookeeperLeftovers } from '../support/backends/zookeeper-leftovers.js';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { AS_MYSQL } from '../support/servers/mysql-by-url.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisQuorum } from '../support/servers/redis-quorum.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';
import { isLong } from './short-contract.js';

function describeLongCases<Server extends { stop(): Promise<unknown> }>(
  name: string,
  start: () => Promise<Server>,
  create: (server: Server) => LockBackend,
  leftovers: (server: Server) => Promise<readonly string[]>,
  wakeUp: ContractOptions['traits']['wakeUp'] = 'queue',
): void {
  describe(name, () => {
    let server: Server;
    beforeAll(async () => {
      server = await start();
    });
    afterAll(() => server.stop());

    const options: ContractOptions = {
      runner: { describe, it },
      concurrency: 2,
      traits: { modes: ['exclusive'], fence: 'clocked', wakeUp },
      create: () => create(server),
      leftovers: () => leftovers(server),
    };
    describeCases(name, options, isLong);
  });
}

it('both long cases are part of the contract', () => {
  expect(contractCases.filter(isLong)).toHaveLength(2);
});

describeLongCases(
  'Redis',
  () => RedisServer.start(),
  ({ url }) => redis(url),
  async ({ url }) => {
    const client = new Redis(url);
    return keysWithoutExpiry(client).finally(() => client.disconnect());
  },
);
describeLongCases(
  'Redlock',
  () => RedisQuorum.start(3),
  (quorum) => quorum.backend(),
  (quorum) => quorum.leftovers(),
  'notify',
);
describeLongCases(
  'PostgreSQL',
  () => PostgresServer.start(),
  ({ url }) => postgres(url, { schema: 'public' }),
  (server) => sqlLeftovers((text) => server.query(text)),
);
describeLongCases(
  'MariaDB',
  () => MariadbServer.start(...AS_MYSQL),
  ({ url }) => mysql(url),
  (server) => mysqlLeftovers((text) => server.query(text)),
);
describeLongCases(
  'MongoDB',
  () => MongodbServer.start(),
  // On a busy machine, the server needs more than the default 5 s to renew a thousand leases.
  ({ url }) => mongodb(url, { requestTimeout: '25s' }),
  mongodbLeftovers,
);
describeLongCases(
  'ZooKeeper',
  () => ZookeeperServer.start(),
  ({ url }) => zookeeper(url),
  zookeeperLeftovers,
);
describeLongCases(
  'etcd',
  () => EtcdServer.start(),
  ({ url }) => etcd(url),
  etcdLeftovers,
);
