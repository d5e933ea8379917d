/** Situations from the operation of an application on MongoDB, through the public API. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  Global,
  Inject,
  Logger,
  Module,
  type ModuleMetadata,
  type OnApplicationShutdown,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import mongoose, { Schema, type Connection } from 'mongoose';
import { LockModule, LockService, type LockBackend } from 'nestjs-interlock';
import { mongodb } from 'nestjs-interlock/mongodb';
import { MongodbServer } from '../../support/servers/mongodb-server.js';

const TIMEOUTS = { callTimeout: '5s', wait: '30s', ttl: '10m' } as const;
const CONNECTION = getConnectionToken();

let server: MongodbServer;
let connection: Connection;
let warnings: unknown[];
const services: LockService[] = [];

async function start(backend: LockBackend = mongodb(server.url)): Promise<LockService> {
  const locks = new LockService(backend, { prefix: 'interlock', ...TIMEOUTS });
  services.push(locks);
  await locks.start();
  return locks;
}

beforeAll(async () => {
  server = await MongodbServer.startReplicated();
});
afterAll(() => server.stop());
beforeEach(async () => {
  warnings = [];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((message: unknown) => void warnings.push(message));
  connection = await mongoose.createConnection(server.url).asPromise();
});
afterEach(async () => {
  await Promise.all(services.splice(0).map((locks) => locks.stop()));
  await connection.close();
  await server.collection().deleteMany({});
  mongoose.set('transactionAsyncLocalStorage', false);
  jest.restoreAllMocks();
});

describe('shutdown', () => {
  const mongooseModule = MongooseModule.forRootAsync({ useFactory: () => ({ uri: server.url }) });

  @Global()
  @Module({})
  class WorkerModule implements OnApplicationShutdown {
    constructor(@Inject(LockService) private readonly locks: LockService) {}

    onApplicationShutdown(): Promise<void> {
      return this.locks.using('last job', async () => undefined);
    }
  }

  const lockModule = LockModule.forRootAsync({
    inject: [CONNECTION],
    useFactory: (injected: Connection) => ({ backend: mongodb(injected), prefix: 'interlock', ...TIMEOUTS }),
  });

  it.each<[string, NonNullable<ModuleMetadata['imports']>]>([
    ['after the lock module', [lockModule, mongooseModule]],
    ['before a worker', [mongooseModule, WorkerModule, lockModule]],
    ['after a worker', [WorkerModule, mongooseModule, lockModule]],
  ])('releases the locks and then closes Mongoose, imported %s', async (_, imports) => {
    @Module({ imports })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    await app.get(LockService).acquire('held');

    await app.close();

    expect((await (await start()).inspect('held'))?.holders.length).toBeUndefined();
    expect(app.get<Connection>(CONNECTION).readyState).toBe(mongoose.ConnectionStates.disconnected);
  });

  it('warns once if a closed connection prevents the release of held locks', async () => {
    const locks = await start(mongodb(connection));
    await locks.acquire(['a', 'b']);
    await connection.close();

    await locks.stop();

    expect(warnings.filter((text) => String(text).includes('has closed the client'))).toHaveLength(1);
  });
});

describe('a URL without a database', () => {
  const atlasUrl = () => `mongodb://${server.address}/?retryWrites=true&w=majority`;
  const startOn = async (backend: LockBackend) => {
    const locks = new LockService(backend, { prefix: 'interlock', ...TIMEOUTS });
    services.push(locks);
    await locks.start();
  };

  it('is refused before anything is written', async () => {
    const unnamed = await mongoose.createConnection(atlasUrl()).asPromise();
    try {
      for (const backend of [mongodb(atlasUrl()), mongodb(unnamed), mongodb(unnamed.getClient())])
        await expect(startOn(backend)).rejects.toThrow('names no database');
      expect(await server.client.db('test').collections()).toEqual([]);
    } finally {
      await unnamed.close();
    }
  });

  it('is accepted if the database is named elsewhere, as is a URL that names "test"', async () => {
    await startOn(mongodb(atlasUrl(), { database: 'test' }));
    await startOn(mongodb(atlasUrl(), { dbName: 'app' }));
    await startOn(mongodb(`mongodb://${server.address}/test?w=majority`));

    expect(warnings).toEqual([]);
  });
});

it('keeps a lock that was acquired in an aborted Mongoose transaction', async () => {
  mongoose.set('transactionAsyncLocalStorage', true);
  const [locks, other] = await Promise.all([start(mongodb(connection)), start()]);
  const orders = connection.model('Order', new Schema({}));
  await orders.init();

  const transaction = connection.transaction(async () => {
    await orders.create({});
    await locks.acquire('order');
    throw new Error('rolled back');
  });

  await expect(transaction).rejects.toThrow('rolled back');
  expect(await orders.countDocuments()).toBe(0);
  expect(await other.tryAcquire('order')).toBeNull();
});

it('grants a new key to exactly one of several instances, even after the database was dropped', async () => {
  const instances = await Promise.all([start(), start(), start(), start()]);
  await server.db.dropDatabase();

  for (let key = 0; key < 10; key++) {
    const leases = await Promise.all(instances.map((locks) => locks.tryAcquire(`new:${key}`)));
    expect(leases.filter(Boolean).length).toBe(1);
  }
});

it('frees a lock whose write was applied but not confirmed by a majority', async () => {
  const [locks, other] = await Promise.all([start(), start()]);
  const writeConcernError = { code: 64, errmsg: 'waiting for replication timed out' };
  await server.failPoint('failCommand', { failCommands: ['findAndModify'], writeConcernError }, { times: 1 });

  await expect(locks.tryAcquire('job')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });

  expect((await other.acquire('job')).held).toBe(true);
});

it('adds no TTL index to a collection of application data', async () => {
  const users = server.collection('users');
  await users.insertOne({ _id: 'user:1', deleteAt: new Date(0) });

  await expect(start(mongodb(server.url, { collection: 'users' })).then(() => 'started')).rejects.toThrow(
    'a collection of their own',
  );

  expect(await users.indexes()).toHaveLength(1);
});

it('restores a missing TTL index at startup in a collection of locks', async () => {
  await (await start()).acquire('held');
  await server.collection().dropIndexes();

  await start();

  expect(await server.collection().indexExists('deleteAt_1')).toBe(true);
});
