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
import { RedisClusterTopology } from './redis-cluster.js';
import { RedisSentinelTopology } from './redis-sentinel.js';
import { RedisServer } from './redis-server.js';
import { untilReady } from '../until.js';
import { ZookeeperEnsemble } from './zookeeper-server.js';

/** The server conditions under which health checks are tested. */
export const SERVER_CONDITIONS = [
  'nothing is wrong',
  'a server that the locks can do without is frozen',
  'a server that the locks need is frozen',
  'most of the servers are dead',
  'the password is not right any more',
  'the data is being loaded',
  'the server takes no writes',
] as const;

export type ServerCondition = (typeof SERVER_CONDITIONS)[number];

/** How to cause one condition, and the expected health status. */
export interface HealthScenario {
  readonly is: 'up' | 'degraded' | 'down';
  readonly says?: RegExp;
  /** Default: both. */
  readonly probes?: readonly ('ping' | 'lock')[];
  begin(): Promise<unknown>;
  /** Removes the fault. Recovery may take some time. */
  end(): Promise<unknown>;
}

/** The reason why a condition does not apply to a topology. */
type Impossible = string;

/** Real servers, with a scenario for each condition. */
export interface HealthTopology {
  readonly title: string;
  open(): Promise<unknown>;
  backend(): LockBackend;
  readonly scenarios: Readonly<Record<ServerCondition, HealthScenario | Impossible>>;
  close(): Promise<void>;
}

export const SECRET = 'pa55w0rd';
const USER = { username: 'shop', password: SECRET };
const REDIS_SETTINGS = ['--enable-debug-command', 'yes'];
/** The errors for a wrong and a missing password, and the library's message for the latter. */
const AUTH_ERROR = /WRONGPASS|NOAUTH|it requires a password/;

export const ALONE = 'there is one server, and the locks need it';
const NO_SERVER = 'the locks are in the process, and there is no server';
const TRIED_ALONE = 'test/backends/etcd has a server of its own for it';
export const FAILS_OVER = 'what turns a primary into a replica makes another one primary';

const nothing = async (): Promise<void> => undefined;
export const HEALTHY: HealthScenario = { is: 'up', begin: nothing, end: nothing };

function inMemory(): HealthTopology {
  const scenarios = Object.fromEntries(SERVER_CONDITIONS.map((condition) => [condition, NO_SERVER]));
  return {
    title: 'memory',
    open: nothing,
    backend: () => memory(),
    scenarios: { ...(scenarios as Record<ServerCondition, Impossible>), 'nothing is wrong': HEALTHY },
    close: nothing,
  };
}

/** The scenarios shared by all single-server topologies. */
function singleServerScenarios(server: () => RedisServer | PostgresServer | MariadbServer) {
  return {
    'nothing is wrong': HEALTHY,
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
  } satisfies Partial<HealthTopology['scenarios']>;
}

