/** No test here connects: the warnings are reported before that. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { memory } from '../../../lib/backends/memory/index.js';
import { settingsOf } from '../../../lib/backends/mongodb/mongodb-settings.js';
import { mysqlConfig } from '../../../lib/backends/mysql/connection-config.js';
import { postgresConfig } from '../../../lib/backends/postgres/connection-config.js';
import { redisConfig } from '../../../lib/backends/redis/client/connection-config.js';
import { redlock } from '../../../lib/backends/redis/index.js';
import { remedyFor, type DriverFactory } from '../../../lib/backends/shared/connection/option-spellings.js';
import { zookeeper } from '../../../lib/backends/zookeeper/index.js';
import { ROOT_SETTINGS } from '../../../lib/module/module-options.js';
import { useLock } from './start-backend.js';

const CONFIGS = { redis: redisConfig, postgres: postgresConfig, mysql: mysqlConfig };
const host = 'db.invalid';

async function warningsOf(factory: DriverFactory, target: unknown, more?: object): Promise<string[]> {
  const warnings: string[] = [];
  const report = ({ message }: Error): void => void warnings.push(message);
  await CONFIGS[factory](target, more).diagnostics.connect({ report }, async () => undefined);
  return warnings;
}

describe.each(['redis', 'postgres', 'mysql'] as const)('%s()', (factory) => {
  const url = `${factory}://${host}`;

  it('names every option of the module, wherever it is passed', async () => {
    for (const name of [...ROOT_SETTINGS].filter((setting) => setting !== 'name')) {
      const expected = [expect.stringMatching(`ignores \`${name}\`.*Pass it to LockModule`)];
      expect(await warningsOf(factory, url, { [name]: 'x' })).toEqual(expected);
      expect(await warningsOf(factory, { host, [name]: 'x' })).toEqual(expected);
      expect(await warningsOf(factory, `${url}?${name}=x`)).toEqual(expected);
    }
  });

  it('names a lock setting in the URL or in a second object', async () => {
    expect(await warningsOf(factory, `${url}?lockDelay=1s`)).toEqual([
      expect.stringContaining('`lockDelay` in the URL'),
    ]);
    expect(await warningsOf(factory, { host }, { lockDelay: '1s' })).toEqual([
      expect.stringContaining('second argument'),
    ]);
  });

  it("is silent about unset options, a newer driver's options and an ORM's URL parameters", async () => {
    const options = { prefix: undefined, pass: '', lockDelay: '1s', addedLater: true };
    expect(await warningsOf(factory, `${url}?connection_limit=5`, options)).toEqual([]);
  });
});

it.each([
  ['redis', 'user', 'username'],
  ['redis', 'auth_pass', 'password'],
  ['redis', 'ssl', 'tls'],
  ['redis', 'keyprefix', 'keyPrefix'],
  ['postgres', 'username', 'user'],
  ['postgres', 'dbName', 'database'],
  ['postgres', 'sslmode', 'ssl'],
  ['postgres', 'searchPath', 'schema'],
  ['postgres', 'connectionLimit', 'max'],
  ['mysql', 'username', 'user'],
  ['mysql', 'poolSize', 'connectionLimit'],
  ['mysql', 'clientUrl', 'url'],
] as const)('%s() answers %s with %s, and prints no value', async (factory, name, own) => {
  expect(await warningsOf(factory, { host, [name]: 'secret' })).toEqual([
    `${factory}() ignores \`${name}\`. Use \`${own}\` instead.`,
  ]);
});

it.each<[DriverFactory, object, string[]]>([
  [
    'postgres',
    { host, extra: { max: 2 }, keyPrefix: 'a', replication: {}, name: 'a', listen: 'a' },
    ['extra', 'keyPrefix', 'replication'],
  ],
  ['mysql', { host, dialectOptions: {}, listen: 'a', name: 'a', schema: 'a' }, ['dialectOptions', 'listen']],
  ['redis', { host, name: 'a', redisOptions: {} }, ['name', 'redisOptions']],
  ['redis', { sentinels: [{ host }], name: 'a' }, []],
  [
    'redis',
    { cluster: [host], family: 6, redisOptions: { prefix: 'a', password: 'a' } },
    ['family', 'prefix'],
  ],
])('%s(%j) warns of %j', async (factory, options, names) => {
  expect((await warningsOf(factory, options)).map((warning) => warning.split('`')[1])).toEqual(names);
});

// The exceptions are internal to the drivers, and hold the options of Knex and Sequelize.
it.each<[DriverFactory, string[], RegExp, string[]]>([
  [
    'redis',
    [
      'ioredis/built/redis/RedisOptions.d.ts',
      'ioredis/built/cluster/ClusterOptions.d.ts',
      'ioredis/built/connectors/SentinelConnector/index.d.ts',
    ],
    /(?<=^ {4})\w+(?=\?:)/gm,
    [],
  ],
  [
    'postgres',
    ['pg/lib/client.js', 'pg/lib/connection-parameters.js', 'pg-pool/index.js'],
    /(?<=\b(?:config|options|c)\.|val\(')\w+/g,
    ['connection'],
  ],
  ['mysql', ['mysql2/lib/connection_config.js'], /\w+(?=: 1,)/g, ['pool']],
])('%s() warns of no option that its driver reads', (factory, files, pattern, exceptions) => {
  const sources = files.map((file) =>
    readFileSync(join(import.meta.dirname, '../../../node_modules', file), 'utf8'),
  );
  const names = [...new Set(sources.join('\n').match(pattern))];

  expect(names.length).toBeGreaterThan(30);
  expect(names.filter((name) => remedyFor(factory, name, 'x') !== undefined)).toEqual(exceptions);
});

it('memory() names the options that it lacks', async () => {
  expect(await useLock(memory({ prefix: 'shop' } as object))).toMatch(
    /^memory\(\) ignores `prefix`. Pass it to/,
  );
  expect(await useLock(memory({ lockDelay: '1s' }))).toBe('');
});

it.each(['prefix', 'strict', 'user'])('the other backends refuse %s', async (name) => {
  const options: object = { [name]: 'x' };
  expect(() => etcd(host, options)).toThrow(`no option "${name}"`);
  expect(() => zookeeper(host, options)).toThrow(`no option "${name}"`);
  expect(() => redlock({ nodes: [], ...options })).toThrow(`no option ${name}`);
  await expect(settingsOf(`mongodb://${host}`, options).source.open()).rejects.toThrow(
    `option ${name} is not`,
  );
});
