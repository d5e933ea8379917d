import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import {
  Controller,
  Get,
  Global,
  Logger,
  Module,
  type OnApplicationShutdown,
  type OnModuleDestroy,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import { MongoClient } from 'mongodb';
import mongoose from 'mongoose';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { createClient } from 'redis';
import { Locked, LockModule, LockService } from 'nestjs-interlock';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis, redlock } from 'nestjs-interlock/redis';
import { Gate } from '../../support/gate.js';
import { serve } from '../../support/apps/http-app.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import {
  finishesOnCopy,
  recordSockets,
  refuseConnections,
  startWithClient,
  testClientCopy,
  untilClosed,
  type SuppliedClient,
} from './client-copy-suite.js';

const PASSWORD = 'secret';
const REDLOCK_NODES = ['first', 'second', 'third'];
const started = new Map<string, { readonly url: string; stop(): Promise<void> }>();
const urlOf = (name: string): string => started.get(name)?.url ?? '';
const clients = {
  redis: () => {
    const client = new Redis(urlOf('redis'));
    return { backend: redis(client), close: () => client.quit() };
  },
  'node-redis': () => {
    const client = createClient({ url: urlOf('redis') });
    client.on('error', () => undefined);
    return { backend: redis(client), close: () => client.close() };
  },
  redlock: () => {
    const nodes = REDLOCK_NODES.map((name) => new Redis(urlOf(name)));
    const backend = redlock({ nodes, durable: true, nodeTimeout: '10s' });
    return { backend, close: () => Promise.all(nodes.map((node) => node.quit())) };
  },
  postgres: () => {
    const pool = new pg.Pool({ connectionString: urlOf('postgres') });
    return { backend: postgres(pool, { schema: 'public' }), close: () => pool.end() };
  },
  mysql: () => {
    const pool = createPool(urlOf('mysql'));
    return { backend: mysql(pool), close: () => pool.end() };
  },
  mongodb: () => {
    const client = new MongoClient(urlOf('mongodb'));
    return { backend: mongodb(client), close: () => client.close() };
  },
} satisfies Record<string, () => SuppliedClient>;

/** Clients whose address alone would lead elsewhere, or be refused. */
const withSettings = {
  'the database that ioredis has selected': async () => {
    const client = new Redis(urlOf('redis'));
    await client.select(3);
    return { backend: redis(client), close: () => client.quit() };
  },
  'the database that node-redis has selected': async () => {
    const client = await createClient({ url: urlOf('redis') }).connect();
    await client.select(3);
    return { backend: redis(client), close: () => client.close() };
  },
  'the credentials provider of node-redis': async () => {
    const credentials = async () => ({ username: 'shop', password: PASSWORD });
    const credentialsProvider = { type: 'async-credentials-provider', credentials } as const;
    const client = await createClient({ url: urlOf('protected'), credentialsProvider }).connect();
    return { backend: redis(client), close: () => client.close() };
  },
  'the password function of pg': () => {
    const { hostname: host, port, pathname } = new URL(urlOf('postgres'));
    const password = async () => PASSWORD;
    const pool = new pg.Pool({
      host,
      port: Number(port),
      database: pathname.slice(1),
      user: 'shop',
      password,
    });
    return { backend: postgres(pool, { schema: 'public' }), close: () => pool.end() };
  },
  'the options of a Mongoose connection': async () => {
    const connection = await mongoose.createConnection(urlOf('mongodb'), { dbName: 'other' }).asPromise();
    return { backend: mongodb(connection), close: () => connection.close() };
  },
} satisfies Record<string, () => SuppliedClient | Promise<SuppliedClient>>;
type Name = keyof typeof clients;
const names: readonly Name[] = ['redis', 'node-redis', 'postgres', 'mysql', 'mongodb'];

let inside = new Gate();
let gate = new Gate();
let warnings: unknown[] = [];

@Controller()
class Seats {
  @Get()
  @Locked('seat')
  async sell(): Promise<string> {
    inside.open();
    await gate.opened;
    return 'sold';
  }
}

