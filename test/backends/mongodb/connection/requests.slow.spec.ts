import { setImmediate } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { BSON, MongoClient, type CommandStartedEvent, type MongoClientOptions } from 'mongodb';
import mongoose from 'mongoose';
import { isWrite, mongodbProxies } from '../../../support/network/mongodb-protocol.js';
import type { FaultProxy } from '../../../support/network/fault-proxy.js';
import { MongodbServer } from '../../../support/servers/mongodb-server.js';
import { until } from '../../../support/until.js';
import { errorOf, increment, open, openError } from './connections.js';

let server: MongodbServer;
const cleanups: (() => Promise<unknown>)[] = [];
beforeAll(async () => {
  server = await MongodbServer.startReplicated();
}, 120_000);
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
  await server.collection().deleteMany();
});
afterAll(() => server.stop());

function clientOf(url: string, options?: MongoClientOptions): MongoClient {
  const client = new MongoClient(url, options);
  cleanups.push(() => client.close());
  return client;
}

async function proxied(): Promise<[FaultProxy, string]> {
  const proxy = (await mongodbProxies([server.port]))[0]!;
  cleanups.push(() => proxy.stop());
  return [proxy, `mongodb://127.0.0.1:${proxy.port}/app`];
}

describe('a user-supplied client', () => {
  it('with two connections serves the concurrent requests of two services', async () => {
    const client = clientOf(server.url, { maxPoolSize: 2 });
    await using one = await open(client);
    await using other = await open(client);
    const counts = await Promise.all(Array.from({ length: 20 }, (_, n) => increment(n % 2 ? one : other)));
    expect(new Set(counts).size).toBe(20);
  });

  it.each<MongoClientOptions>([
    { writeConcern: { w: 0 }, readConcernLevel: 'available' },
    { writeConcern: { w: 1, journal: false }, readConcernLevel: 'linearizable', useBigInt64: true },
    { promoteLongs: false, promoteValues: false, ignoreUndefined: true, checkKeys: true },
    { raw: true },
    { serverApi: { version: '1', strict: true, deprecationErrors: true } },
  ])('does not impose its defaults %j', async (options) => {
    const client = clientOf(server.url, { ...options, monitorCommands: true });
    await using connection = await open(client);
    const sent: CommandStartedEvent[] = [];
    client.on('commandStarted', (event) => sent.push(event));
    const stream = connection.watch([], 20);
    cleanups.push(() => stream.close());
    await stream.tryNext();

    expect(await increment(connection)).toBe(1);
    expect(await connection.aggregate('read', [])).toEqual([{ _id: 'counter', count: 1 }]);
    let change: unknown;
    await until(async () => (change = await stream.tryNext()) !== null, 'the change arrives');
    expect(change).toMatchObject({ fullDocument: { count: 1 } });
    expect(sent.find(({ commandName }) => commandName === 'findAndModify')?.command).toMatchObject({
      writeConcern: { w: 'majority', j: true },
    });
    expect(sent.findLast(({ commandName }) => commandName === 'aggregate')?.command).toMatchObject({
      readConcern: { level: 'local' },
    });
    const beforeMs = Date.now();
    expect(await connection.serverTimeMs()).toBeGreaterThanOrEqual(beforeMs);
    expect(await connection.nodes(10_000)).toMatchObject([{ state: 'up' }]);
    expect(connection.warnings).toEqual([]);
  });

  it('stays open and keeps no listener', async () => {
    const client = clientOf(server.url);
    await (await open(client)).close();
    expect(client.listenerCount('topologyDescriptionChanged')).toBe(0);
    expect(await client.db().command({ ping: 1 })).toMatchObject({ ok: 1 });
  });

  it('is not reopened after the application has closed it', async () => {
    const client = clientOf(server.url);
    await using connection = await open(client);
    await client.close();
    await expect(increment(connection)).rejects.toMatchObject({
      code: 'BACKEND_CLIENT_CLOSED',
      isFinal: true,
    });
    expect(await connection.nodes(10_000)).toMatchObject([{ state: 'down' }]);
    expect(await openError(client)).toMatch(/^denied: .*has closed the client/);
  });
});

describe('Mongoose', () => {
  it('may still be connecting, and selects the database with dbName or useDb', async () => {
    const instance = new mongoose.Mongoose();
    cleanups.push(() => instance.disconnect());
    expect(await openError(instance)).toMatch(/^unknown: .*is not open/);
    void instance.connect(server.url, { dbName: 'named' });
    await using first = await open(instance);
    await using second = await open(instance.connection.useDb('tenant'));
    await using third = await open(instance, { database: 'chosen' });
    for (const [name, connection] of Object.entries({ named: first, tenant: second, chosen: third })) {
      await increment(connection);
      expect(await server.client.db(name).collection('interlock').countDocuments()).toBe(1);
    }
  });

  it('may be reopened, which revalidates the leases', async () => {
    const supplied = mongoose.createConnection(server.url);
    cleanups.push(() => supplied.close());
    await using connection = await open(supplied);
    await supplied.close();
    await supplied.openUri(server.url);
    expect(await increment(connection)).toBe(1);
    expect(connection.doubts).toHaveLength(1);
  });
});

