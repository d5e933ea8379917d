import { memory, type LockBackend } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { EtcdCluster } from './etcd-server.js';
import { freePort } from '../network/ports.js';
import { MariadbServer } from './mariadb-server.js';
import { PostgresServer } from './postgres-server.js';
import { RedisClusterWorld } from './redis-cluster.js';
import { RedisSentinelWorld } from './redis-sentinel.js';
import { RedisServer } from './redis-server.js';
import { until } from '../until.js';
import { ZookeeperEnsemble } from './zookeeper-server.js';

/** What may be the matter with the servers of the locks. */
export const TROUBLES = [
  'nothing is wrong',
  'a server that the locks can do without is frozen',
  'a server that the locks need is frozen',
  'most of the servers are dead',
  'the password is not right any more',
  'the data is being loaded',
  'the server takes no writes',
] as const;

export type Trouble = (typeof TROUBLES)[number];

/** One trouble, and what the health of the locks is in it. */
export interface Scene {
  readonly is: 'up' | 'degraded' | 'down';
  readonly says?: RegExp;
  /** Default: both. */
  readonly probes?: readonly ('ping' | 'lock')[];
  begin(): Promise<unknown>;
  /** All is well some time after that. */
  end(): Promise<unknown>;
}

/** A sentence that says why there can be no such trouble. */
type Impossible = string;

/** Real servers, and all the troubles that they can be in. */
export interface TroubledServers {
  readonly title: string;
  open(): Promise<unknown>;
  backend(): LockBackend;
  readonly scenes: Readonly<Record<Trouble, Scene | Impossible>>;
  close(): Promise<void>;
}

export const SECRET = 'pa55w0rd';
const USER = { username: 'shop', password: SECRET };
const REDIS_SETTINGS = ['--enable-debug-command', 'yes'];
/** What the server says to the user, what it says to nobody in particular, and what is made of the latter. */
const SHUT_OUT = /WRONGPASS|NOAUTH|it requires a password/;

const ALONE = 'there is one server, and the locks need it';
const NO_SERVER = 'the locks are in the process, and there is no server';
const TRIED_ALONE = 'test/backends/etcd has a server of its own for it';
const FAILS_OVER = 'what turns a primary into a replica makes another one primary';

const nothing = async (): Promise<void> => undefined;
const WELL: Scene = { is: 'up', begin: nothing, end: nothing };

function inMemory(): TroubledServers {
  const scenes = Object.fromEntries(TROUBLES.map((trouble) => [trouble, NO_SERVER]));
  return {
    title: 'memory',
    open: nothing,
    backend: () => memory(),
    scenes: { ...(scenes as Record<Trouble, Impossible>), 'nothing is wrong': WELL },
    close: nothing,
  };
}

/** What all servers have in common that are alone. */
function troublesOfOne(server: () => RedisServer | PostgresServer | MariadbServer) {
  return {
    'nothing is wrong': WELL,
    'a server that the locks can do without is frozen': ALONE,
    'a server that the locks need is frozen': {
      is: 'down',
      says: /no response within/,
      begin: async () => server().freeze(),
      end: async () => server().thaw(),
    },
    'most of the servers are dead': {
      is: 'down',
      says: /ECONNREFUSED/,
      begin: () => server().kill(),
      end: () => server().restart(),
    },
  } satisfies Partial<TroubledServers['scenes']>;
}

function oneRedis(): TroubledServers {
  let server: RedisServer;
  return {
    title: 'one Redis server',
    open: async () => {
      server = await RedisServer.start(...REDIS_SETTINGS);
      await admit([server]);
    },
    backend: () => redis(server.url, USER),
    scenes: {
      ...troublesOfOne(() => server),
      'the password is not right any more': {
        is: 'down',
        says: SHUT_OUT,
        begin: () => shutOut([server]),
        end: () => letIn([server]),
      },
      'the data is being loaded': {
        is: 'down',
        says: /loading/,
        begin: () => load([server]),
        end: () => haveLoaded([server]),
      },
      'the server takes no writes': {
        is: 'down',
        says: /\(replica\): it is a replica, which rejects writes/,
        begin: async () => server.call('REPLICAOF', '127.0.0.1', await freePort()),
        end: () => server.call('REPLICAOF', 'NO', 'ONE'),
      },
    },
    close: () => server.stop(),
  };
}