/** Adds the user `shop`, the only one that needs a password. */
async function requirePassword(server: PostgresServer): Promise<void> {
  await server.query(`CREATE ROLE shop LOGIN SUPERUSER PASSWORD '${PASSWORD}'`);
  const rules = String((await server.query('SHOW hba_file'))[0]?.['hba_file']);
  await writeFile(rules, `host all shop 127.0.0.1/32 md5\n${await readFile(rules, 'utf8')}`);
  await server.query('SELECT pg_reload_conf()');
}

beforeAll(async () => {
  const starts = { redis: RedisServer, postgres: PostgresServer, mysql: MariadbServer };
  for (const [name, server] of Object.entries(starts)) started.set(name, await server.start());
  for (const name of REDLOCK_NODES)
    started.set(name, await RedisServer.start('--appendonly', 'yes', '--appendfsync', 'always'));
  started.set(
    'protected',
    await RedisServer.start(...`--user default off --user shop on >${PASSWORD} ~* &* +@all`.split(' ')),
  );
  await requirePassword(started.get('postgres') as PostgresServer);
  const replicaSet = await MongodbServer.startReplicated();
  started.set('mongodb', replicaSet);
  // Its monitor would open sockets that the tests count.
  await replicaSet.client.close();
});

afterAll(async () => {
  await Promise.all([...started.values()].map((server) => server.stop()));
});

beforeEach(() => {
  inside = new Gate();
  gate = new Gate();
  warnings = [];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((message: unknown) => void warnings.push(message));
});

afterEach(() => {
  jest.restoreAllMocks();
});

/** Longer than any test timeout, so that waiting fails the test. */
const FOR_EVER = { callTimeout: '1m', shutdownTimeout: '10m' } as const;

/** Closes an application during a request, and its client in the given hook. */
async function closeDuringRequest(name: Name, hook: 'onModuleDestroy' | 'onApplicationShutdown') {
  const given = clients[name]();
  @Global()
  @Module({})
  class ClientModule implements OnModuleDestroy, OnApplicationShutdown {
    async onModuleDestroy(): Promise<void> {
      if (hook !== 'onModuleDestroy') return;
      await given.close();
      gate.open();
    }

    async onApplicationShutdown(): Promise<void> {
      if (hook === 'onApplicationShutdown') await given.close();
    }
  }
  const metadata = {
    imports: [
      LockModule.forRoot({ backend: given.backend, prefix: `${name}-${hook}`, ...FOR_EVER }),
      ClientModule,
    ],
    controllers: [Seats],
  };
  const { app, get } = await serve(metadata, undefined, undefined, (made) => made);
  const reply = get('/', { connection: 'close' });
  await inside.opened;
  const closed = app.close();
  if (hook === 'onApplicationShutdown') gate.open();
  expect(await reply).toMatchObject({ status: 200, body: 'sold' });
  await closed;
}

async function isLocked(name: Name, hook = 'onApplicationShutdown'): Promise<boolean> {
  const { backend, close } = clients[name]();
  const locks = new LockService(backend, { prefix: `${name}-${hook}` });
  const snapshot = await locks.inspect('seat');
  await locks.stop();
  await close();
  return snapshot !== null;
}

