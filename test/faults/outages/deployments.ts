/** The servers of a run, with the timers that they ship with, and the ways to connect to them. */
import { Cluster, Redis } from 'ioredis';
import type { LockBackend } from 'nestjs-interlock';
import { mongodb } from 'nestjs-interlock/mongodb';
import { redis } from 'nestjs-interlock/redis';
import { forceBatches } from '../../support/backends/batches.js';
import { redirectMembers } from '../../support/network/mongodb-protocol.js';
import { EtcdCluster, EtcdServer } from '../../support/servers/etcd-server.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MongodbReplicaSet } from '../../support/servers/mongodb-replica-set.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { RedisQuorum } from '../../support/servers/redis-quorum.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { ZookeeperEnsemble, ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { CLIENTS, IOREDIS_OPTIONS, type Connect } from '../stalls/clients.js';
import type { ServerName } from './plan.js';

const HOST = '127.0.0.1';
const ETCD_TIMERS = ['--heartbeat-interval=100', '--election-timeout=1000'];
const ZOOKEEPER_TIMERS = ['tickTime=2000', 'initLimit=10', 'syncLimit=5', 'maxSessionTimeout=40000'];
/** The sessions of connections that were lost without a reset stay on the server for a minute. */
const MAX_SQL_SESSIONS = 1_000;

export interface Features {
  /** The default `ttl` of a lock, and the default `visibility` of a message. */
  readonly ttlMs: number;
  /** Whether there are only exclusive locks and no job history, and a lock may be reported as gone in an outage. */
  readonly isRedlock: boolean;
  readonly hasHandoff: boolean;
  readonly hasQueues: boolean;
}

/** Maps the port of a server to the port through which an instance reaches it. */
export type Route = (port: number) => number;

type Client = (route: Route) => LockBackend | Promise<LockBackend>;

export interface Deployment {
  readonly features: Features;
  readonly ports: readonly number[];
  /** A backend that opens its own connections. */
  readonly ownClient: Client;
  /** Backends on a client or pool that is set up as the manual says. */
  readonly suppliedClients: readonly Client[];
  /** Makes the addresses that a reply advertises lead to the proxies. */
  readonly editReply?: (chunk: Buffer, route: Route) => void;
  stop(): Promise<void>;
}

const ALL: Features = { ttlMs: 30_000, isRedlock: false, hasHandoff: true, hasQueues: true };
const CONSENSUS: Features = { ...ALL, hasHandoff: false, hasQueues: false };
const MONGODB: Features = { ...ALL, ttlMs: 50_000, hasQueues: false };

const ignore = (): void => undefined;

/** Servers that a client finds through a URL with all their addresses. */
function byUrl(
  servers: { readonly url: string; stop(): Promise<void> },
  features: Features,
  own: Connect,
  ...supplied: Connect[]
): Deployment {
  const address = /(?<=127\.0\.0\.1:)\d+/g;
  const clientOf =
    (connect: Connect): Client =>
    (route) =>
      connect(servers.url.replace(address, (port) => String(route(Number(port)))));
  return {
    features,
    ports: servers.url.match(address)!.map(Number),
    ownClient: clientOf(own),
    suppliedClients: supplied.map(clientOf),
    stop: () => servers.stop(),
  };
}

function addressesOf(servers: readonly RedisServer[], route: Route): { host: string; port: number }[] {
  return servers.map(({ port }) => ({ host: HOST, port: route(port) }));
}

function natMapOf(
  servers: readonly RedisServer[],
  route: Route,
): Record<string, { host: string; port: number }> {
  return Object.fromEntries(servers.map(({ address, port }) => [address, { host: HOST, port: route(port) }]));
}