function redisUnderSentinels(): TroubledServers {
  let world: RedisSentinelWorld;
  let frozen: RedisServer;
  const heal = (): Promise<void> => world.heal();
  return {
    title: 'Redis under Sentinels',
    open: async () => {
      world = await RedisSentinelWorld.start(...REDIS_SETTINGS);
      await admit(world.servers);
    },
    backend: () => redis({ sentinels: world.sentinels, name: world.name, ...USER }),
    scenes: {
      'nothing is wrong': WELL,
      'a server that the locks can do without is frozen': {
        is: 'degraded',
        says: /1 of 6 servers are down\. 127\.0\.0\.1:\d+ \(replica\): /,
        begin: async () => (await world.replicas())[0]?.freeze(),
        end: heal,
      },
      'a server that the locks need is frozen': {
        is: 'down',
        says: /\(unknown\): no response within/,
        begin: async () => {
          frozen = await world.primary();
          frozen.freeze();
        },
        end: async () => {
          await world.successorOf(frozen);
          await heal();
        },
      },
      'most of the servers are dead': {
        // the locks are on the primary, and it is well
        is: 'degraded',
        says: /4 of 6 servers are down/,
        begin: async () =>
          Promise.all([...(await world.replicas()), ...world.guards.slice(1)].map((server) => server.kill())),
        end: heal,
      },
      'the password is not right any more': {
        is: 'down',
        says: SHUT_OUT,
        begin: () => shutOut(world.servers),
        end: () => letIn(world.servers),
      },
      'the data is being loaded': {
        is: 'down',
        says: /loading/,
        // all of them: the Sentinels may take one that is slow to answer for dead, and make another one primary
        begin: () => load(world.servers),
        end: () => haveLoaded(world.servers),
      },
      'the server takes no writes': FAILS_OVER,
    },
    close: () => world.stop(),
  };
}

function redisCluster(): TroubledServers {
  let world: RedisClusterWorld;
  const heal = (): Promise<void> => world.heal();
  const most = async (): Promise<RedisServer[]> => (await world.primaries()).slice(1);
  return {
    title: 'a Redis cluster',
    open: async () => {
      world = await RedisClusterWorld.start(...REDIS_SETTINGS);
      await admit(world.servers);
    },
    backend: () => redis({ cluster: world.nodes, redisOptions: USER }),
    scenes: {
      'nothing is wrong': WELL,
      'a server that the locks can do without is frozen': {
        is: 'degraded',
        says: /1 of 6 servers are down\. 127\.0\.0\.1:\d+ \(replica\): /,
        begin: async () => (await replicaIn(world)).freeze(),
        end: heal,
      },
      'a server that the locks need is frozen': {
        is: 'degraded',
        says: /\(primary\)/,
        // chance decides whether a lock is on that one
        probes: ['ping'],
        begin: async () => (await world.primaries())[0]?.freeze(),
        end: heal,
      },
      'most of the servers are dead': {
        is: 'down',
        begin: async () => Promise.all((await most()).map((server) => server.kill())),
        end: heal,
      },
      'the password is not right any more': {
        is: 'down',
        says: SHUT_OUT,
        begin: () => shutOut(world.servers),
        end: () => letIn(world.servers),
      },
      'the data is being loaded': {
        is: 'down',
        says: /loading/,
        begin: async () => load(await most()),
        end: () => haveLoaded(world.servers),
      },
      'the server takes no writes': FAILS_OVER,
    },
    close: () => world.stop(),
  };
}

