/** Counters that the server computes, beside the compare-and-set that the other backends use. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { MongoClient } from 'mongodb';
import { LockService, memory, type LockBackend } from 'nestjs-interlock';
import { CounterService } from 'nestjs-interlock/latches';
import { mongodb } from 'nestjs-interlock/mongodb';
import { ObservedReplica } from '../../latches/support/observed-replica.js';
import { times } from '../../support/backends/batches.js';
import { MongodbFixture } from '../../support/backends/mongodb-fixture.js';
import { isWrite } from '../../support/network/mongodb-protocol.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';

let server: MongodbServer;
let fixture: MongodbFixture;
const closers: (() => Promise<void>)[] = [];

beforeAll(async () => {
  server = await MongodbServer.startReplicated();
});
afterAll(() => server.stop());
beforeEach(() => void (fixture = new MongodbFixture(server)));
afterEach(async () => {
  for (const close of closers.splice(0).toReversed()) await close();
  await fixture[Symbol.asyncDispose]();
});

async function start(backend: LockBackend = mongodb(server.url)): Promise<CounterService> {
  const locks = new LockService(backend, { prefix: 'app', callTimeout: '20s' });
  closers.push(() => locks.stop());
  const counters = new CounterService(locks);
  await counters.onModuleInit();
  return counters;
}

function clientOf(url: string): MongoClient {
  const client = new MongoClient(url, { monitorCommands: true, retryWrites: true });
  closers.push(() => client.close());
  return client;
}

const idOf = (name: string) => ({ _id: `#counters-1/count:app:${name}` });
const store = (name: string, json: string) =>
  server.collection().insertOne({ ...idOf(name), version: 'old', text: `9007199254740991\n${json}` });
const textOf = async (name: string) => String((await server.collection().findOne(idOf(name)))?.['text']);

describe('a MongoDB counter', () => {
  it('takes one command per add, however many instances contend', async () => {
    const clients = times(4, () => clientOf(server.url));
    const instances = await Promise.all(
      clients.map((client) => start(mongodb(client, { changeStream: false, requestTimeout: '30s' }))),
    );
    const commands: string[] = [];
    for (const client of clients)
      client.on('commandStarted', ({ commandName, command }) => {
        // On a slow machine, the background work of the service starts meanwhile.
        if (JSON.stringify(command).includes('contended')) commands.push(commandName);
      });
    const sums: bigint[] = [];

    await Promise.all(
      instances.map(async (counters) => {
        for (let add = 0; add < 10; add++) sums.push(await counters.add('contended'));
      }),
    );

    expect(new Set(sums)).toEqual(new Set(times(40, (index) => BigInt(index + 1))));
    expect(commands).toEqual(times(40, () => 'findAndModify'));
  });

  it('behaves like the memory backend for concurrent calls', async () => {
    const [real, model] = [await start(), await start(memory())];
    const by = fc.oneof(fc.bigInt(-3n, 3n), fc.bigInt(1n - 2n ** 63n, 2n ** 63n - 1n));
    const fence = fc.constantFrom(0n, 9n, 10n, 10n, 10n ** 33n - 1n, 10n ** 40n);
    type Call = (on: CounterService, name: string) => Promise<unknown>;
    const call = fc.oneof(
      by.map(
        (amount): Call =>
          (on, name) =>
            on.add(name, amount),
      ),
      fc.tuple(by, fence).map(
        ([amount, token]): Call =>
          (on, name) =>
            on.add(name, amount, { fence: token }),
      ),
      fc.constantFrom<Call>(
        (on, name) => on.get(name),
        (on, name) => on.get(name),
        (on, name) => on.remove(name),
      ),
    );
    let runs = 0;

    await fc.assert(
      fc.property(fc.array(call, { minLength: 8, maxLength: 12 }), async (calls) => {
        const name = `random-${++runs}`;
        const run = async (on: CounterService) =>
          (await Promise.all(calls.map((each) => each(on, name).catch(String)))).concat(await on.get(name));
        expect((await run(real)).map(String)).toEqual((await run(model)).map(String));
      }),
      { seed: 1, numRuns: 25 },
    );
  });

  it('is shared with an instance that uses compare-and-set', async () => {
    await using older = new ObservedReplica(mongodb(server.url), { prefix: 'app' });
    const newer = await start();
    const addTen = async (counters: CounterService) => {
      for (let add = 0; add < 10; add++) await counters.add('shared');
    };

    await Promise.all([addTen(older.counters), addTen(newer)]);
    await newer.add('shared', 1, { fence: 7n });

    expect(await older.counters.get('shared')).toBe(21n);
    await expect(older.counters.add('shared', 1, { fence: 6n })).rejects.toMatchObject({ newestFence: 7n });
  });

  it('keeps the fields of a newer release, and stays exact beyond the precision of the server', async () => {
    const counters = await start();
    await store('huge', `{"value":"${'9'.repeat(33)}","fence":"","added":"\u2028é"}`);

    expect(await counters.add('huge', 2)).toBe(10n ** 33n + 1n);
    expect(await counters.add('huge', 2)).toBe(10n ** 33n + 3n);

    expect(await textOf('huge')).toBe(
      `9007199254740991\n{"value":"${10n ** 33n + 3n}","fence":"","added":"\u2028é"}`,
    );
  });

  it('leaves a foreign document unchanged', async () => {
    const counters = await start();
    await server.collection().insertOne({ ...idOf('foreign'), version: 'old', text: 'other' });

    await expect(counters.add('foreign', 1, { fence: 1n })).rejects.toThrow('not written by this library');

    expect(await textOf('foreign')).toBe('other');
  });

  it('applies an add once if its response is lost, even on a client that retries writes', async () => {
    const proxy = await fixture.proxy();
    const counters = await start(mongodb(clientOf(fixture.urlOf(proxy))));
    proxy.loseReply(isWrite);

    await expect(counters.add('lost')).rejects.toMatchObject({ cause: { certainty: 'unknown' } });

    expect(await (await start()).get('lost')).toBe(1n);
  });
});
