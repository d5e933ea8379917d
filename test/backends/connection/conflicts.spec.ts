/** A URL and options that name the place of the locks. The factories check them without connecting. */
import { describe, expect, it } from '@jest/globals';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { mongodb } from '../../../lib/backends/mongodb/index.js';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { redis, redlock } from '../../../lib/backends/redis/index.js';
import { LockConfigurationError } from '../../../lib/common/errors/errors.js';
import { withSchema } from './with-schema.js';

const FACTORIES = { etcd, mongodb, mysql, postgres, redis };
const DRIVERS = ['redis', 'postgres', 'mysql'] as const;
type Name = keyof typeof FACTORIES;
type Row<T extends unknown[] = []> = [name: Name, url: string, options: object, ...T];

function create(name: Name, ...args: unknown[]): () => unknown {
  return () =>
    (FACTORIES[name] as (...all: unknown[]) => unknown)(...(name === 'postgres' ? withSchema(args) : args));
}

describe('an option beside a URL', () => {
  it('is refused with both values and the remedy if it names another place', () => {
    const backend = create('postgres', 'postgres://app:secret@a/shop', { database: 'locks' });
    expect(backend).toThrow(LockConfigurationError);
    expect(backend).toThrow(
      /^postgres\(\) received two different values for the database: "shop" in the URL, and "locks" in `database`\. Keep the one where running instances hold their locks, and remove or correct the other\.$/,
    );
  });

  it.each<Row<[string]>>([
    ...DRIVERS.flatMap((name): Row<[string]>[] => [
      [name, `${name}://a`, { host: 'b' }, 'host: "a" in the URL, and "b" in `host`'],
      [name, `${name}://[::1]:1`, { host: '::2' }, 'host: "::1" in the URL, and "::2" in `host`'],
      [name, `${name}://a:1`, { port: '2' }, 'port: "1" in the URL, and "2" in `port`'],
    ]),
    ['postgres', 'postgres://localhost/shop', { host: '/run/pg' }, '"localhost" in the URL, and "/run/pg"'],
    ['postgres', 'postgres://a/shop?host=/run/pg', { host: 'a' }, '"/run/pg" in the URL, and "a"'],
    ['postgres', 'postgres://a/shop?port=1', { port: 2 }, '"1" in the URL, and "2"'],
    ['postgres', 'postgres://a/Shop', { database: 'shop' }, '"Shop" in the URL, and "shop"'],
    ['postgres', '/run/pg shop', { database: 'other' }, '"shop" in the URL, and "other"'],
    ['postgres', 'socket:/run/pg?db=shop', { database: 'other' }, '"shop" in the URL, and "other"'],
    ['mysql', 'mysql://a/shop', { database: 'other' }, '"shop" in the URL, and "other" in `database`'],
    ['mysql', 'mysql://a/shop', { socketPath: '/s' }, '"a" in the URL, and "/s" in `socketPath`'],
    ['mysql', 'mysql://a/shop?socketPath=/s', { socketPath: '/t' }, '"/s", "a" in the URL, and "/t"'],
    ['redis', 'redis://a/2', { db: 0 }, 'database: "2" in the URL, and "0" in `db`'],
    ['redis', 'redis://a?db=2', { db: '3' }, 'database: "2" in the URL, and "3" in `db`'],
    ['redis', 'redis://a?keyPrefix=x', { keyPrefix: 'y' }, 'key prefix: "x" in the URL, and "y"'],
    ['redis', 'redis://a', { path: '/s' }, 'host: "a" in the URL, and "/s" in `path`'],
    ['redis', '/s', { host: 'a' }, 'host: "/s" in the URL, and "a" in `host`'],
    ['redis', 'a:1/2', { db: 3 }, 'database: "2" in the URL, and "3"'],
    ['redis', 'a:1', { port: 2 }, 'port: "1" in the URL, and "2"'],
    ['redis', 'redis://a', { sentinels: [{ host: 'b' }], name: 'main' }, '"a" in the URL, and "b"'],
    ['redis', 'redis+sentinel://a,b/main', { name: 'other' }, 'primary: "main" in the URL, and "other"'],
    ['redis', 'redis+sentinel://a,b/main', { sentinels: [{ host: 'c' }] }, '"a", "b" in the URL, and "c"'],
    ['redis', 'redis+sentinel://a/main?db=1', { db: 2 }, 'database: "1" in the URL, and "2"'],
    ['redis', 'redis+cluster://a:1,b:1', { host: 'c' }, 'host: "a", "b" in the URL, and "c"'],
    ['etcd', 'etcd://a/shop', { folder: 'shop' }, 'key prefix: "/shop" in the URL, and "shop" in `folder`'],
  ])('conflicts in %s(%j, %j)', (name, url, options, values) => {
    expect(create(name, url, options)).toThrow(values);
  });

  it.each<Row>([
    ...DRIVERS.flatMap((name): Row[] => [
      [name, `${name}://Db.Example:1`, { host: ' "db.example" ', port: '1' }],
      [name, `${name}://[::1]:1`, { host: '::1', port: 1 }],
      [name, `${name}://a:1`, { host: undefined, port: null }],
      [name, `${name}://a:1`, { host: ' ', port: Number('') }],
      [name, `${name}://a:1`, { host: '', port: Number(undefined) }],
      [name, `${name}:///1`, { host: 'a', port: 1 }],
    ]),
    ['postgres', 'postgres://a/my%20shop', { database: 'my shop' }],
    ['postgres', 'postgres://%2Frun%2Fpg/shop', { host: '/run/pg' }],
    ['postgres', 'socket:/run/pg?db=shop', { host: '/run/pg', database: 'shop' }],
    ['postgres', 'postgres://a', { database: 'shop' }],
    ['mysql', 'mysql://a/shop', { database: '', schema: 'locks' }],
    ['mysql', 'mysql://localhost/shop?socketPath=%2Fs', { socketPath: '/s' }],
    ['mysql', 'mysql://localhost/shop?socketPath=/s', { host: 'localhost' }],
    ['redis', 'redis://a/2/', { db: '2' }],
    ['redis', 'redis://a/2?keyPrefix=x', { db: '', keyPrefix: '' }],
    ['redis', 'redis://a?keyPrefix=x%3A', { db: 2, keyPrefix: 'x:' }],
    ['redis', '/s', { path: '/s', db: 2 }],
    ['redis', '6380', { host: 'a', port: 6380 }],
    ['redis', 'redis+sentinel://a:1,b:1/main', { name: 'main', sentinels: [{ host: 'B', port: 1 }], db: 2 }],
    ['etcd', 'etcd://a/shop', { folder: '/shop' }],
    ['etcd', 'etcd://a/', { folder: 'shop' }],
    // The path of a MongoDB URL is also the database of the login.
    ['mongodb', 'mongodb://app:secret@a/admin', { database: 'shop' }],
  ])('is accepted in %s(%j, %j)', (name, url, options) => {
    expect(create(name, url, options)).not.toThrow();
  });

  it('fails redlock() for one node, although the others are a majority', () => {
    const nodes = ['redis://a', 'redis://b', { url: 'redis://c/1', db: 2 }];
    expect(() => redlock({ nodes })).toThrow('database: "1" in `url`, and "2" in `db`');
  });

  it.each<Row>([
    ['redis', 'redis://app:hunter', { port: 1 }],
    ['postgres', 'postgres://app:12/hunter@a', { database: 'shop' }],
    ['mysql', 'mysql://a/shop;password=hunter', { database: 'shop' }],
    ['etcd', 'etcd://app:12/hunter@a', { folder: 'shop' }],
  ])('is refused without a part of the password in %s(%j, %j)', (name, url, options) => {
    expect(create(name, url, options)).toThrow(/^(?!.*hunter).*\(not shown/);
  });
});

describe.each(DRIVERS)('two URLs for %s()', (name) => {
  it.each([
    ['a', 'b', 'host'],
    ['a', 'a:1', 'port'],
    ['a/1', 'a', 'database'],
  ])('conflict as %s and %s', (one, other, part) => {
    const [url, uri] = [`${name}://${one}`, `${name}://${other}`];
    expect(create(name, { url, uri })).toThrow(`two different values for the ${part}`);
    expect(create(name, url, { url: uri })).toThrow(`two different values for the ${part}`);
  });

  it('are accepted if they name one place', () => {
    const port = { redis: 6379, postgres: 5432, mysql: 3306 }[name];
    expect(create(name, { url: `${name}://A/1`, uri: `${name}://app:pw@a:${port}/1` })).not.toThrow();
  });
});

describe('a URL option that release 0.13 ignores beside `host`', () => {
  it.each<[Name, object, string]>([
    ['redis', { connectionString: 'redis://b' }, 'host: "b" in `connectionString`, and "a" in `host`'],
    ['redis', { connectionString: 'undefined' }, 'host: "undefined" in `connectionString`, and "a"'],
    [
      'redis',
      { connectionString: 'redis://a:1' },
      'port: "1" in `connectionString`, and "6379" in the other',
    ],
    [
      'redis',
      { connectionString: 'redis://a/4' },
      'database: "4" in `connectionString`, and "0" in the other',
    ],
    ['redis', { connectionString: 'redis://a?keyPrefix=x' }, '"x" in `connectionString`, and none'],
    ['mysql', { url: 'mysql://a:1/shop', database: 'shop' }, 'port: "1" in `url`, and "3306" in the other'],
    ['mysql', { connectionString: 'mysql://a?socketPath=/s' }, '"/s", "a" in `connectionString`, and "a"'],
    ['postgres', { url: 'postgres://undefined:5432/shop' }, 'host: "undefined" in `url`, and "a"'],
  ])('is refused if it would move the locks of %s(%j)', (name, options, values) => {
    expect(create(name, { host: 'a', ...options })).toThrow(values);
  });

  it.each<[Name, object]>([
    ['redis', { connectionString: 'redis://a:6379/0' }],
    ['redis', { connectionString: 'redis://a/4', db: 4 }],
    ['redis', { connectionString: ' ' }],
    ['mysql', { url: 'mysql://a:3306/shop', database: 'shop' }],
  ])('is accepted if it leaves the locks of %s(%j) in place', (name, options) => {
    expect(create(name, { host: 'a', ...options })).not.toThrow();
  });
});
