/** The table of servers, their stalls and their clients. */
import { createConnection } from 'mysql2/promise';
import pg from 'pg';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { queryMysql } from '../../support/servers/mysql-database.js';
import { MysqlServer } from '../../support/servers/mysql-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import type { Support } from '../matrix/defaults/full-app.js';
import type { ClientName } from './clients.js';
import type { SessionProxy } from './session-proxy.js';

/** Twice the default TTL. */
const STALL_S = Number(process.env['STALL_SECONDS'] ?? 60);

interface Server extends AsyncDisposable {
  readonly port: number;
  readonly url: string;
  freeze(): unknown;
  thaw(): unknown;
}

/** Begins a stall, and returns the function that ends it. */
type Stall<S> = (server: S, proxies: readonly SessionProxy[]) => Promise<() => unknown>;

interface Traits {
  readonly name: string;
  readonly support: Support;
  readonly clients: readonly ClientName[];
  /** Per instance and server: twice the pool's size, plus the fixed connections. */
  readonly maxSessions: number;
  /** For the clients with another pool size. */
  readonly maxSessionsWith?: Partial<Record<ClientName, number>>;
  /** The number of servers, which all stall. Default 1. */
  readonly nodes?: number;
}

interface Backend<S> extends Traits {
  start(): Promise<S>;
  /** By stall, if its pending work needs longer to level off. */
  readonly minStallS?: Readonly<Record<string, number>>;
  urlOf?(server: S): string;
  readonly stalls: Readonly<Record<string, Stall<S>>>;
}

export interface StallingNode extends AsyncDisposable {
  readonly port: number;
  readonly url: string;
  stall(proxies: readonly SessionProxy[]): Promise<() => unknown>;
}

export interface StallCase extends Traits {
  readonly stallS: number;
  startNode(): Promise<StallingNode>;
}

function inNetwork(begin: (proxy: SessionProxy) => void): Stall<Server> {
  return async (_, proxies) => {
    proxies.forEach(begin);
    return () => proxies.forEach((proxy) => proxy.heal());
  };
}

const COMMON_STALLS: Record<string, Stall<Server>> = {
  'is paused': async (server) => {
    await server.freeze();
    return () => server.thaw();
  },
  'is silent': inNetwork((proxy) => proxy.silence()),
  'stalls logins': inNetwork((proxy) => proxy.stallLogins()),
};

