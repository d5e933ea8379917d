import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { createClient, createClientPool, createSentinel, RESP_TYPES } from 'redis';
import { redis } from '../../lib/backends/redis/index.js';
import { checkLockCycle } from '../support/backends/lock-cycle.js';
import {
  busy,
  failureOf,
  granted,
  listenTo,
  RedisFixture,
  until,
  untilWoken,
} from '../support/backends/redis-fixture.js';
import { FaultProxy } from '../support/network/fault-proxy.js';

declare const NEST_MAJOR: number;

const clientOf = (options: object) => createClient({ ...options });
type Client = ReturnType<typeof clientOf>;

describe('user-supplied node-redis clients', () => {
  let fixture: RedisFixture;
  const clients: Client[] = [];
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  afterEach(async () => {
    await fixture.clear();
    for (const client of clients.splice(0)) if (client.isOpen) client.destroy();
  });
  afterAll(() => fixture.close());

  const client = (options: object = {}): Client => {
    const made = clientOf({ url: fixture.server.url, ...options });
    made.on('error', () => undefined);
    clients.push(made);
    return made;
  };
  const connected = async (options?: object): Promise<Client> => {
    const made = client(options);
    await made.connect();
    return made;
  };
  const listenersOf = (emitter: Client): object =>
    Object.fromEntries(emitter.eventNames().map((event) => [event, emitter.listenerCount(event)]));

  const { NUMBER, BLOB_STRING, SIMPLE_STRING, MAP, VERBATIM_STRING } = RESP_TYPES;
  const asBuffers = { [BLOB_STRING]: Buffer, [SIMPLE_STRING]: Buffer, [VERBATIM_STRING]: Buffer };
  it.each([
    { what: 'that is connected', options: {} },
    { what: 'that speaks RESP2', options: { RESP: 2 } },
    { what: 'that speaks RESP3', options: { RESP: 3 } },
    { what: 'of another database', options: { database: 3 } },
    { what: 'without an offline queue', options: { disableOfflineQueue: true } },
    { what: 'with a short queue', options: { commandsQueueMaxLength: 100 } },
    {
      what: 'that hands numbers over as strings, and maps as such',
      options: { commandOptions: { typeMapping: { [NUMBER]: String, [MAP]: Map } } },
    },
    { what: 'that hands over buffers', options: { commandOptions: { typeMapping: asBuffers } } },
  ])('include one $what', async ({ options }) => {
    const { backend, reports } = await fixture.connect(redis(await connected(options)));
    await checkLockCycle(fixture, backend);
    expect(await backend.nodes()).toEqual([
      {
        node: fixture.server.address,
        role: 'primary',
        state: 'up',
        latencyMs: expect.any(Number),
        version: expect.stringMatching(/^\d+\.\d+\.\d+$/),
      },
    ]);
    expect(reports).toEqual([]);
  });

  it('apply their key prefix to lock keys', async () => {
    const mine = await connected({ keyPrefix: 'app:' });
    const { backend } = await fixture.connect(redis(mine));
    await granted(backend, fixture.claim());
    expect(await fixture.names()).toEqual(['app:{trial:key}']);
    const listed: string[] = [];
    for await (const lock of backend.list('trial:')) if (lock) listed.push(lock.key);
    expect(listed).toEqual(['trial:key']);
  });

  it('are connected at startup, or awaited if already connecting', async () => {
    const [idle, connecting] = [client(), client()];
    const connection = connecting.connect();
    for (const mine of [idle, connecting]) {
      const { backend } = await fixture.connect(redis(mine));
      await backend.release(await granted(backend, fixture.claim()));
      expect(mine.isReady).toBe(true);
    }
    await connection;
  });

  it('stay open after shutdown, with no listeners left', async () => {
    const mine = await connected();
    const before = listenersOf(mine);
    const { backend } = await fixture.connect(redis(mine));
    await backend.stop();
    expect(await mine.ping()).toBe('PONG');
    expect(listenersOf(mine)).toEqual(before);
    await until(async () => (await connections()) === 2, 'the end of our own connection');
  });

  it('have no listeners left after an aborted startup', async () => {
    const sockets = new Set<Socket>();
    const silence = createServer((socket) => void sockets.add(socket.on('error', () => undefined)));
    silence.listen(0, '127.0.0.1');
    await once(silence, 'listening');
    const { port } = silence.address() as AddressInfo;
    const mine = client({ url: `redis://127.0.0.1:${port}` });
    const before = listenersOf(mine);
    expect(await failureOf(fixture.connect(redis(mine)))).toMatchObject({
      certainty: 'unknown',
      message: expect.stringContaining(`127.0.0.1:${port} cannot be reached (no response within 5000 ms)`),
    });
    expect(listenersOf(mine)).toEqual(before);
    mine.destroy();
    for (const socket of sockets) socket.destroy();
    silence.close();
  });

  it("receive none of the library's messages", async () => {
    const mine = await connected({ RESP: 3 });
    const heard: string[] = [];
    await mine.subscribe('news', (message) => void heard.push(message));
    const before = (await fixture.admin.call('PUBSUB', 'CHANNELS', '*')) as string[];
    const { backend } = await fixture.connect(redis(mine));
    const during = (await fixture.admin.call('PUBSUB', 'CHANNELS', '*')) as string[];
    expect(during.length - before.length).toBe(1);
    await mine.unsubscribe();
    const holder = await granted(backend, fixture.claim());
    const ear = listenTo(await busy(backend, fixture.claim({ queue: true })));
    await backend.release(holder);
    await untilWoken(ear);
    expect(heard).toEqual([]);
  });

  it('do not replay commands that were unsent when the connection broke', async () => {
    await using proxy = await FaultProxy.to(fixture.server.port);
    const mine = await connected({ url: proxy.url, socket: { reconnectStrategy: 50 } });
    const { backend, doubts } = await fixture.connect(redis(mine));
    // The client also pauses like this during maintenance, and until the end of each tick.
    const { _pause: pause, _unpause: goOn } = mine as unknown as Record<string, () => void>;
    pause!.call(mine);
    const claimed = failureOf(backend.claim(fixture.claim()));
    proxy.cut();
    expect(await claimed).toMatchObject({ certainty: 'denied' });
    goOn!.call(mine);
    await until(() => doubts.includes(undefined), 'a new connection');
    await mine.ping();
    expect(await fixture.names()).toEqual([]);
  });

  it('do not queue a claim while reconnecting', async () => {
    await using proxy = await FaultProxy.to(fixture.server.port);
    const mine = await connected({ url: proxy.url, socket: { reconnectStrategy: 100 } });
    const { backend, doubts } = await fixture.connect(redis(mine));
    const lost = new Promise((resolve) => {
      mine.once('reconnecting', () => resolve(undefined));
    });
    proxy.cut();
    await lost;
    expect(await failureOf(backend.claim(fixture.claim()))).toMatchObject({ certainty: 'denied' });
    await until(() => doubts.includes(undefined), 'a new connection');
    await mine.ping();
    expect(await fixture.names()).toEqual([]);
  });

  it('cause a descriptive error once closed', async () => {
    const mine = await connected();
    const { backend } = await fixture.connect(redis(mine));
    mine.destroy();
    expect(await failureOf(backend.claim(fixture.claim()))).toMatchObject({
      certainty: 'denied',
      message: expect.stringContaining('the application has closed the client that the locks use'),
    });
  });

  it('cause a descriptive error once they stop reconnecting', async () => {
    await using proxy = await FaultProxy.to(fixture.server.port);
    const mine = await connected({ url: proxy.url, socket: { reconnectStrategy: false } });
    const { backend } = await fixture.connect(redis(mine));
    proxy.cut();
    await until(() => !mine.isOpen, 'the end');
    expect(await failureOf(backend.claim(fixture.claim()))).toMatchObject({
      certainty: 'denied',
      message: expect.stringContaining('there is no connection (its reconnectStrategy stopped reconnecting)'),
    });
  });

  it('are rejected in subscriber-only mode', async () => {
    const mine = await connected({ RESP: 2 });
    await mine.subscribe('news', () => undefined);
    expect(await failureOf(fixture.connect(redis(mine)))).toMatchObject({
      certainty: 'denied',
      message: expect.stringContaining('the supplied client is in subscriber mode'),
    });
  });

  it('are rejected if they are pools, which could reorder commands', () => {
    const pool = createClientPool({ url: fixture.server.url });
    expect(() => redis(pool)).toThrow(
      'redis() received a pool, which could reorder lock commands; pass a single client from `createClient`, or the server address.',
    );
  });

  it('may be Sentinel clients from version 6, which exposes their addresses', () => {
    const sentinel = createSentinel({ name: 'locks', sentinelRootNodes: [{ host: '127.0.0.1', port: 1 }] });
    const give = () => redis(sentinel);
    // The Nest 11 project uses version 5.
    if (NEST_MAJOR > 11) expect(give).not.toThrow();
    else expect(give).toThrow('redis() supports `createSentinel` clients from redis 6 onwards');
  });

  async function connections(): Promise<number> {
    return String(await fixture.admin.client('LIST'))
      .trim()
      .split('\n').length;
  }
});
