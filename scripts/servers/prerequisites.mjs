/**
 * Obtains the servers, tools and packages that tests and benchmarks need, inside the checkout.
 * `node scripts/servers/prerequisites.mjs [name ...]` obtains the named ones, by default the servers, and fails if one is missing.
 */
import { pathToFileURL } from 'node:url';
import { findCondaServer, installCondaServer } from './conda-servers.mjs';
import { hasPackages, installPackages } from './npm-packages.mjs';
import { script } from '../run.mjs';
import * as servers from './programs.mjs';
import { unpackServers } from './debian-servers.mjs';

/**
 * @typedef {object} Prerequisite
 * @property {() => unknown} find truthy when it is available
 * @property {string} advice how to get it by hand
 * @property {readonly string[]} [debian] the packages to unpack
 * @property {() => Promise<unknown>} [install] another way to obtain it
 */

/** @param {string} folder @returns {Prerequisite} */
const packagesOf = (folder) => ({
  find: () => hasPackages(folder),
  install: () => installPackages(folder),
  advice: `The packages of ${folder}/package.json could not be installed. Check the network and run the command again.`,
});

const PREREQUISITES = {
  linux: { find: () => process.platform === 'linux', advice: servers.LINUX_ADVICE },
  redis: { find: servers.findRedisServer, debian: ['redis-server'], advice: servers.REDIS_ADVICE },
  postgres: { find: servers.findPostgres, debian: ['postgresql'], advice: servers.POSTGRES_ADVICE },
  mariadb: {
    find: servers.findMariadb,
    debian: ['mariadb-server'],
    advice:
      'Install MariaDB 10.6 or newer (Debian, Ubuntu: apt-get install mariadb-server; macOS: brew install mariadb).',
  },
  zookeeper: {
    find: servers.findZookeeper,
    debian: ['default-jre-headless', 'zookeeper'],
    advice: servers.ZOOKEEPER_ADVICE,
  },
  etcd: { find: servers.findEtcd, debian: ['etcd-server', 'etcd-client'], advice: servers.ETCD_ADVICE },
  pgbouncer: {
    find: servers.findPgbouncer,
    debian: ['pgbouncer'],
    advice: 'Install PgBouncer (Debian, Ubuntu: apt-get install pgbouncer; macOS: brew install pgbouncer).',
  },
  valkey: {
    find: servers.findValkey,
    install: () => installCondaServer('valkey-9'),
    advice: 'Install valkey-server, or micromamba so that it can be downloaded from conda-forge.',
  },
  mysql: {
    find: () => servers.mysqlUrl() ?? servers.findMysql(),
    install: () => installCondaServer('mysql-8.4'),
    advice:
      'Install micromamba so that MySQL can be downloaded from conda-forge, or set INTERLOCK_MYSQL_URL to a test server.',
  },
  mongodb: {
    find: servers.findMongodb,
    install: () => installCondaServer('mongodb-8'),
    advice: servers.MONGODB_ADVICE,
  },
  rabbitmq: {
    find: () => findCondaServer('rabbitmq-4'),
    install: () => installCondaServer('rabbitmq-4'),
    advice: 'Install micromamba so that RabbitMQ can be downloaded from conda-forge.',
  },
  nats: {
    find: () => servers.findProgram('nats-server'),
    debian: ['nats-server'],
    advice: 'Install NATS (Debian, Ubuntu: apt-get install nats-server; macOS: brew install nats-server).',
  },
  mqtt: {
    find: () => findCondaServer('mosquitto-2'),
    install: () => installCondaServer('mosquitto-2'),
    advice: 'Install micromamba so that Mosquitto can be downloaded from conda-forge.',
  },
  chromium: { find: servers.findChromium, debian: ['chromium'], advice: servers.CHROMIUM_ADVICE },
  compiler: {
    find: servers.findCompiler,
    advice: 'Install a C compiler (Debian, Ubuntu: apt-get install gcc libc6-dev).',
  },
  spin: {
    find: () => servers.findProgram('spin'),
    debian: ['spin'],
    advice: 'Install Spin (Debian, Ubuntu: apt-get install spin; macOS: brew install spin).',
  },
  prometheus: {
    find: () => servers.findProgram('prometheus') && servers.findPromtool(),
    debian: ['prometheus'],
    advice:
      'Install Prometheus 2.42 or newer, with promtool (Debian, Ubuntu: apt-get install prometheus; macOS: brew install prometheus).',
  },
  wrk: {
    find: () => servers.findProgram('wrk'),
    debian: ['wrk'],
    advice: 'Install wrk (Debian, Ubuntu: apt-get install wrk; macOS: brew install wrk).',
  },
  valgrind: {
    find: () => servers.findProgram('callgrind_control'),
    advice: 'Install Valgrind, which needs Linux (Debian, Ubuntu: apt-get install valgrind).',
  },
  bench: packagesOf('bench'),
  'nest-peers': packagesOf('bench/nest-peers'),
  'nest-10': packagesOf('test/nest-10'),
  'mikro-orm-7': packagesOf('test/mikro-orm-7'),
  brokers: packagesOf('test/brokers'),
  companions: packagesOf('test/companions'),
  mutation: packagesOf('test/mutation'),
  site: packagesOf('site'),
};

/** @typedef {keyof typeof PREREQUISITES} Name */

/** @type {readonly Name[]} */
const SERVERS = ['redis', 'postgres', 'pgbouncer', 'mariadb', 'zookeeper', 'etcd'];

/** @param {Name} name @returns {Prerequisite} */
function prerequisite(name) {
  if (Object.hasOwn(PREREQUISITES, name)) return PREREQUISITES[name];
  throw new Error(`Unknown prerequisite "${name}". Choose from: ${Object.keys(PREREQUISITES).join(', ')}.`);
}

/** @param {Prerequisite} prerequisite */
const isDownloadable = ({ debian, install }) => Boolean(debian ?? install);

/**
 * Tries to obtain the missing ones. Logs to stderr, because benchmarks print JSON to stdout.
 * @param {readonly Name[]} names
 * @param {readonly Name[]} [findOnly] those that must not be downloaded
 * @returns {Promise<Map<Name, string>>} those that are still missing, with advice
 */
export async function obtain(names, findOnly = []) {
  const missing = () => [...new Set(names)].filter((name) => !prerequisite(name).find());
  /** @param {unknown} error */
  const log = (error) => console.error(error instanceof Error ? error.message : error);
  const downloads = missing().filter(
    (name) => !findOnly.includes(name) && isDownloadable(prerequisite(name)),
  );
  const wanted = downloads.map(prerequisite);
  if (wanted.length > 0) console.error(`Downloading into the checkout: ${downloads.join(', ')} …`);
  const groups = wanted.flatMap(({ debian }) => (debian ? [debian] : []));
  const unpacking = groups.length > 0 ? unpackServers(groups, log).catch(log) : undefined;
  for (const { install } of wanted) await install?.().catch(log);
  await unpacking;
  return new Map(missing().map((name) => [name, prerequisite(name).advice]));
}

/**
 * @param {readonly Name[]} names
 * @throws Error with advice for each that cannot be obtained
 */
export async function ensure(names = SERVERS) {
  const missing = [...(await obtain(names))].map(([name, advice]) => `Missing: ${name}. ${advice}`);
  if (missing.length > 0) throw new Error(missing.join('\n'));
}

if (process.argv[1] && import.meta.url === pathToFileURL(process.argv[1]).href) {
  const names = /** @type {Name[]} */ (process.argv.slice(2));
  await script(() => ensure(names.length > 0 ? names : SERVERS));
}
