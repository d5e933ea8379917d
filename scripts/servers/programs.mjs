/** Finds the server programs that tests and samples start. `prerequisites.mjs` obtains the missing ones. */
import { accessSync, constants, existsSync, readdirSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { findCondaServer, mysqlIn } from './conda-servers.mjs';
import { JARS, LAUNCHERS, PROMTOOL } from './debian-servers.mjs';

const USUAL_FOLDERS = [
  '/usr/bin',
  '/usr/local/bin',
  '/opt/homebrew/bin',
  '/usr/sbin',
  '/usr/local/sbin',
  '/opt/redis/bin',
];
export const REDIS_ADVICE =
  'Install redis-server 6.2 or newer (Debian, Ubuntu: apt-get install redis-server; macOS: brew install redis), or give ' +
  'its path in INTERLOCK_REDIS_SERVER.';

/** Where Debian and others keep each version of PostgreSQL. */
const POSTGRES_VERSIONS = '/usr/lib/postgresql';
export const POSTGRES_ADVICE =
  'Install PostgreSQL 12 or newer (Debian, Ubuntu: apt-get install postgresql; macOS: brew install postgresql), or give ' +
  'the folder of `initdb` in INTERLOCK_POSTGRES.';

export const ZOOKEEPER_ADVICE =
  'Install ZooKeeper 3.8 or newer, and Java (Debian, Ubuntu: apt-get install zookeeper).';

export const ETCD_ADVICE =
  'Install etcd 3.4 or newer, with etcdctl (Debian, Ubuntu: apt-get install etcd-server etcd-client), or give ' +
  'their folder in INTERLOCK_ETCD.';

export const MONGODB_ADVICE =
  'Put mongod on the PATH, give its path in INTERLOCK_MONGOD, or install micromamba and run ' +
  '`node scripts/servers/prerequisites.mjs mongodb` to download it from conda-forge.';

export const LINUX_ADVICE =
  'These tests control processes in ways that need Linux. Use the dev container in .devcontainer, or WSL.';

export const CHROMIUM_ADVICE =
  'The tests of the console need Chromium. Install it (Debian, Ubuntu: apt-get install chromium).';

/** @param {string} file */
function isProgram(file) {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

function searched() {
  return [...(process.env['PATH'] ?? '').split(delimiter), ...USUAL_FOLDERS, LAUNCHERS];
}

/** @param {string} name */
export function findProgram(name) {
  return searched()
    .map((folder) => join(folder, name))
    .find(isProgram);
}

export function findPromtool() {
  return findProgram('promtool') ?? [PROMTOOL].find(isProgram);
}

/**
 * A Java class path; undefined when a library is missing. Some may be installed and others unpacked.
 * @param {readonly string[]} names
 */
function classPathOf(names) {
  const jars = names.map((name) =>
    ['/usr/share/java', JARS].map((folder) => join(folder, `${name}.jar`)).find(existsSync),
  );
  return jars.includes(undefined) ? undefined : jars.join(delimiter);
}

/**
 * The path of redis-server, or undefined.
 * @returns {string | undefined}
 */
export function findRedisServer() {
  const given = process.env['INTERLOCK_REDIS_SERVER'];
  if (given) {
    if (!isProgram(given))
      throw new Error(`INTERLOCK_REDIS_SERVER is ${given}, which is no program. ${REDIS_ADVICE}`);
    return given;
  }
  return findProgram('redis-server');
}

/**
 * The folder with the programs of the newest PostgreSQL; undefined when there is none.
 * @returns {string | undefined}
 */
export function findPostgres() {
  const given = process.env['INTERLOCK_POSTGRES'];
  if (given) {
    if (!isProgram(join(given, 'initdb')))
      throw new Error(`INTERLOCK_POSTGRES is ${given}, where there is no initdb. ${POSTGRES_ADVICE}`);
    return given;
  }
  const versions = existsSync(POSTGRES_VERSIONS) ? readdirSync(POSTGRES_VERSIONS) : [];
  const folders = versions
    .sort((a, b) => Number(b) - Number(a))
    .map((version) => join(POSTGRES_VERSIONS, version, 'bin'));
  return [...folders, ...searched()].find((folder) => isProgram(join(folder, 'initdb')));
}

/**
 * The commands for a PostgreSQL of one's own, in the folder where they are run: one makes it, the other serves. Undefined
 * when there is no PostgreSQL.
 * @returns {{ user: string, make: [string, ...string[]], serve: (port: number) => [string, ...string[]] } | undefined}
 */
export function scratchPostgres() {
  const folder = findPostgres();
  if (!folder) return undefined;
  const made = ['-A', 'trust', '-U', 'postgres', '-E', 'UTF8', '--locale=C.UTF-8', '--no-sync'];
  const settings = [
    'listen_addresses=127.0.0.1',
    'unix_socket_directories=',
    'max_connections=300',
    // the OS cache survives a killed server process
    'fsync=off',
  ].flatMap((setting) => ['-c', setting]);
  return {
    user: 'postgres',
    make: [join(folder, 'initdb'), '-D', 'data', ...made],
    serve: (port) => [join(folder, 'postgres'), '-D', 'data', '-p', String(port), ...settings],
  };
}

/**
 * The path of pgbouncer, or undefined.
 * @returns {string | undefined}
 */
export function findPgbouncer() {
  return findProgram('pgbouncer');
}

/**
 * The programs of MariaDB; undefined when there are none.
 * @returns {{ server: string, install: string } | undefined}
 */
export function findMariadb() {
  const [server, install] = ['mariadbd', 'mariadb-install-db'].map(findProgram);
  return server && install ? { server, install } : undefined;
}

/** The jars that a ZooKeeper server needs without its admin interface. */
const ZOOKEEPER_JARS = (
  'zookeeper zookeeper-jute slf4j-api slf4j-simple metrics-core snappy-java commons-cli commons-io jackson-core ' +
  'jackson-databind jackson-annotations netty-buffer netty-codec netty-common netty-handler netty-resolver ' +
  'netty-transport netty-transport-native-epoll netty-transport-native-unix-common'
).split(' ');

/**
 * Java, and where ZooKeeper's classes are; undefined when one of them is missing.
 * @returns {{ java: string, classPath: string } | undefined}
 */
export function findZookeeper() {
  const java = findProgram('java');
  const classPath = classPathOf(ZOOKEEPER_JARS);
  return java && classPath ? { java, classPath } : undefined;
}

/**
 * The programs of etcd; undefined when there are none.
 * @returns {{ etcd: string, etcdctl: string } | undefined}
 */
export function findEtcd() {
  const given = process.env['INTERLOCK_ETCD'];
  const [etcd, etcdctl] = ['etcd', 'etcdctl'].map((name) =>
    given ? [join(given, name)].find(isProgram) : findProgram(name),
  );
  return etcd && etcdctl ? { etcd, etcdctl } : undefined;
}

export function findValkey() {
  const prefix = findCondaServer('valkey-9');
  return prefix ? join(prefix, 'bin/valkey-server') : findProgram('valkey-server');
}

/**
 * The path of mongod, or undefined.
 * @returns {string | undefined}
 */
export function findMongodb() {
  const given = process.env['INTERLOCK_MONGOD'];
  if (given) {
    if (!isProgram(given))
      throw new Error(`INTERLOCK_MONGOD is ${given}, which is not executable. ${MONGODB_ADVICE}`);
    return given;
  }
  const prefix = findCondaServer('mongodb-8');
  return prefix ? join(prefix, 'bin/mongod') : findProgram('mongod');
}

/** MySQL from conda-forge: 8.4, unless INTERLOCK_MYSQL names the folder of another version. */
export function findMysql() {
  const prefix = process.env['INTERLOCK_MYSQL'] ?? findCondaServer('mysql-8.4');
  return prefix ? mysqlIn(prefix) : undefined;
}

/**
 * The URL of an existing MySQL server for tests, with a user that has all privileges.
 * @returns {string | undefined}
 */
export function mysqlUrl() {
  const given = process.env['INTERLOCK_MYSQL_URL'];
  if (!given) return undefined;
  if (URL.canParse(given) && new URL(given).protocol === 'mysql:') return given;
  throw new Error(
    'INTERLOCK_MYSQL_URL is no URL of a MySQL server, as in mysql://root:secret@127.0.0.1:3306.',
  );
}

/**
 * The path of Chromium, or undefined.
 * @returns {string | undefined}
 */
export function findChromium() {
  return findProgram('chromium');
}

export function findCompiler() {
  return ['cc', 'gcc', 'clang'].map(findProgram).find(Boolean);
}
