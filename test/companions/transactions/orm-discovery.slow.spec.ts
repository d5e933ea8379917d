import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { createRequire } from 'node:module';
import { isProxy } from 'node:util/types';
import { Logger, Scope, type INestApplicationContext, type Provider } from '@nestjs/common';
import { ContextIdFactory, NestFactory, REQUEST } from '@nestjs/core';
import { sql } from 'drizzle-orm';
import { drizzle as overPg } from 'drizzle-orm/node-postgres';
import { drizzle as overProxy } from 'drizzle-orm/sqlite-proxy';
import { drizzle as overSqlJs } from 'drizzle-orm/sql-js';
import knex from 'knex';
import { MongoClient } from 'mongodb';
import { createConnection } from 'mongoose';
import { LockModule, LockService, memory, trackTransactionsOf } from 'nestjs-interlock';
import type { LibraryHooks } from '../../../lib/integrations/library-hooks.js';
import { startObserve } from '../observe-collector.js';

/** No client here connects. */
const URL = 'postgres://127.0.0.1/shop';

let app: INestApplicationContext | undefined;
afterEach(async () => {
  await app?.close();
  app = undefined;
  jest.restoreAllMocks();
});

async function start(...values: unknown[]): Promise<{ libraries: readonly string[]; warnings: unknown[] }> {
  const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
  const providers: Provider[] = values.map((useValue, index) => ({ provide: `value ${index}`, useValue }));
  const imports = [LockModule.forRoot({ backend: memory() })];
  const root = { module: class App {}, imports, providers };
  app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  const { transactionLibraries } = app.get<LibraryHooks>(Symbol.for('nestjs-interlock.libraries'));
  const warnings = warn.mock.calls.map(([line]): unknown => line);
  return { libraries: transactionLibraries, warnings: warnings.filter((line) => /track/.test(String(line))) };
}

describe('finding clients', () => {
  test.each<[string, () => unknown, string[]]>([
    ['a provider', () => knex({ client: 'pg' }), ['Knex']],
    ['a field', () => ({ db: overPg(URL) }), ['Drizzle']],
    ['the client of a field', () => ({ db: new MongoClient('mongodb://127.0.0.1').db('shop') }), ['MongoDB']],
    ['a map of tenants', () => ({ clients: new Map([['acme', knex({ client: 'pg' })]]) }), ['Knex']],
    ['a list of shards', () => ({ shards: [overPg(URL)] }), ['Drizzle']],
    ['a client behind a proxy', () => new Proxy(overPg(URL), {}), ['Drizzle']],
    [
      'a field behind two proxies',
      () => new Proxy({ db: new Proxy(knex({ client: 'pg' }), {}) }, {}),
      ['Knex'],
    ],
    ['nothing else', () => ({ transaction: () => undefined, session: {}, data: Buffer.alloc(8) }), []],
  ])('finds %s', async (_, create, libraries) => {
    expect(await start(create())).toEqual({ libraries, warnings: [] });
  });

  test('runs no getter, and survives proxies that throw', async () => {
    const get = jest.fn();
    const refuse = (): never => {
      throw new Error('outside a request');
    };
    const proxy = new Proxy({}, { has: refuse, get: refuse, ownKeys: refuse, getPrototypeOf: refuse });
    const service = Object.defineProperty({ proxy, heir: Object.create(proxy) as object }, 'db', {
      get,
      enumerable: true,
    });
    expect(await start(service)).toEqual({ libraries: [], warnings: [] });
    expect(get).not.toHaveBeenCalled();
  });

  test('runs no code of a collection, which may be a subclass or a mock', async () => {
    class Page extends Array<unknown> {
      constructor(result: { rows: unknown[] }) {
        super(...result.rows);
      }

      override values(): never {
        throw new Error('not loaded');
      }
    }
    const mocks = [Map, Set].map((type): unknown => Object.create(type.prototype as object));
    expect(await start({ page: new Page({ rows: [1, 2] }) }, ...mocks)).toEqual({
      libraries: [],
      warnings: [],
    });
  });

  test.each([
    ['is request-scoped', { scope: Scope.REQUEST }],
    ['depends on the request', { inject: [REQUEST] }],
  ])('finds the client of a factory that %s, before its first use', async (_, options) => {
    const db = knex({ client: 'pg' });
    const tenant = { provide: 'tenant', useFactory: async () => db, ...options };
    const imports = [LockModule.forRoot({ backend: memory() })];
    const root = { module: class App {}, imports, providers: [tenant] };
    app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
    const hooks = app.get<LibraryHooks>(Symbol.for('nestjs-interlock.libraries'));
    expect(hooks.transactionLibraries).toEqual([]);
    for (const request of [{}, {}]) {
      const context = ContextIdFactory.create();
      app.registerRequestByContextId(request, context);
      expect((await app.resolve('tenant', context)) === db).toBe(true);
      expect(hooks.transactionLibraries).toEqual(['Knex']);
    }
  });

  test('leaves a class that mocks DataSource alone', async () => {
    class FakeDataSource {
      readonly manager = { save: jest.fn() };
      createQueryRunner(): void {}
      createEntityManager(): void {}
      transaction(): void {}
    }
    const methods = Object.getOwnPropertyDescriptors(FakeDataSource.prototype);
    expect(await start(new FakeDataSource())).toEqual({ libraries: [], warnings: [] });
    expect(Object.getOwnPropertyDescriptors(FakeDataSource.prototype)).toEqual(methods);
  });

  test('leaves the methods of an automatic mock alone', async () => {
    const prototype = {
      transaction: jest.fn(),
      selectFrom: jest.fn(),
      withoutPlugins: jest.fn(),
      getExecutor: jest.fn(),
    };
    expect(await start(Object.create(prototype))).toEqual({ libraries: [], warnings: [] });
    expect(jest.isMockFunction(prototype.transaction)).toBe(true);
  });

  test('warns once of a version that it cannot track, and starts', async () => {
    class FutureClient {
      $transaction(): void {}
      $executeRawUnsafe(): void {}
      _request(): void {}
    }
    expect(await start(new FutureClient())).toEqual({
      libraries: [],
      warnings: [expect.stringContaining('cannot track the transactions of this version of Prisma')],
    });
  });
});