function casesOf<S extends Server>(backend: Backend<S>): StallCase[] {
  return Object.entries({ ...COMMON_STALLS, ...backend.stalls }).map(([name, stall]) => ({
    ...backend,
    name: `${backend.name} ${name}`,
    stallS: Math.max(STALL_S, backend.minStallS?.[name] ?? 0),
    async startNode() {
      const server = await backend.start();
      return {
        port: server.port,
        url: backend.urlOf?.(server) ?? server.url,
        stall: (proxies) => stall(server, proxies),
        [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
      };
    },
  }));
}

const REDIS: Backend<RedisServer> = {
  name: 'Redis',
  support: 'all',
  clients: ['a Redis URL', 'an ioredis client', 'a node-redis client'],
  // Commands, notifications and the health check, each with its replacement.
  maxSessions: 6,
  start: () => RedisServer.start(),
  stalls: {
    'blocks writes': async (server) => {
      await server.call('CLIENT', 'PAUSE', 600_000, 'WRITE');
      return () => server.call('CLIENT', 'UNPAUSE');
    },
    'refuses writes': async (server) => {
      await server.call('CONFIG', 'SET', 'maxmemory', 1);
      return () => server.call('CONFIG', 'SET', 'maxmemory', 0);
    },
  },
};

const REDLOCK: Backend<RedisServer> = {
  ...REDIS,
  name: 'Redlock',
  support: 'locks',
  clients: ['Redlock URLs'],
  nodes: 3,
  // Each node retries a cleanup for a TTL after the core's last attempt.
  minStallS: { 'blocks writes': 105 },
  start: () => RedisServer.start('--appendonly', 'yes', '--appendfsync', 'always'),
};

function withPostgresSetting(name: string, value: string): Stall<PostgresServer> {
  return async (server) => {
    const alter = async (change: string): Promise<void> => {
      await server.query(`ALTER SYSTEM ${change}`);
      await server.query('SELECT pg_reload_conf()');
    };
    await alter(`SET ${name} = ${value}`);
    return () => alter(`RESET ${name}`);
  };
}

const POSTGRES: Backend<PostgresServer> = {
  name: 'PostgreSQL',
  support: 'all',
  clients: ['a PostgreSQL URL', 'a pg pool'],
  maxSessions: 24,
  start: () => PostgresServer.start(),
  stalls: {
    'blocks writes': async ({ url }) => {
      const admin = new pg.Client(url).on('error', () => undefined);
      await admin.connect();
      const { rows } = await admin.query<{ names: string }>(
        `SELECT string_agg(tablename, ', ') AS names FROM pg_tables WHERE schemaname = 'public'`,
      );
      // In a deadlock, the application's statement must be the one that fails.
      await admin.query(`BEGIN; SET deadlock_timeout = '1min'; LOCK ${rows[0]!.names} IN EXCLUSIVE MODE`);
      return () => admin.end();
    },
    'blocks commits': withPostgresSetting('synchronous_standby_names', 'absent'),
    'refuses writes': withPostgresSetting('default_transaction_read_only', 'on'),
  },
};

/** Runs a statement whose locks last until its session ends. */
async function lockMysql(url: string, sql: string): Promise<() => unknown> {
  const admin = await createConnection(url);
  admin.on('error', () => undefined);
  await admin.query(sql);
  return () => admin.end();
}

function mysqlBackend(name: string, start: () => Promise<Server>): Backend<Server> {
  return {
    name,
    support: 'all',
    clients: ['a MySQL URL', 'a mysql2 pool'],
    maxSessions: 22,
    async start() {
      const server = await start();
      // `read_only` does not apply to root.
      for (const sql of ['CREATE DATABASE shop', 'CREATE USER app', 'GRANT ALL ON shop.* TO app'])
        await queryMysql(server.url, sql);
      return server;
    },
    urlOf: ({ port }) => `mysql://app@127.0.0.1:${port}/shop`,
    stalls: {
      // The locks of a plain mysqldump.
      'blocks writes': async ({ url }) => {
        const tables = await queryMysql(url, 'SHOW TABLES FROM shop');
        const locks = tables.map((row) => `shop.${String(row['Tables_in_shop'])} READ LOCAL`);
        return lockMysql(url, `LOCK TABLES ${locks.join(', ')}`);
      },
      'blocks commits': ({ url }) => lockMysql(url, 'FLUSH TABLES WITH READ LOCK'),
      'refuses writes': async ({ url }) => {
        await queryMysql(url, 'SET GLOBAL read_only = ON');
        return () => queryMysql(url, 'SET GLOBAL read_only = OFF');
      },
    },
  };
}

const OUT_OF_DISK_SPACE = 14_031;

const MONGODB: Backend<MongodbServer> = {
  name: 'MongoDB',
  support: 'documents',
  clients: ['a MongoDB URL', 'a MongoClient'],
  maxSessions: 22,
  start: () => MongodbServer.startReplicated(),
  urlOf: ({ url }) => `${url}?directConnection=true`,
  stalls: {
    'blocks writes': async (server) => {
      await server.admin({ fsync: 1, lock: true });
      return () => server.admin({ fsyncUnlock: 1 });
    },
    'refuses writes': (server) =>
      server.failPoint('failCommand', {
        failCommands: ['insert', 'update', 'delete', 'findAndModify'],
        errorCode: OUT_OF_DISK_SPACE,
      }),
  },
};

const ZOOKEEPER: Backend<ZookeeperServer> = {
  name: 'ZooKeeper',
  support: 'documents',
  clients: ['a ZooKeeper URL'],
  maxSessions: 8,
  start: () => ZookeeperServer.start('tickTime=2000'),
  stalls: {},
};

const ETCD: Backend<EtcdServer> = {
  name: 'etcd',
  support: 'documents',
  clients: ['an etcd URL'],
  maxSessions: 4,
  start: () => EtcdServer.start(),
  stalls: {
    'refuses writes': async (server) => {
      const memberID = BigInt(`0x${await server.id()}`).toString();
      const body = JSON.stringify({ action: 'ACTIVATE', alarm: 'NOSPACE', memberID });
      await (await fetch(`${server.url}/v3/maintenance/alarm`, { method: 'POST', body })).text();
      return () => server.ctl('alarm', 'disarm');
    },
  },
};

export const CASES: readonly StallCase[] = [
  ...casesOf(REDIS),
  ...casesOf(REDLOCK),
  ...casesOf(POSTGRES),
  ...casesOf(mysqlBackend('MySQL', () => MysqlServer.start())),
  ...casesOf(mysqlBackend('MariaDB', () => MariadbServer.start())),
  ...casesOf(MONGODB),
  ...casesOf(ZOOKEEPER),
  ...casesOf(ETCD),
];
