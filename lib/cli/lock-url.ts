/** Selects the backend, migration and diagnostics for a server URL. */
import { cleanUrl } from '../backends/shared/connection/connection-string.js';
import type { LockBackend } from '../spi/lock-backend.js';
import { isAboutMovedRoutines } from '../spi/backend-error.js';
import { show } from '../common/errors/errors.js';
import { UsageError, type StorageOptions } from './command-line.js';

/** How a command uses the server. */
interface BackendUse {
  /** Whether to create missing storage. Usually the URL or options are wrong if it is missing. */
  readonly create: boolean;
  /** Whether it acquires keys that applications also acquire. */
  readonly locksUserKeys: boolean;
}

const ADMINISTRATION: BackendUse = { create: false, locksUserKeys: false };

type BackendFactory = (url: string, storage: StorageOptions, use: BackendUse) => Promise<LockBackend>;

const redis: BackendFactory = async (url) => (await import('../backends/redis/index.js')).redis(url);
const postgres: BackendFactory = async (url, storage, { create }) =>
  refusingMovedRoutines(
    (await import('../backends/postgres/index.js')).postgres(url, {
      ...storage,
      schema: storage.schema,
      create,
    }),
  );
const mysql: BackendFactory = async (url, storage, { create }) =>
  refusingMovedRoutines((await import('../backends/mysql/index.js')).mysql(url, { ...storage, create }));
const zookeeper: BackendFactory = async (url, _, { create }) =>
  (await import('../backends/zookeeper/index.js')).zookeeper(url, { create });
const etcd: BackendFactory = async (url) => (await import('../backends/etcd/index.js')).etcd(url);
const mongodb: BackendFactory = async (url, storage, { create }) => {
  // On a busy machine, loading this large driver would use up the start timeout. The backend reports a missing one.
  await import('mongodb').catch(() => undefined);
  return (await import('../backends/mongodb/index.js')).mongodb(url, { ...storage, create });
};

const DISPLAY_NAMES: ReadonlyMap<BackendFactory | undefined, string> = new Map([
  [postgres, 'SQL databases'],
  [mysql, 'SQL databases'],
  [zookeeper, 'ZooKeeper'],
  [etcd, 'etcd'],
  [mongodb, 'MongoDB'],
]);

/** The display name of the servers to which each flag applies. */
const STORAGE_FLAGS: Readonly<Record<keyof StorageOptions, string>> = {
  schema: 'SQL databases',
  name: 'SQL databases',
  database: 'MongoDB',
  collection: 'MongoDB',
};

/** By URL scheme. Drivers are loaded on demand. */
const FACTORIES: Readonly<Record<string, BackendFactory>> = {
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
  mongodb,
  'mongodb+srv': mongodb,
};

const POSTGRES = {
  backend: () => import('../backends/postgres/index.js'),
  diagnostics: () => import('../backends/postgres/diagnostics.js'),
};
const MYSQL = {
  backend: () => import('../backends/mysql/index.js'),
  diagnostics: () => import('../backends/mysql/diagnostics.js'),
};
/** The modules of each SQL database, by URL scheme. */
const SQL_MODULES = new Map(
  Object.entries({ postgres: POSTGRES, postgresql: POSTGRES, mysql: MYSQL, mariadb: MYSQL }),
);

/** Describes conditions in the database that slow down locking. */
export async function warningsAt(url = '', storage: StorageOptions): Promise<readonly string[]> {
  const diagnostics = await SQL_MODULES.get(schemeOf(url))?.diagnostics();
  return diagnostics ? diagnostics.warningsAt(url, storage) : [];
}

function schemeOf(url: string): string {
  return /^([a-z+]+):/.exec(cleanUrl(url))?.[1] ?? '';
}

/** @throws UsageError if the URL is missing or unsupported */
export function backendAt(
  url: string | undefined,
  storage: StorageOptions,
  use = ADMINISTRATION,
): Promise<LockBackend> {
  if (url === undefined) {
    throw new UsageError('Missing server URL: pass --url redis://localhost:6379, or set INTERLOCK_URL.');
  }
  const scheme = schemeOf(url);
  if (scheme === 'memory') {
    throw new UsageError('In-memory locks are only visible inside their own process.');
  }
  const factory = Object.hasOwn(FACTORIES, scheme) ? FACTORIES[scheme] : undefined;
  // do not quote the URL, which may contain a password
  if (!factory)
    throw new UsageError(
      `Unsupported URL scheme "${scheme}:"; supported schemes: ${Object.keys(FACTORIES).join(', ')}.`,
    );
  checkStorage(scheme, storage);
  return factory(cleanUrl(url), storage, use);
}

/**
 * @param url if set, only the SQL that this database lacks is returned
 * @throws UsageError if the database is unsupported or does not match the URL
 */
export async function migrationOf(database: string, storage: StorageOptions, url?: string): Promise<string> {
  const modules = SQL_MODULES.get(database);
  if (!modules)
    throw new UsageError(
      `SQL is available for ${[...SQL_MODULES.keys()].join(', ')}, not for ${show(database)}.`,
    );
  checkStorage(database, storage);
  if (url === undefined) return (await modules.backend()).migration({ ...storage, schema: storage.schema });
  if (SQL_MODULES.get(schemeOf(url)) !== modules)
    throw new UsageError(`The --url scheme "${schemeOf(url)}:" does not match ${database}.`);
  return (await modules.diagnostics()).differenceAt(url, storage);
}

/** @throws UsageError if a flag is for another kind of server */
function checkStorage(scheme: string, storage: StorageOptions): void {
  const server = DISPLAY_NAMES.get(FACTORIES[scheme]) ?? 'Redis';
  const flags = Object.entries(STORAGE_FLAGS);
  const valid = flags.filter(([, appliesTo]) => appliesTo === server).map(([flag]) => `--${flag}`);
  for (const [flag, appliesTo] of flags) {
    if (flag in storage && appliesTo !== server)
      throw new UsageError(
        `--${flag} applies only to ${appliesTo}; on ${server}, use ${valid.join(' and ') || '--prefix'} to select the locks.`,
      );
  }
}

/** A command has no log in which to report this, and on a copy of a database it must not change the original. */
function refusingMovedRoutines(backend: LockBackend): LockBackend {
  const start = backend.start.bind(backend);
  backend.start = async (context) => {
    let moved: Error | undefined;
    const report = (error: Error): void => {
      if (isAboutMovedRoutines(error)) moved = error;
      context.report(error);
    };
    await start({ ...context, report });
    if (!moved) return;
    await backend.stop();
    throw moved;
  };
  return backend;
}

async function redisNodes(url: string): Promise<LockBackend> {
  const { escapeUserInfo } = await import('../backends/redis/client/topology-url.js');
  return (await import('../backends/redis/index.js')).redis(escapeUserInfo(url));
}

async function redlock(url: string, _: StorageOptions, { locksUserKeys }: BackendUse): Promise<LockBackend> {
  const { nodeUrlsOf } = await import('../backends/redis/client/topology-url.js');
  const { redlock: factory } = await import('../backends/redis/index.js');
  // A restarted node may have lost its vote on an application's key, but not on one that only this process locks.
  return factory({ nodes: nodeUrlsOf(url), durable: !locksUserKeys });
}