async function replicaIn(world: RedisClusterWorld): Promise<RedisServer> {
  const [primary] = await world.primaries();
  if (!primary) throw new Error('no primary');
  return world.replicaOf(primary);
}

function onPostgres(): TroubledServers {
  let server: PostgresServer;
  return {
    title: 'PostgreSQL',
    open: async () => {
      server = await PostgresServer.start();
      await server.query(`CREATE ROLE ${USER.username} SUPERUSER LOGIN PASSWORD '${SECRET}'`);
    },
    backend: () => postgres(server.urlOf(USER.username)),
    scenes: {
      ...troublesOfOne(() => server),
      'the password is not right any more': {
        is: 'down',
        says: /not permitted to log in/,
        begin: async () => {
          // it trusts this machine, and asks nobody on it for a password
          await server.query(`ALTER ROLE ${USER.username} NOLOGIN`);
          await server.terminate();
        },
        end: () => server.query(`ALTER ROLE ${USER.username} LOGIN`),
      },
      'the data is being loaded': loading(/starting up/, () => server),
      'the server takes no writes': {
        is: 'down',
        says: /\(primary\): it is read-only, possibly a replica/,
        begin: () => readOnly(server, 'on'),
        end: () => readOnly(server, 'off'),
      },
    },
    close: () => server.stop(),
  };
}

function onMariadb(): TroubledServers {
  let server: MariadbServer;
  const { username } = USER;
  return {
    title: 'MariaDB',
    open: async () => {
      server = await MariadbServer.start();
      await server.query(`CREATE USER ${username} IDENTIFIED BY '${SECRET}'`);
      await server.query(`GRANT ALL ON *.* TO ${username}`);
    },
    backend: () => mysql(server.urlOf(`${username}:${SECRET}`)),
    scenes: {
      ...troublesOfOne(() => server),
      'the password is not right any more': {
        is: 'down',
        says: /Access denied/,
        begin: async () => {
          await server.query(`ALTER USER ${username} IDENTIFIED BY 'another'`);
          await server.query(`KILL USER ${username}`);
        },
        end: () => server.query(`ALTER USER ${username} IDENTIFIED BY '${SECRET}'`),
      },
      // it takes connections while it starts, and does not greet them
      'the data is being loaded': loading(/no response within/, () => server),
      'the server takes no writes': {
        is: 'down',
        says: /\(replica\): it is read-only, possibly a replica/,
        begin: () => server.query('SET GLOBAL read_only = 1'),
        end: () => server.query('SET GLOBAL read_only = 0'),
      },
    },
    close: () => server.stop(),
  };
}

function onZookeeper(): TroubledServers {
  let ensemble: ZookeeperEnsemble;
  return {
    title: 'a ZooKeeper ensemble',
    open: async () => {
      ensemble = await ZookeeperEnsemble.start();
    },
    backend: () => zookeeper(ensemble.url),
    scenes: {
      'nothing is wrong': WELL,
      'a server that the locks can do without is frozen': {
        is: 'degraded',
        says: /1 of 3 servers are down/,
        begin: async () => (await ensemble.followers())[0]?.freeze(),
        end: async () => ensemble.servers.forEach((server) => server.thaw()),
      },
      'a server that the locks need is frozen': 'any majority will do',
      'most of the servers are dead': {
        is: 'down',
        begin: () => Promise.all(ensemble.servers.slice(1).map((server) => server.kill())),
        end: () => Promise.all(ensemble.servers.slice(1).map((server) => server.restart())),
      },
      'the password is not right any more': 'it keeps none, and a user is whoever has both',
      'the data is being loaded': 'a server that loads does not listen yet',
      'the server takes no writes': 'it does as long as there is a majority',
    },
    close: () => ensemble.stop(),
  };
}

