import { readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it } from '@jest/globals';
import config from '../../jest.config.js';
import { specFile } from '../support/spec-file.js';

const root = join(dirname(fileURLToPath(import.meta.url)), '../..');

/** A Jest project's Redis client versions and test file patterns. */
interface Project {
  readonly majors: Readonly<Record<'ioredis' | 'redis', number>>;
  readonly testMatch: readonly string[];
}

const lines = new Map<string, Project>(
  config.projects.map(({ displayName, moduleNameMapper, testMatch }) => {
    const majorOf = (client: string): number => {
      const mapped = Object.entries<string>(moduleNameMapper).find(([name]) => new RegExp(name).test(client));
      const folder = (mapped?.[1] ?? '<rootDir>/node_modules/$1')
        .replace('<rootDir>', root)
        .replace('$1', client);
      const { version } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as {
        version: string;
      };
      return Number.parseInt(version, 10);
    };
    return [displayName, { majors: { ioredis: majorOf('ioredis'), redis: majorOf('redis') }, testMatch }];
  }),
);

it.each([
  { topology: 'one server', client: 'ioredis', majors: [5, 6], file: 'redis', setup: 'RedisServer' },
  {
    topology: 'the primary that Sentinels name',
    client: 'ioredis',
    majors: [5, 6],
    file: 'redis-sentinel',
    setup: 'RedisSentinelTopology',
  },
  {
    topology: 'a cluster',
    client: 'ioredis',
    majors: [5, 6],
    file: 'redis-cluster',
    setup: 'RedisClusterTopology',
  },
  { topology: 'one server', client: 'redis', majors: [5, 6], file: 'node-redis', setup: 'RedisServer' },
  {
    topology: 'the primary that Sentinels name',
    client: 'redis',
    majors: [6],
    file: 'node-redis-sentinel',
    setup: 'RedisSentinelTopology',
  },
  {
    topology: 'a cluster',
    client: 'redis',
    majors: [5, 6],
    file: 'node-redis-cluster',
    setup: 'RedisClusterTopology',
  },
] as const)('the contract is run on $topology, with $client $majors', ({ client, majors, file, setup }) => {
  const path = relative(root, specFile(import.meta.dirname, file));
  const code = readFileSync(join(root, path), 'utf8');
  expect(code).toMatch(new RegExp(`^describeLockBackend\\('redis`, 'm'));
  expect(code).toContain(`await ${setup}.start()`);
  const tried = [...lines.values()]
    .filter(({ testMatch }) => testMatch.some((pattern) => matches(pattern, path)))
    .map((line) => line.majors[client]);
  expect(new Set(tried)).toEqual(new Set(majors));
});

