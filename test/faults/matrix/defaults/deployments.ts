import { setTimeout as sleep } from 'node:timers/promises';
import type { LockBackend } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { EtcdCluster } from '../../../support/servers/etcd-server.js';
import { MariadbServer } from '../../../support/servers/mariadb-server.js';
import { MongodbReplicaSet } from '../../../support/servers/mongodb-replica-set.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { RedisClusterTopology } from '../../../support/servers/redis-cluster.js';
import { RedisQuorum } from '../../../support/servers/redis-quorum.js';
import { RedisSentinelTopology } from '../../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { ZookeeperEnsemble } from '../../../support/servers/zookeeper-server.js';
import { untilReady } from '../../../support/until.js';
import type { Support } from './full-app.js';

/** How long a single server stays down before it is started again. */
const DOWN_MS = 1_500;

/** `crash` closes the server's connections. `hang` leaves them open, as when its host fails. */
export type Failure = 'crash' | 'hang';

/** Real servers with the failover timers that they ship with. */
export interface Deployment {
  backend(): LockBackend;
  /** Fails the primary, and resolves when it has been replaced. */
  failOver(): Promise<unknown>;
  stop(): Promise<void>;
}

export interface DeploymentPlan {
  readonly name: string;
  readonly support: Support;
  readonly failures: readonly Failure[];
  start(failure: Failure): Promise<Deployment>;
}

interface Server {
  kill(): Promise<void>;
  freeze(): unknown;
  restart(): Promise<void>;
}

async function fail(server: Server, failure: Failure): Promise<void> {
  await (failure === 'crash' ? server.kill() : server.freeze());
}

function single(server: Server & Pick<Deployment, 'stop'>, backend: () => LockBackend): Deployment {
  const failOver = async (): Promise<void> => {
    await server.kill();
    await sleep(DOWN_MS);
    await server.restart();
  };
  return { backend, failOver, stop: () => server.stop() };
}

const BOTH = ['crash', 'hang'] as const;

export const DEPLOYMENTS: readonly DeploymentPlan[] = [
  {
    name: 'a MongoDB replica set',
    support: 'documents',
    failures: BOTH,
    async start(failure) {
      const set = await MongodbReplicaSet.start();
      const failOver = async (): Promise<unknown> => {
        const primary = await set.primary();
        await fail(primary, failure);
        return set.primary(set.servers.filter((server) => server !== primary));
      };
      return { backend: () => mongodb(set.url), failOver, stop: () => set.stop() };
    },
  },
  {
    name: 'Redis Cluster',
    support: 'all',
    failures: BOTH,
    async start(failure) {
      const cluster = await RedisClusterTopology.start(
        '--cluster-node-timeout',
        '15000',
        '--repl-timeout',
        '60',
      );
      const failOver = async (): Promise<unknown> => {
        const primary = await cluster.primaryOf('interlock:leader:default');
        const replica = await cluster.replicaOf(primary);
        await fail(primary, failure);
        return cluster.untilPromoted(replica);
      };
      return { backend: () => redis({ cluster: cluster.nodes }), failOver, stop: () => cluster.stop() };
    },
  },
  {
    name: 'Redis Sentinel',
    support: 'all',
    failures: BOTH,
    async start(failure) {
      const topology = await RedisSentinelTopology.start('--repl-timeout', '60');
      await topology.useDefaultTimers();
      const failOver = async (): Promise<unknown> => {
        const primary = await topology.primary();
        await fail(primary, failure);
        return topology.successorOf(primary);
      };
      const { sentinels, name } = topology;
      return { backend: () => redis({ sentinels, name }), failOver, stop: () => topology.stop() };
    },
  },
  {
    name: 'a ZooKeeper ensemble',
    support: 'documents',
    failures: BOTH,
    async start(failure) {
      const timers = ['tickTime=2000', 'initLimit=10', 'syncLimit=5', 'maxSessionTimeout=40000'];
      const ensemble = await ZookeeperEnsemble.start(...timers);
      const failOver = async (): Promise<unknown> => {
        const [leader, followers] = [await ensemble.leader(), await ensemble.followers()];
        await fail(leader, failure);
        return untilAny(followers, async (server) => (await server.mode()) === 'leader');
      };
      return { backend: () => zookeeper(ensemble.url), failOver, stop: () => ensemble.stop() };
    },
  },
  {
    name: 'an etcd cluster',
    support: 'documents',
    failures: BOTH,
    async start(failure) {
      const cluster = await EtcdCluster.start('--heartbeat-interval=100', '--election-timeout=1000');
      const failOver = async (): Promise<unknown> => {
        const [leader, followers] = [await cluster.leader(), await cluster.followers()];
        await fail(leader, failure);
        return untilAny(followers, (server) => server.isLeader());
      };
      return { backend: () => etcd(cluster.url), failOver, stop: () => cluster.stop() };
    },
  },
  {
    name: 'Redlock',
    support: 'locks',
    failures: BOTH,
    async start(failure) {
      const quorum = await RedisQuorum.start(3);
      const failOver = (): Promise<void> => fail(quorum.server(0), failure);
      return { backend: () => quorum.backend(), failOver, stop: () => quorum.stop() };
    },
  },
  {
    name: 'a single Redis',
    support: 'all',
    failures: ['crash'],
    async start() {
      const server = await RedisServer.start('--appendonly', 'yes', '--appendfsync', 'always');
      return single(server, () => redis(server.url));
    },
  },
  {
    name: 'PostgreSQL',
    support: 'all',
    failures: ['crash'],
    async start() {
      const server = await PostgresServer.start();
      return single(server, () => postgres(server.url, { schema: 'public' }));
    },
  },
  {
    name: 'MariaDB',
    support: 'all',
    failures: ['crash'],
    async start() {
      const server = await MariadbServer.start();
      return single(server, () => mysql(server.url));
    },
  },
];

function untilAny<S>(
  servers: readonly S[],
  leads: (server: S) => Promise<boolean | undefined>,
): Promise<void> {
  const isLed = async (): Promise<boolean> => (await Promise.all(servers.map(leads))).some(Boolean);
  return untilReady(isLed, 'another member leads', undefined, 500);
}