function onEtcd(): TroubledServers {
  let cluster: EtcdCluster;
  return {
    title: 'an etcd cluster',
    open: async () => {
      cluster = await EtcdCluster.start();
    },
    backend: () => etcd(cluster.url),
    scenes: {
      'nothing is wrong': WELL,
      'a server that the locks can do without is frozen': {
        is: 'degraded',
        says: /1 of 3 servers are down/,
        begin: async () => (await cluster.followers())[0]?.freeze(),
        end: async () => cluster.servers.forEach((server) => server.thaw()),
      },
      'a server that the locks need is frozen': 'any majority will do',
      'most of the servers are dead': {
        is: 'down',
        begin: () => Promise.all(cluster.servers.slice(1).map((server) => server.kill())),
        end: () => Promise.all(cluster.servers.slice(1).map((server) => server.restart())),
      },
      'the password is not right any more': TRIED_ALONE,
      'the data is being loaded': 'a server that loads does not listen yet',
      'the server takes no writes': TRIED_ALONE,
    },
    close: () => cluster.stop(),
  };
}

/** All backends there are, on all kinds of servers that they know; first those that take longest to start. */
export const TROUBLED: readonly TroubledServers[] = [
  onMariadb(),
  onZookeeper(),
  onEtcd(),
  redisUnderSentinels(),
  onPostgres(),
  redisCluster(),
  oneRedis(),
  inMemory(),
];

/** The user is there for the locks alone: the servers themselves go on when it is shut out. Restarts keep it. */
async function admit(servers: readonly RedisServer[]): Promise<void> {
  for (const server of servers) {
    await server.call('ACL', 'SETUSER', USER.username, 'on', `>${SECRET}`, '~*', '&*', '+@all');
    await server.call('CONFIG', 'REWRITE');
  }
}

/** Whoever logs in by that name has another password from now on, and is not connected any more. */
async function shutOut(servers: readonly RedisServer[]): Promise<void> {
  for (const server of servers) await server.call('ACL', 'SETUSER', USER.username, 'resetpass', '>another');
  for (const server of servers) await server.call('CLIENT', 'KILL', 'USER', USER.username);
}

async function letIn(servers: readonly RedisServer[]): Promise<void> {
  for (const server of servers) await server.call('ACL', 'SETUSER', USER.username, `>${SECRET}`);
}

/** Has them load their keys again, at a hundred a second, which takes minutes; they answer others in between. */
async function load(servers: readonly RedisServer[]): Promise<void> {
  for (const server of servers) {
    const slowly = ['key-load-delay', '10000', 'loading-process-events-interval-bytes', '1024'];
    await server.call('CONFIG', 'SET', ...slowly, 'rdbcompression', 'no');
    await server.call('DEBUG', 'POPULATE', 20_000, 'filler', 1_100);
  }
  for (const server of servers) void server.call('DEBUG', 'RELOAD').catch(() => undefined);
}

/** From now on they load as quickly as they can. */
async function haveLoaded(servers: readonly RedisServer[]): Promise<void> {
  const isHurried = (server: RedisServer): Promise<boolean> =>
    server.call('CONFIG', 'SET', 'key-load-delay', '0').then(
      () => true,
      () => false,
    );
  const isOver = async (server: RedisServer): Promise<boolean> =>
    (await server.info('persistence')).get('loading') === '0';
  for (const server of servers) await until(() => isHurried(server), 'it takes settings');
  for (const server of servers) await until(() => isOver(server), 'it has loaded');
}

function loading(says: RegExp, server: () => PostgresServer | MariadbServer): Scene {
  return {
    is: 'down',
    says,
    begin: () => server().restartLoading(),
    end: () => server().haveLoaded(),
  };
}

async function readOnly(server: PostgresServer, state: 'on' | 'off'): Promise<void> {
  await server.query(`ALTER SYSTEM SET default_transaction_read_only = ${state}`);
  await server.query('SELECT pg_reload_conf()');
}