it('the contract is run on three and five Redlock nodes, and the locks suite on five', () => {
  const contract = readFileSync(join(root, 'test/conformance/redlock.spec.ts'), 'utf8');
  expect(contract).toContain("describe.each([3, 5])('on %i nodes'");
  expect(contract).toContain('await RedisQuorum.start(size)');
  expect(contract).toMatch(/^ {2}describeLockBackend\('redlock'/m);
  const locks = readFileSync(join(root, 'test/conformance/redlock-locks.exhaustive.spec.ts'), 'utf8');
  expect(locks).toMatch(/^describeLocks\('redlock', {$/m);
  expect(locks).toContain('await RedisQuorum.start(5)');
});

it.each([
  {
    database: 'PostgreSQL',
    file: 'postgres',
    setup: 'await PostgresServer.start()',
    suitesOfContract: 2,
    locks: ['postgres-locks', 'postgres-locks-one-connection'],
    suites: /\bdescribePostgresLocks\('/g,
  },
  {
    database: 'MariaDB, and MySQL where there is one',
    file: 'mysql',
    setup: 'describe.each(MYSQL_FLAVORS)',
    suitesOfContract: 3,
    locks: ['mysql-locks', 'mysql-locks-one-connection'],
    suites: /\bdescribeMysqlLocks\((flavor|MARIADB),/g,
  },
])(
  'the contract is run on $database, with and without a lockDelay, and both suites also with one connection',
  ({ file, setup, suitesOfContract, locks, suites }) => {
    const contract = contractOn(file);
    expect(contract.match(/^ *describeLockBackend\('/gm)).toHaveLength(suitesOfContract);
    expect(contract).toContain(setup);
    const scenes = locks.map((name) => readFileSync(specFile(import.meta.dirname, name), 'utf8'));
    expect(scenes.join('').match(suites)).toHaveLength(2);
    for (const code of [contract, scenes.join('')]) expect(code).toMatch(/(max|connectionLimit): 1[ ,]/);
  },
);

it.each([
  {
    topology: 'one ZooKeeper server',
    name: 'zookeeper',
    file: 'zookeeper.spec.ts',
    setup: 'ZookeeperServer',
  },
  {
    topology: 'an ensemble of three',
    name: 'zookeeper',
    file: 'zookeeper-ensemble.exhaustive.spec.ts',
    setup: 'ZookeeperEnsemble',
  },
  { topology: 'one etcd server', name: 'etcd', file: 'etcd.spec.ts', setup: 'EtcdServer' },
  {
    topology: 'three members of etcd',
    name: 'etcd',
    file: 'etcd-cluster.exhaustive.spec.ts',
    setup: 'EtcdCluster',
  },
  { topology: 'a standalone MongoDB', name: 'mongodb', file: 'mongodb.spec.ts', setup: 'MongodbServer' },
  {
    topology: 'a MongoDB replica set',
    name: 'mongodb',
    file: 'mongodb-replica-set.exhaustive.spec.ts',
    setup: 'MongodbReplicaSet',
  },
])('the contract is run on $topology, in all modes', ({ name, file, setup }) => {
  const code = readFileSync(join(root, `test/conformance/${file}`), 'utf8');
  expect(code).toMatch(new RegExp(`^describeLockBackend\\('${name}`, 'm'));
  expect(code).toContain(`await ${setup}.start()`);
  expect(code).toContain("modes: ['exclusive', 'shared', 'permits']");
});

it.each(['memory', 'redis', 'zookeeper', 'etcd', 'mongodb'])('the locks suite is run on %s', (name) => {
  const code = readFileSync(specFile(import.meta.dirname, `${name}-locks`), 'utf8');
  expect(code).toMatch(new RegExp(`^describeLocks\\('${name}', {`, 'm'));
});

it.each([
  {
    database: 'PostgreSQL',
    file: 'postgres',
    plain: "postgres(server.url, { schema: 'public' })",
    slow: /lock_timeout: 800/g,
  },
  { database: 'MySQL', file: 'mysql', plain: 'mysql(server.url)', slow: /resetOnRelease: true/g },
])('the contract is run on $database with and without the fast path', ({ file, plain, slow }) => {
  const contract = contractOn(file);
  expect(contract).toContain(`create: () => ${plain},`);
  expect(contract.match(slow)).toHaveLength(1);
});

it.each([
  { setup: 'a cluster that announces names, over TLS', file: 'redis-cluster-tls', of: /clusterWithNames\(/ },
  { setup: 'PgBouncer in both modes', file: 'postgres-pooled', of: /\['session', 'transaction'\]/ },
])('the contract is run on $setup', ({ file, of }) => {
  const code = readFileSync(specFile(import.meta.dirname, file), 'utf8');
  expect(code).toMatch(/^ *describeLockBackend\('/m);
  expect(code).toMatch(of);
});

/** The source of a contract's spec and its variants. */
function contractOn(file: string): string {
  return [file, `${file}-variants`]
    .map((name) => readFileSync(specFile(import.meta.dirname, name), 'utf8'))
    .join('');
}

/** Supports only the glob syntax used in jest.config.js. */
function matches(pattern: string, path: string): boolean {
  const expression = pattern
    .replace('<rootDir>/', '')
    .replaceAll('.', '\\.')
    .replaceAll('**/', '(?:.+/)?')
    .replaceAll('*', '[^/]*')
    .replaceAll(/\{([^}]*)\}/g, (_, words: string) => `(?:${words.replaceAll(',', '|')})`);
  return new RegExp(`^${expression}$`).test(path);
}
