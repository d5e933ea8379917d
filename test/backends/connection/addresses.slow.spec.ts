import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { IS_SAMPLED } from '../../support/variants.js';
import type { Attempt, Result } from './offline-child.js';

const CHILD = 'test/backends/connection/offline-child';
const DRIVERS = ['redis', 'postgres', 'mysql'] as const;
const BACKENDS = [...DRIVERS, 'etcd', 'zookeeper', 'mongodb'] as const;
const HOST = 'db.invalid:7001';
type Row<T extends unknown[] = []> = [call: Attempt['call'], argument: unknown, ...T];

let library: CompiledLibrary;
let child: ChildProcess;
beforeAll(async () => {
  library = await CompiledLibrary.make(CHILD);
  child = fork(library.pathOf(CHILD), { serialization: 'advanced', env: {}, execArgv: [] });
  await attempt('cli', '--version');
}, 120_000);
afterAll(async () => {
  child.kill();
  await library[Symbol.asyncDispose]();
});

async function attempt(call: Attempt['call'], ...args: unknown[]): Promise<Result> {
  child.send({ call, args });
  const [result] = (await once(child, 'message')) as [Result];
  return result;
}

describe('a pasted address', () => {
  it.each<Row>([
    ...BACKENDS.flatMap((name): Row[] => [
      [name, ` "${name}://app:pw@${HOST}"\n`],
      [name, { href: `${name}://${HOST}` }],
    ]),
    ...DRIVERS.flatMap((name): Row[] => [
      [name, { url: `'${name}://${HOST}'` }],
      [name, { host: ' "db.invalid"', port: '7001', create: 'false' }],
    ]),
    ['postgres', `jdbc:postgresql://${HOST}/shop?user=me@tenant`],
    ['mysql', `jdbc:mysql://${HOST}/shop`],
    ['redis', { url: `valkey://${HOST}`, replicas: '1' }],
    ['redis', `redis+sentinel://:pw@${HOST}/main`],
    ['redlock', { nodes: Array<string>(3).fill(`"redis://${HOST}"`), durable: 'true' }],
  ])('leads %s(%j) to its server', async (call, target) => {
    const { targets, output } = await attempt(call, target);
    expect([...targets]).toEqual([call === 'etcd' ? 'db.invalid' : HOST]);
    expect(output).not.toMatch(/localhost|BACKEND_URL_INVALID/);
  });

  it.each([
    [`mongodb://${HOST},other.invalid/shop`, [HOST, 'other.invalid:27017']],
    ['mongodb+srv://app:pw@cluster.db.invalid/shop', ['_mongodb._tcp.cluster.db.invalid']],
  ])('leads mongodb(%j) to all of its servers', async (url, expected) => {
    const { targets, output } = await attempt('mongodb', url);
    expect([...targets]).toEqual(expect.arrayContaining(expected));
    expect(output).toContain('cannot be reached');
  });

  it.each(
    DRIVERS.flatMap((name): Row<[object]>[] => [
      [name, `${name}://DB.invalid:7001/1`, { host: 'db.INVALID', port: '7001' }],
      [name, `${name}://db.invalid/1`, { port: 7001 }],
      [name, `${name}://${HOST}/1`, { host: '', port: undefined, url: '' }],
      [name, { connectionString: `${name}://${HOST}`, host: 'db.invalid', port: 7001 }, {}],
    ]),
  )('leads %s(%j, %j) to the one server that they name', async (call, target, options) => {
    const { targets } = await attempt(call, target, options);
    expect(targets.map((address) => address.toLowerCase())).toEqual([HOST]);
  });

  it.each<Row<[string]>>([
    ['postgres', 'postgres://app@/shop?host=/run/postgresql', '/run/postgresql/.s.PGSQL.5432'],
    ['mysql', 'mysql://app@localhost/shop?socketPath=/run/mysqld/mysqld.sock', '/run/mysqld/mysqld.sock'],
  ])('leads %s(%j) to its socket', async (call, url, socket) => {
    expect([...(await attempt(call, url)).targets]).toEqual([socket]);
  });

  it.each(DRIVERS)('leads %s() to an IPv6 address that `host` repeats with its brackets', async (call) => {
    const { targets } = await attempt(call, `${call}://[2001:db8::1]:7001/1`, { host: '[2001:DB8::1]' });
    expect(targets.map((address) => address.toLowerCase())).toEqual(['2001:db8::1:7001']);
  });

  it.each([`"redis://${HOST}"`, `valkey://${HOST}`, ` jdbc:postgresql://${HOST}/a`, `MYSQL://${HOST}/a`])(
    'works in the CLI: %s',
    async (url) => {
      expect([...(await attempt('cli', 'ls', '--url', url)).targets]).toEqual([HOST]);
    },
  );

  it.each<Row<[string]>>([
    ['postgres', `psql 'postgres://${HOST}/shop'`, 'text before the scheme'],
    ['redis', `REDIS_URL=redis://${HOST}`, 'text before the scheme'],
    ['postgres', 'host=db.invalid dbname=shop', 'key=value pairs'],
    ['postgres', `postgres://${HOST},${HOST}/shop`, 'several hosts'],
    ['mysql', `${HOST}/shop`, 'does not start with a scheme'],
    ['mysql', `"mysql://${HOST}`, 'unmatched quote'],
    ['mysql', `mysql://${HOST}/shop?ssl-mode=REQUIERD`, 'ssl-mode has an unknown value'],
    ['redis', 'redis://$(HOST):6379', 'not expanded'],
    ['redis', { host: HOST }, '`host` contains a URL, a port'],
    ['redis', { host: 'db.invalid', port: 70_000 }, '`port` is not between'],
    ['redis', { url: `redis://${HOST}`, host: 'other.invalid:7002' }, '`host` contains a URL, a port'],
    ['postgres', { url: 'undefined', host: 'db.invalid' }, 'does not start with a scheme'],
    ['postgres', { uri: 'postgres://$(HOST)/shop', host: 'db.invalid' }, 'not expanded'],
    ['mysql', { url: '$DATABASE_URL', host: 'db.invalid' }, 'not expanded'],
    ['mysql', { url: ' ' }, 'it is empty'],
    ['zookeeper', { url: HOST }, 'pass the address first'],
    ['mongodb', { url: HOST }, 'not a MongoClient or Mongoose connection'],
    ['mongodb', undefined, 'check that the setting is defined'],
    ['mongodb', 'mongodb:///shop', 'it has no host'],
    ['mongodb', `postgres://${HOST}`, 'the scheme "postgres:" is not supported'],
    ['mongodb', `mongosh "mongodb://${HOST}"`, 'text before the scheme'],
    ['mongodb', `mongodb://app:p@ss@${HOST}`, 'encodeURIComponent'],
    ['mongodb', `mongodb://app:<db_password>@${HOST}`, 'still a <placeholder>'],
    ['mongodb', `mongodb://${HOST}/?replicaSett=rs`, 'unsupported options'],
    ['mongodb', `mongodb+srv://${HOST}`, 'cannot have port number'],
  ])('makes %s(%j) fail with the cause, without connecting', async (call, target, cause) => {
    const { targets, output } = await attempt(call, target);
    expect(output).toContain(cause);
    expect(targets).toHaveLength(0);
  });

  it.each<Row>([
    ['redis', { host: undefined, port: 7001 }],
    ['redis', 'redis://'],
    ['postgres', { connectionString: undefined }],
    ['postgres', 'postgres:///shop'],
    ['mysql', { host: '', url: '' }],
  ])('makes %s(%j) report the fallback to localhost', async (call, target) => {
    const { output } = await attempt(call, target);
    expect(output).toContain('so localhost is used');
    expect(output).toContain('it has no host, and localhost cannot be reached');
  });
});