describe('a failed write', () => {
  it('is denied for a duplicate key, unless other documents may have been changed', async () => {
    await using connection = await open(server.url);
    const insert = () => connection.write('insert', { insert: 'interlock', documents: [{ _id: 'a' }] });
    await insert();
    await expect(insert()).rejects.toMatchObject({ certainty: 'denied', cause: { code: 11_000 } });
    await server.failPoint('failCommand', { failCommands: ['update'], errorCode: 14 }, { times: 1 });
    const updates = [{ q: {}, u: { $set: { count: 1 } }, multi: true }];
    expect(await errorOf(connection.write('update', { update: 'interlock', updates }))).toMatch(/^unknown/);
  });

  it.each([
    [{ errorCode: 10_107 }, /^denied/],
    [{ errorCode: 11_602 }, /^unknown/],
    [{ errorCode: 50 }, /^unknown/],
    [{ writeConcernError: { code: 10_107, errmsg: 'stepped down' } }, /^unknown: .*a majority/],
  ])('is classified after %j', async (fault, expected) => {
    await using connection = await open(server.url);
    await server.failPoint('failCommand', { failCommands: ['findAndModify'], ...fault }, { times: 1 });
    expect(await errorOf(increment(connection))).toMatch(expected);
  });

  it('is not resent after a lost response', async () => {
    const [proxy, url] = await proxied();
    await using connection = await open(clientOf(url, { retryWrites: true }));
    proxy.loseReply(isWrite);
    expect(await errorOf(increment(connection))).toMatch(/^unknown/);
    expect(await server.collection().findOne()).toMatchObject({ count: 1 });
  });

  it.each(['URL', 'client'])('frees the only connection of a %s when no response comes', async (kind) => {
    const [proxy, base] = await proxied();
    const url = `${base}?maxPoolSize=1`;
    const target = kind === 'URL' ? `${url}&serverSelectionTimeoutMS=10000` : await clientOf(url).connect();
    await using connection = await open(target, { requestTimeout: 1_500 });
    proxy.holdReply(isWrite);
    expect(await errorOf(increment(connection))).toMatch(/^unknown/);
    await until(() => increment(connection).then(Boolean, () => false), 'a write succeeds');
  });

  it('is denied during an outage and never sent later, and leases are revalidated afterwards', async () => {
    const [proxy, url] = await proxied();
    await using connection = await open(clientOf(url));
    expect(connection.doubts).toEqual([]);
    await proxy.refuse();
    await until(async () => (await connection.nodes(100))[0]?.role === 'unknown', 'the driver notices');
    expect(await errorOf(increment(connection))).toMatch(/^denied: .*no primary is reachable/);
    await proxy.accept();
    await until(() => connection.doubts.length > 0, 'leases are revalidated');
    expect(await increment(connection)).toBe(1);
  });
});

it.each(['URL', 'client'])(
  'a stall fails no write of a %s, also on a connection that is still opening',
  async (kind) => {
    const target = kind === 'URL' ? server.url : await clientOf(server.url).connect();
    await using connection = await open(target, { requestTimeout: 2_000 });
    await increment(connection);
    const writes = Array.from({ length: 8 }, () => increment(connection));
    await setImmediate();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_200);
    expect(new Set(await Promise.all(writes))).toEqual(new Set([2, 3, 4, 5, 6, 7, 8, 9]));
  },
);

it('starts with a warning if building the TTL index takes too long', async () => {
  await server.failPoint('failCommand', { failCommands: ['createIndexes'], errorCode: 50 }, { times: 1 });
  await using connection = await open(server.url, { collection: 'large' });
  expect(connection.warnings).toEqual([expect.stringContaining('createIndex(')]);
});

it('reports a primary that blocks writes as down', async () => {
  await using connection = await open(server.url);
  await server.admin({ fsync: 1, lock: true });
  const nodes = await connection.nodes(500);
  await server.admin({ fsyncUnlock: 1 });
  expect(nodes).toMatchObject([{ role: 'primary', state: 'down' }]);
});

describe('a linearizable read', () => {
  const ids = ['read:a', 'read:b', 'read:missing'];
  const found = [{ _id: 'read:a' }, { _id: 'read:b' }];
  beforeEach(() => server.collection().insertMany(found));

  async function commandsOf(wanted: string[]): Promise<unknown[]> {
    const client = clientOf(server.url, { monitorCommands: true });
    await using connection = await open(client);
    const sent: unknown[] = [];
    client.on('commandStarted', ({ command }) => sent.push(BSON.deserialize(BSON.serialize(command))));
    expect(await connection.readLinearizably('read', wanted, { _id: 1 })).toEqual(
      found.slice(0, wanted.length),
    );
    return sent;
  }
  const single = (_id: string) => ({
    pipeline: [{ $match: { _id } }, {}],
    readConcern: { level: 'linearizable' },
  });

  it('identifies one document, and a causally consistent majority read follows it for several', async () => {
    expect(await commandsOf(['read:a'])).toMatchObject([single('read:a')]);
    expect(await commandsOf(ids)).toMatchObject([
      { filter: { _id: 'read:a' }, readConcern: { level: 'linearizable' } },
      { readConcern: { level: 'majority', afterClusterTime: expect.anything() } },
    ]);
  });

  it('is sent per document if the server has no majority reads', async () => {
    await using connection = await open(server.url);
    await server.failPoint('failCommand', { failCommands: ['aggregate'], errorCode: 148 }, { times: 1 });

    expect(await connection.readLinearizably('read', ids, { _id: 1 })).toEqual(found);
  });
});