describe('under @nestjs/observe, which replaces every provider with a proxy', () => {
  let observe: Awaited<ReturnType<typeof startObserve>>;
  beforeAll(async () => {
    observe = await startObserve();
  });
  afterAll(() => observe.close());

  test.each<[string, () => unknown, string[]]>([
    ['an object', () => overPg(URL), ['Drizzle']],
    ['a function', () => knex({ client: 'pg' }), ['Knex']],
    ['a connection', () => createConnection(), ['Mongoose']],
    ['a field', () => ({ db: overPg(URL) }), ['Drizzle']],
    ['a field of an object with its own valueOf', () => ({ db: overPg(URL), valueOf: () => 1 }), ['Drizzle']],
  ])('finds %s', async (_, useFactory, libraries) => {
    const { instrument } = observe;
    const imports = [LockModule.forRoot({ backend: memory() })];
    const root = { module: class App {}, imports, providers: [{ provide: 'client', useFactory }] };
    app = await NestFactory.createApplicationContext(root, {
      logger: false,
      abortOnError: false,
      instrument,
    });
    expect(isProxy(app.get('client'))).toBe(true);
    const hooks = app.get<LibraryHooks>(Symbol.for('nestjs-interlock.libraries'));
    expect(hooks.transactionLibraries).toEqual(libraries);
  });
});

describe('trackTransactionsOf', () => {
  test('makes the transactions of a client that is no provider retain their locks', async () => {
    const locks = new LockService(memory());
    const holders: unknown[] = [];
    const db = overProxy(async (statement) => {
      if (statement === 'commit') holders.push((await locks.inspect('stock'))?.holders.length ?? 0);
      return { rows: [] };
    });
    const order = (): Promise<void> => db.transaction(() => locks.using('stock', () => undefined));
    await order();
    expect(trackTransactionsOf(db)).toBe(db);
    await order();
    expect(holders).toEqual([0, 1]);
    expect(await locks.inspect('stock')).toBeNull();
    await locks.stop();
  });

  test.each<[string, () => object]>([
    ['Drizzle', () => overPg(URL)],
    ['Knex', () => knex({ client: 'pg' })],
    ['MongoDB', () => new MongoClient('mongodb://127.0.0.1')],
    ['Mongoose', () => createConnection()],
  ])('accepts a proxy of %s, also one that only forwards reads', (_, create) => {
    const client = create();
    const read = (_target: object, name: PropertyKey): unknown => Reflect.get(client, name);
    const bind = (target: object, name: PropertyKey): unknown => {
      const value = read(target, name);
      return typeof value === 'function' ? value.bind(client) : value;
    };
    for (const proxy of [new Proxy(client, {}), new Proxy({}, { get: read }), new Proxy({}, { get: bind })])
      expect(trackTransactionsOf(proxy) === proxy).toBe(true);
  });

  test('refuses any other object', () => {
    expect(() => trackTransactionsOf({ transaction: () => undefined })).toThrow(/no client of a library/);
  });
});

describe('a tracked library behaves as before', () => {
  test('a synchronous transaction of Drizzle stays synchronous', async () => {
    type SqlJs = () => Promise<{ Database: new () => Parameters<typeof overSqlJs>[0] }>;
    const { Database } = await (createRequire(import.meta.url)('sql.js/dist/sql-asm.js') as SqlJs)();
    const db = overSqlJs(new Database());
    expect((await start(db)).libraries).toEqual(['Drizzle']);
    expect(db.transaction((tx) => tx.get(sql`SELECT 7 AS n`))).toEqual({ n: 7 });
    expect(() => db.transaction((tx) => tx.rollback())).toThrow('Rollback');
  });

  test('a query of Drizzle runs only when it is awaited or returned', async () => {
    const statements: string[] = [];
    const db = overProxy(async (statement) => (statements.push(statement), { rows: [] }));
    await start(db);
    await db.transaction((tx) => {
      void tx.run(sql`never`);
      return tx.run(sql`returned`);
    });
    expect(statements).toEqual(['begin', 'returned', 'commit']);
  });

  test('Knex returns its own thenable, with its events and errors', async () => {
    const db = knex({ client: 'pg' });
    await start(db);
    const transaction = db.transaction(async () => undefined);
    expect(transaction).toHaveProperty('on', expect.any(Function));
    await expect(transaction.then()).rejects.toThrow('Unable to acquire a connection');
  });
});