function oneRedis(): HealthTopology {
  let server: RedisServer;
  return {
    title: 'one Redis server',
    open: async () => {
      server = await RedisServer.start(...REDIS_SETTINGS);
      await createUser([server]);
    },
    backend: () => redis(server.url, USER),
    scenarios: {
      ...singleServerScenarios(() => server),
      'the password is not right any more': {
        is: 'down',
        says: AUTH_ERROR,
        begin: () => changePassword([server]),
        end: () => restorePassword([server]),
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

function redisUnderSentinels(): HealthTopology {
  let topology: RedisSentinelTopology;
  let frozen: RedisServer;
  const heal = (): Promise<void> => topology.heal();
  return {
    title: 'Redis under Sentinels',
    open: async () => {
      topology = await RedisSentinelTopology.start(...REDIS_SETTINGS);
      // A failover would end a fault before the health check has seen it.
      await topology.setAutomaticFailover(false);
      await topology.settle();
      await createUser(topology.servers);
    },
    backend: () => redis({ sentinels: topology.sentinels, name: topology.name, ...USER }),
    scenarios: {
      'nothing is wrong': HEALTHY,
      'a server that the locks can do without is frozen': {
        is: 'degraded',
        says: /1 of 6 servers are down\. 127\.0\.0\.1:\d+ \(replica\): /,
        begin: async () => (await topology.replicas())[0]?.freeze(),
        end: heal,
      },
      'a server that the locks need is frozen': {
        is: 'down',
        says: /\(unknown\): no response within/,
        begin: async () => {
          frozen = await topology.primary();
          frozen.freeze();
        },
        end: async () => {
          await topology.setAutomaticFailover(true);
          await topology.successorOf(frozen);
          await topology.setAutomaticFailover(false);
          await heal();
        },
      },
      'most of the servers are dead': {
        // The locks are on the primary, which is healthy.
        is: 'degraded',
        says: /4 of 6 servers are down/,
        begin: async () =>
          Promise.all(
            [...(await topology.replicas()), ...topology.sentinelServers.slice(1)].map((server) =>
              server.kill(),
            ),
          ),
        end: heal,
      },
      'the password is not right any more': {
        is: 'down',
        says: AUTH_ERROR,
        begin: () => changePassword(topology.servers),
        end: () => restorePassword(topology.servers),
      },
      'the data is being loaded': {
        is: 'down',
        says: /loading/,
        begin: async () => load([await topology.primary()]),
        end: () => haveLoaded(topology.servers),
      },
      'the server takes no writes': FAILS_OVER,
    },
    close: () => topology.stop(),
  };
}

function redisCluster(): HealthTopology {
  let topology: RedisClusterTopology;
  const heal = (): Promise<void> => topology.heal();
  const most = async (): Promise<RedisServer[]> => (await topology.primaries()).slice(1);
  return {
    title: 'a Redis cluster',
    open: async () => {
      topology = await RedisClusterTopology.start(...REDIS_SETTINGS);
      await createUser(topology.servers);
    },
    backend: () => redis({ cluster: topology.nodes, redisOptions: USER }),
    scenarios: {
      'nothing is wrong': HEALTHY,
      'a server that the locks can do without is frozen': {
        is: 'degraded',
        says: /1 of 6 servers are down\. 127\.0\.0\.1:\d+ \(replica\): /,
        begin: async () => (await replicaIn(topology)).freeze(),
        end: heal,
      },
      'a server that the locks need is frozen': {
        is: 'degraded',
        says: /\(primary\)/,
        // A lock probe would reach this node only at random.
        probes: ['ping'],
        begin: async () => (await topology.primaries())[0]?.freeze(),
        end: heal,
      },
      'most of the servers are dead': {
        is: 'down',
        begin: async () => Promise.all((await most()).map((server) => server.kill())),
        end: heal,
      },
      'the password is not right any more': {
        is: 'down',
        says: AUTH_ERROR,
        begin: () => changePassword(topology.servers),
        end: () => restorePassword(topology.servers),
      },
      'the data is being loaded': {
        is: 'down',
        says: /loading/,
        begin: async () => {
          // Filling and saving can block a primary for longer than the node timeout.
          await topology.setAutomaticFailover(false);
          await topology.settle();
          await load(await most());
        },
        end: async () => {
          await haveLoaded(topology.servers);
          await topology.setAutomaticFailover(true);
        },
      },
      'the server takes no writes': FAILS_OVER,
    },
    close: () => topology.stop(),
  };
}

async function replicaIn(topology: RedisClusterTopology): Promise<RedisServer> {
  const [primary] = await topology.primaries();
  if (!primary) throw new Error('no primary');
  return topology.replicaOf(primary);
}

function onPostgres(): HealthTopology {
  let server: PostgresServer;
  return {
    title: 'PostgreSQL',
    open: async () => {
      server = await PostgresServer.start();
      await server.query(`CREATE ROLE ${USER.username} SUPERUSER LOGIN PASSWORD '${SECRET}'`);
    },
    backend: () => postgres(server.urlOf(USER.username), { schema: 'public' }),
    scenarios: {
      ...singleServerScenarios(() => server),
      'the password is not right any more': {
        is: 'down',
        says: /not permitted to log in/,
        begin: async () => {
          // Local connections use trust authentication, so changing the password has no effect.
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

function onMariadb(): HealthTopology {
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
    scenarios: {
      ...singleServerScenarios(() => server),
      'the password is not right any more': {
        is: 'down',
        says: /Access denied/,
        begin: async () => {
          await server.query(`ALTER USER ${username} IDENTIFIED BY 'another'`);
          await server.query(`KILL USER ${username}`);
        },
        end: () => server.query(`ALTER USER ${username} IDENTIFIED BY '${SECRET}'`),
      },
      // While starting, it accepts connections but sends no handshake.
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

function onZookeeper(): HealthTopology {
  let ensemble: ZookeeperEnsemble;
  return {
    title: 'a ZooKeeper ensemble',
    open: async () => {
      ensemble = await ZookeeperEnsemble.start();
    },
    backend: () => zookeeper(ensemble.url),
    scenarios: {
      'nothing is wrong': HEALTHY,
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
      'the password is not right any more': 'digest authentication stores no passwords',
      'the data is being loaded': 'a server that loads does not listen yet',
      'the server takes no writes': 'it does as long as there is a majority',
    },
    close: () => ensemble.stop(),
  };
}

function onEtcd(): HealthTopology {
  let cluster: EtcdCluster;
  return {
    title: 'an etcd cluster',
    open: async () => {
      cluster = await EtcdCluster.start();
    },
    backend: () => etcd(cluster.url),
    scenarios: {
      'nothing is wrong': HEALTHY,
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

/** The backends and their topologies, slowest to start first. */
export const HEALTH_TOPOLOGIES: readonly HealthTopology[] = [
  onMariadb(),
  onZookeeper(),
  onEtcd(),
  redisUnderSentinels(),
  onPostgres(),
  redisCluster(),
  oneRedis(),
  inMemory(),
];

/** Creates a persistent user for the locks only, so that locking it out does not affect replication. */
async function createUser(servers: readonly RedisServer[]): Promise<void> {
  for (const server of servers) {
    await server.call('ACL', 'SETUSER', USER.username, 'on', `>${SECRET}`, '~*', '&*', '+@all');
    await server.call('CONFIG', 'REWRITE');
  }
}

/** Changes the user's password and drops its connections. */
async function changePassword(servers: readonly RedisServer[]): Promise<void> {
  for (const server of servers) await server.call('ACL', 'SETUSER', USER.username, 'resetpass', '>another');
  for (const server of servers) await server.call('CLIENT', 'KILL', 'USER', USER.username);
}

async function restorePassword(servers: readonly RedisServer[]): Promise<void> {
  for (const server of servers) await server.call('ACL', 'SETUSER', USER.username, `>${SECRET}`);
}

/** Reloads the data at 100 keys per second, which takes minutes. The servers keep responding meanwhile. */
async function load(servers: readonly RedisServer[]): Promise<void> {
  for (const server of servers) {
    const slowly = ['key-load-delay', '10000', 'loading-process-events-interval-bytes', '1024'];
    await server.call('CONFIG', 'SET', ...slowly, 'rdbcompression', 'no');
    await server.call('DEBUG', 'POPULATE', 20_000, 'filler', 1_100);
  }
  for (const server of servers) void server.call('DEBUG', 'RELOAD').catch(() => undefined);
}

/** Removes the loading delay and waits until the data is loaded. */
async function haveLoaded(servers: readonly RedisServer[]): Promise<void> {
  const isHurried = (server: RedisServer): Promise<boolean> =>
    server.call('CONFIG', 'SET', 'key-load-delay', '0').then(
      () => true,
      () => false,
    );
  const isOver = async (server: RedisServer): Promise<boolean> =>
    (await server.info('persistence')).get('loading') === '0';
  for (const server of servers) await untilReady(() => isHurried(server), 'it takes settings');
  for (const server of servers) await untilReady(() => isOver(server), 'it has loaded');
}

function loading(says: RegExp, server: () => PostgresServer | MariadbServer): HealthScenario {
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
