import { cleanUrl } from '../backends/shared/connection/connection-string.js';
import type { LockBackend } from '../spi/lock-backend.js';
import { show } from '../common/errors.js';
import { WrongUsage, type Tables } from './command-line.js';

type Maker = (url: string, tables: Tables) => Promise<LockBackend>;

/** Whoever looks at locks makes no place for them: where there is none, they are somewhere else. */
const create = false;

const redis: Maker = async (url) => (await import('../backends/redis/index.js')).redis(url);
const postgres: Maker = async (url, tables) =>
  (await import('../backends/postgres/index.js')).postgres(url, { ...tables, create });
const mysql: Maker = async (url, tables) =>
  (await import('../backends/mysql/index.js')).mysql(url, { ...tables, create });
const zookeeper: Maker = async (url) =>
  (await import('../backends/zookeeper/index.js')).zookeeper(url, { create });
const etcd: Maker = async (url) => (await import('../backends/etcd/index.js')).etcd(url);
const DATABASES: ReadonlySet<Maker> = new Set([postgres, mysql]);

const PROPER_NAMES: ReadonlyMap<Maker, string> = new Map([
  [zookeeper, 'ZooKeeper'],
  [etcd, 'etcd'],
]);

/** By the scheme of the URL; each client is loaded when it is needed. */
const MAKERS: Readonly<Record<string, Maker>> = {
  redis,
  rediss: redis,
  'redis+sentinel': redisNodes,
  'rediss+sentinel': redisNodes,
  'redis+cluster': redisNodes,
  'rediss+cluster': redisNodes,
  'redis+redlock': redlock,
  'rediss+redlock': redlock,
  valkey: redis,
  valkeys: redis,
  postgres,
  postgresql: postgres,
  mysql,
  mariadb: mysql,
  zookeeper,
  zk: zookeeper,
  etcd,
  etcds: etcd,
};

type Migration = (tables: Tables) => Promise<string>;

const postgresSql: Migration = async (tables) =>
  (await import('../backends/postgres/index.js')).migration(tables);
const mysqlSql: Migration = async (tables) => (await import('../backends/mysql/index.js')).migration(tables);

/** The SQL that makes the tables, by the names that its database has in URLs. */
const MIGRATIONS: Readonly<Record<string, Migration>> = {
  postgres: postgresSql,
  postgresql: postgresSql,
  mysql: mysqlSql,
  mariadb: mysqlSql,
};

/** What can be said of a database beside its locks. */
interface Care {
  /** What will slow the locks down, each as a sentence. */
  warningsAt(url: string, tables: Tables): Promise<readonly string[]>;
  /** The SQL of what the database lacks; '' when it has all. */
  differenceAt(url: string, tables: Tables): Promise<string>;
}

const postgresCare = (): Promise<Care> => import('../backends/postgres/diagnostics.js');
const mysqlCare = (): Promise<Care> => import('../backends/mysql/diagnostics.js');
const CARE: Readonly<Record<string, () => Promise<Care>>> = {
  postgres: postgresCare,
  postgresql: postgresCare,
  mysql: mysqlCare,
  mariadb: mysqlCare,
};

/** What will slow the locks there down, each as a sentence. */
export async function warningsAt(url = '', tables: Tables): Promise<readonly string[]> {
  const care = await CARE[schemeOf(url)]?.();
  return care ? care.warningsAt(url, tables) : [];
}

function schemeOf(url: string): string {
  return /^([a-z+]+):/.exec(cleanUrl(url))?.[1] ?? '';
}

/** @throws WrongUsage when no backend has such addresses */
export function backendAt(url: string | undefined, tables: Tables): Promise<LockBackend> {
  if (url === undefined) {
    throw new WrongUsage('Missing server URL: pass --url redis://localhost:6379, or set INTERLOCK_URL.');
  }
  const scheme = schemeOf(url);
  if (scheme === 'memory') {
    throw new WrongUsage('In-memory locks are only visible inside their own process.');
  }
  const make = Object.hasOwn(MAKERS, scheme) ? MAKERS[scheme] : undefined;
  // not the URL itself: there may be a password in it
  if (!make)
    throw new WrongUsage(
      `Unsupported URL scheme "${scheme}:"; supported schemes: ${Object.keys(MAKERS).join(', ')}.`,
    );
  const [misplaced] = DATABASES.has(make) ? [] : Object.keys(tables);
  if (misplaced !== undefined)
    throw new WrongUsage(
      `--${misplaced} applies only to SQL databases; on ${PROPER_NAMES.get(make) ?? 'Redis'}, use --prefix to select the locks.`,
    );
  return make(cleanUrl(url), tables);
}

/**
 * @param url where there may be tables already: then only what they lack
 * @throws WrongUsage when that database needs none
 */
export async function migrationOf(database: string, tables: Tables, url?: string): Promise<string> {
  const make = MIGRATIONS[database];
  if (!make)
    throw new WrongUsage(
      `SQL is available for ${Object.keys(MIGRATIONS).join(', ')}, not for ${show(database)}.`,
    );
  const care = CARE[url === undefined ? database : schemeOf(url)];
  if (care === undefined || care !== CARE[database])
    throw new WrongUsage(`The --url scheme "${schemeOf(url ?? '')}:" does not match ${database}.`);
  return url === undefined ? make(tables) : (await care()).differenceAt(url, tables);
}

async function redisNodes(url: string): Promise<LockBackend> {
  const { escapeUserInfo } = await import('../backends/redis/client/topology-url.js');
  return redis(escapeUserInfo(url), {});
}

async function redlock(url: string): Promise<LockBackend> {
  const { nodeUrlsOf } = await import('../backends/redis/client/topology-url.js');
  const { redlock: make } = await import('../backends/redis/index.js');
  // The CLI locks only keys of its own, so a restarted node cannot have lost a vote on them.
  return make({ nodes: nodeUrlsOf(url), durable: true });
}