describe('a user-supplied client closed', () => {
  test.each(names)('in onModuleDestroy during a request lets it release its lock: %s', async (name) => {
    await closeDuringRequest(name, 'onModuleDestroy');
    expect(warnings).toEqual([]);
    expect(await isLocked(name, 'onModuleDestroy')).toBe(false);
  });

  test.each(names)('before the shutdown is reported: %s', async (name) => {
    const { backend, close }: SuppliedClient = clients[name]();
    const locks = new LockService(backend, { prefix: `${name}-early`, ...FOR_EVER });
    await locks.using<unknown>('seat', close);
    await locks.stop();
    expect(warnings).toEqual([
      expect.stringMatching(
        /^The release of "seat" was not confirmed: .+ the application has closed the client that the locks use\. Close it in onApplicationShutdown, not before\. The key is free within its ttl of \d+ ms at the latest\.$/,
      ),
    ]);
  });

  describe.each<Name>([...names, 'redlock'])('at shutdown: %s', (name) => {
    const open = () => clients[name]();
    testClientCopy(open);

    test('a copy that cannot connect is reported, and the shutdown ends', async () => {
      const sockets = recordSockets();
      const { locks, close } = await startWithClient(open(), {
        timeouts: { callTimeout: '1s', shutdownTimeout: '100ms' },
        afterClose: refuseConnections,
      });
      await locks.acquire('seat');
      await close();
      expect(warnings).toContainEqual(expect.stringContaining('shut down with 1 cleanups pending'));
      await untilClosed(sockets);
    });
  });

  test.each(Object.keys(withSettings) as (keyof typeof withSettings)[])('is copied with %s', async (name) => {
    await finishesOnCopy(withSettings[name]);
  });

  test('while a release waits for a connection of its mysql2 pool lets that release succeed', async () => {
    const pool = createPool({ uri: urlOf('mysql'), connectionLimit: 1 });
    let released: Promise<boolean> | undefined;
    const end = async (): Promise<void> => {
      await pool.getConnection();
      const queued = once(pool.pool, 'enqueue');
      released = lease.release();
      await queued;
      await Promise.allSettled([pool.end(), released]);
    };
    const { locks, close } = await startWithClient({ backend: mysql(pool), close: end });
    const lease = await locks.acquire('seat');
    await close();
    expect([await released, warnings]).toEqual([true, []]);
  });

  test('in the tick of a release lets that release succeed, although pg abandons its request', async () => {
    const pool = new pg.Pool({ connectionString: urlOf('postgres') });
    let released: Promise<boolean> | undefined;
    const end = async (): Promise<void> => {
      const connect = pool.connect.bind(pool);
      const ended = new Promise((resolve) => {
        jest.spyOn(pool, 'connect').mockImplementationOnce((() => {
          const connecting = connect();
          resolve(pool.end());
          return connecting;
        }) as never);
      });
      released = lease.release();
      await Promise.all([ended, released]);
    };
    const { locks, close } = await startWithClient({
      backend: postgres(pool, { schema: 'public' }),
      close: end,
    });
    const lease = await locks.acquire('seat');
    await close();
    expect([await released, warnings]).toEqual([true, []]);
  });

  test('only after the application needs no new connection of its pg pool', async () => {
    const pool = new pg.Pool({ connectionString: urlOf('postgres') });
    const { locks, close } = await startWithClient({
      backend: postgres(pool, { schema: 'public' }),
      close: async () => refuseConnections(),
    });
    const lease = await locks.acquire('seat');
    await close();
    await pool.end();
    expect([lease.held, warnings]).toEqual([false, [expect.stringContaining('the service was shut down')]]);
  });

  test('in onApplicationShutdown does not interrupt a release that is in flight', async () => {
    const { backend, close } = clients.redis();
    const events: string[] = [];
    const release = backend.release.bind(backend);
    jest.spyOn(backend, 'release').mockImplementation(async (...args) => {
      await delay(100);
      return release(...args).finally(() => events.push('released'));
    });
    const client = {
      provide: 'client',
      useValue: { onApplicationShutdown: () => (events.push('closed'), close()) },
    };
    const imports = [LockModule.forRoot({ backend, prefix: 'in-flight', ...FOR_EVER })];
    const app = await (await Test.createTestingModule({ imports, providers: [client] }).compile()).init();
    const lease = await app.get(LockService).acquire('seat');
    await Promise.all([lease.release(), app.close()]);
    expect(events).toEqual(['released', 'closed']);
  });

  test.each(names)('in onApplicationShutdown lets the last lock be released: %s', async (name) => {
    await closeDuringRequest(name, 'onApplicationShutdown');
    expect(warnings).toEqual([]);
    expect(await isLocked(name)).toBe(false);
  });

  test.each<Name>([...names, 'redlock'])(
    'by an injected provider leaves no lock behind: %s',
    async (name) => {
      const { backend, close } = clients[name]();
      @Module({
        providers: [{ provide: 'client', useValue: { onApplicationShutdown: close } }],
        exports: ['client'],
      })
      class ClientModule {}
      const locks = LockModule.forRootAsync({
        imports: [ClientModule],
        inject: ['client'],
        useFactory: () => ({ backend, prefix: `${name}-onApplicationShutdown` }),
      });
      const app = await (await Test.createTestingModule({ imports: [locks] }).compile()).init();
      await app.get(LockService).acquire('seat');
      await app.close();
      expect(warnings.join()).not.toContain('has closed the client');
      expect(await isLocked(name)).toBe(false);
    },
  );
});