describe('a password', () => {
  const SECRET = /hunter|zebra/i;
  const delimiter = fc.constantFrom('', ...'@#/?%:,;&= "[\\'.split(''));
  const password = fc
    .tuple(fc.constantFrom('', '12', 'x'), delimiter, delimiter)
    .map(([start, first, second]) => `${start}${first}hunter${second}zebra`);
  const mutation = fc.constantFrom<(url: string) => string>(
    (url) => url,
    (url) => `"${url}"`,
    (url) => `'${url}`,
    (url) => ` ${url}\n`,
    (url) => `jdbc:${url}`,
    (url) => `URL=${url}`,
    (url) => `${url}${url}`,
    (url) => url.toUpperCase(),
    (url) => url.replace('://', ':/'),
    (url) => url.replace('://', '//'),
    (url) => url.replace('://', ':///'),
    (url) => url.replace('://', '+sentinel://'),
    (url) => url.replace('://', '+cluster://'),
    (url) => url.replace('://', '+srv://').replace(':7001', ''),
    (url) => url.replace(/^\w+/, 'https'),
    (url) => url.replace(/^\w+:\/\//, ''),
    (url) => url.replace('7001', '7001x'),
    (url) => url.replace('db.invalid', ''),
  );
  type Use = (name: (typeof BACKENDS)[number], url: string) => Parameters<typeof attempt>;
  const asArgument: Use = (name, url) => [name, url];
  const misplaced = fc.constantFrom<Use>(
    (name, url) => [name, { url }],
    (name, url) => [name, { host: url }],
    (name, url) => [name, url, name === 'etcd' ? { folder: 'other' } : { host: 'other.invalid' }],
    (name, url) => [name, { url, uri: `${name}://other.invalid` }],
    (_, url) => ['redis', { cluster: [url] }],
    (_, url) => ['redlock', { nodes: [url, url, url] }],
    (_, url) => ['module', url],
    (_, url) => ['cli', url],
    (_, url) => ['cli', 'sql', url],
    (_, url) => ['cli', 'ls', `--url ${url}`],
    (name, url) => ['cli', 'sql', name, '--url', url],
    // Name resolution failures of etcd and ZooKeeper are always retried.
    (_, url) => ['cli', 'doctor', '--url', url.replace(/etcd|zookeeper/i, 'redis')],
  );

  it('appears in no error, cause, log, health result, span or CLI output of a mutated URL', async () => {
    const calls = fc
      .tuple(fc.constantFrom(...BACKENDS), password, mutation, fc.oneof(fc.constant(asArgument), misplaced))
      .map(([name, secret, mutate, use]) => use(name, mutate(`${name}://app:${secret}@${HOST}/1`)));
    await fc.assert(
      fc.property(calls, async (call) => {
        const { output } = await attempt(...call);
        expect(output).not.toBe('');
        expect(output).not.toMatch(SECRET);
      }),
      { seed: 7001, numRuns: IS_SAMPLED ? 200 : 3_000, endOnFailure: true },
    );
  }, 200_000);

  it.each([...BACKENDS, 'module'] as const)(
    'is not printed by %s when it is outside the credentials',
    async (call) => {
      for (const rest of [
        'app:hunterdb.invalid:7001',
        `${HOST}/1;password=hunter`,
        'db.invalid,password=hunter',
      ])
        expect((await attempt(call, `${call}://${rest}`)).output).not.toMatch(SECRET);
    },
  );
});
