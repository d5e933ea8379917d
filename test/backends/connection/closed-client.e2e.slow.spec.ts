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
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { createClient } from 'redis';
import { Locked, LockModule, LockService, type LockBackend } from 'nestjs-interlock';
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

/** A user-supplied client or pool. */
interface SuppliedClient {
  readonly backend: LockBackend;
  close(): Promise<unknown>;
}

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
    return { backend: postgres(pool), close: () => pool.end() };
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

beforeAll(async () => {
  const starts = { redis: RedisServer, postgres: PostgresServer, mysql: MariadbServer };
  for (const [name, server] of Object.entries(starts)) started.set(name, await server.start());
  for (const name of REDLOCK_NODES)
    started.set(name, await RedisServer.start('--appendonly', 'yes', '--appendfsync', 'always'));
  started.set('mongodb', await MongodbServer.startReplicated());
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

async function isLocked(name: Name): Promise<boolean> {
  const { backend, close } = clients[name]();
  const locks = new LockService(backend, { prefix: `${name}-onApplicationShutdown` });
  const snapshot = await locks.inspect('seat');
  await locks.stop();
  await close();
  return snapshot !== null;
}

describe('a user-supplied client closed', () => {
  test.each(names)(
    'in onModuleDestroy during a request is reported and does not block shutdown: %s',
    async (name) => {
      await closeDuringRequest(name, 'onModuleDestroy');
      expect(warnings).toEqual([
        expect.stringMatching(
          /^The release of "seat" was not confirmed: .+ the application has closed the client that the locks use\. Close it in onApplicationShutdown, not before\. The key is free within its ttl of \d+ ms at the latest\.$/,
        ),
      ]);
    },
  );

  test.each(names)(
    'in onApplicationShutdown stays open until the last lock is released: %s',
    async (name) => {
      await closeDuringRequest(name, 'onApplicationShutdown');
      expect(warnings).toEqual([]);
      expect(await isLocked(name)).toBe(false);
    },
  );

  test.each<Name>([...names, 'redlock'])('by an injected provider outlasts the locks: %s', async (name) => {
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
  });
});