export const DEPLOYMENTS: Readonly<Record<ServerName, () => Promise<Deployment>>> = {
  async redis() {
    const supplied = [CLIENTS['an ioredis client'], CLIENTS['a node-redis client']];
    return byUrl(await RedisServer.start(), ALL, CLIENTS['a Redis URL'], ...supplied);
  },

  async 'redis-batched'() {
    const batched =
      (connect: Connect): Connect =>
      async (url) =>
        forceBatches(await connect(url));
    const supplied = [CLIENTS['an ioredis client'], CLIENTS['a node-redis client']].map(batched);
    return byUrl(await RedisServer.start(), ALL, batched(CLIENTS['a Redis URL']), ...supplied);
  },

  async redlock() {
    // No node restarts, so none needs to persist its votes.
    const quorum = await RedisQuorum.start(5, []);
    const servers = { url: quorum.urls.join(), stop: () => quorum.stop() };
    const connect: Connect = (urls) => CLIENTS['Redlock URLs'](...urls.split(','));
    return byUrl(servers, { ...CONSENSUS, isRedlock: true }, connect);
  },

  async postgres() {
    const server = await PostgresServer.start(`max_connections=${MAX_SQL_SESSIONS}`);
    return byUrl(server, ALL, CLIENTS['a PostgreSQL URL'], CLIENTS['a pg pool']);
  },

  async mariadb() {
    const server = await MariadbServer.start(
      `--max-connections=${MAX_SQL_SESSIONS}`,
      '--max-connect-errors=1000000',
    );
    return byUrl(server, ALL, CLIENTS['a MySQL URL'], CLIENTS['a mysql2 pool']);
  },

  async mongodb() {
    return byUrl(await MongodbServer.start(), MONGODB, (url) => mongodb(url), CLIENTS['a MongoClient']);
  },

  async zookeeper() {
    return byUrl(await ZookeeperServer.start(...ZOOKEEPER_TIMERS), CONSENSUS, CLIENTS['a ZooKeeper URL']);
  },

  async etcd() {
    return byUrl(await EtcdServer.start(...ETCD_TIMERS), CONSENSUS, CLIENTS['an etcd URL']);
  },

  async 'redis-sentinel'() {
    const topology = await RedisSentinelTopology.start('--repl-timeout', '60');
    await topology.useDefaultTimers();
    const { name, nodes, sentinelServers } = topology;
    const targetOf = (route: Route) => ({
      name,
      sentinels: addressesOf(sentinelServers, route),
      natMap: natMapOf(nodes, route),
    });
    const options = { ...IOREDIS_OPTIONS, sentinelCommandTimeout: 2_000 };
    return {
      features: { ...ALL, ttlMs: 70_000 },
      ports: nodes.map(({ port }) => port),
      ownClient: (route) => redis(targetOf(route)),
      suppliedClients: [(route) => redis(new Redis({ ...targetOf(route), ...options }).on('error', ignore))],
      stop: () => topology.stop(),
    };
  },

  async 'redis-cluster'() {
    const topology = await RedisClusterTopology.start(
      '--cluster-node-timeout',
      '15000',
      '--repl-timeout',
      '60',
    );
    const { servers } = topology;
    const supplied: Client = (route) => {
      const options = { natMap: natMapOf(servers, route), redisOptions: IOREDIS_OPTIONS };
      return redis(new Cluster(addressesOf(servers, route), options).on('error', ignore));
    };
    return {
      features: { ...ALL, ttlMs: 50_000 },
      ports: servers.map(({ port }) => port),
      ownClient: (route) => redis({ cluster: addressesOf(servers, route), natMap: natMapOf(servers, route) }),
      suppliedClients: [supplied],
      stop: () => topology.stop(),
    };
  },

  async 'mongodb-replica-set'() {
    const set = await MongodbReplicaSet.start();
    const ports = set.advertisedPorts;
    return {
      ...byUrl(set, MONGODB, (url) => mongodb(url), CLIENTS['a MongoClient']),
      editReply: (chunk, route) =>
        redirectMembers(
          chunk,
          ports.map((port) => [port, route(port)] as const),
        ),
    };
  },

  async 'zookeeper-ensemble'() {
    return byUrl(await ZookeeperEnsemble.start(...ZOOKEEPER_TIMERS), CONSENSUS, CLIENTS['a ZooKeeper URL']);
  },

  async 'etcd-cluster'() {
    return byUrl(await EtcdCluster.start(...ETCD_TIMERS), CONSENSUS, CLIENTS['an etcd URL']);
  },
};
