/** Canaries: each fails if a driver upgrade changes an undocumented API that the backend uses. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { Cluster, Redis } from 'ioredis';
import { createCluster, createSentinel } from 'redis';
import {
  databaseOf,
  failedCommandOf,
  forgetSubscription,
  hasPendingCommands,
  isClosing,
  onEachSocket,
  optionsOf,
  primaryOf,
  seedNodesOf,
  slotMapOf,
  usesResp3,
} from '../../../lib/backends/redis/client/driver-internals.js';
import type { NodeRedisSingle } from '../../../lib/backends/redis/client/node-redis/node-redis-client.js';
import { ScriptCall } from '../../../lib/backends/redis/operations/script-call.js';
import { ScriptKeys } from '../../../lib/backends/redis/operations/script-keys.js';
import { RedisScript } from '../../../lib/backends/redis/scripts/redis-script.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../support/servers/redis-server.js';

let server: RedisServer;
beforeAll(async () => {
  server = await RedisServer.start();
});
afterAll(() => server.stop());

describe('ioredis', () => {
  const clients: Redis[] = [];
  afterEach(() => clients.splice(0).forEach((client) => client.disconnect()));

  async function connect(options: object = {}): Promise<Redis> {
    const client = new Redis({ port: server.port, lazyConnect: true, ...options });
    clients.push(client);
    await client.connect();
    return client;
  }

  it('reveals each socket before it sets the connect timeout on it', async () => {
    const client = new Redis({ port: server.port, lazyConnect: true, connectTimeout: 60_000 });
    clients.push(client);
    const limits: number[] = [];
    onEachSocket(client, (socket) => {
      socket.setTimeout = (limitMs) => (limits.push(limitMs), socket);
    });
    await client.connect();
    expect(limits).toEqual([60_000, 0]);
  });

  it.each([2, 3])('exposes that RESP%i was negotiated', async (protocol) => {
    expect(usesResp3(await connect({ protocol }))).toBe(protocol === 3);
  });

  it.each([2, 3])('sends a ScriptCall and settles it with the reply or error (RESP%i)', async (protocol) => {
    const client = await connect({ protocol });
    const script = new RedisScript(`return { KEYS[1], ARGV[1], ${protocol} }`);
    const run = () => {
      const request = {
        verb: 'run',
        key: '',
        script,
        keys: new ScriptKeys(['k']),
        args: ['ü'],
        parse: (reply: unknown) => reply,
      };
      const call = new ScriptCall(
        request,
        async (_, error) => String(error),
        () => false,
      );
      client.sendCommand(call as never);
      return call.promise;
    };
    expect(await run()).toContain('NOSCRIPT');
    await script.load(client);
    expect(await run()).toEqual(['k', 'ü', protocol]);
  });

  it('sends the keys of a ScriptCall unchanged if they are not ASCII', async () => {
    const client = await connect();
    const script = new RedisScript('return { KEYS[1], KEYS[2], KEYS[3], ARGV[1] }');
    await script.load(client);
    const keys = new ScriptKeys(['für', 'k', '座位🔒']);
    const request = { verb: 'run', key: '', script, keys, args: ['a'], parse: (reply: unknown) => reply };
    const call = new ScriptCall(
      request,
      async (_, error) => String(error),
      () => false,
    );
    client.sendCommand(call as never);
    expect(await call.promise).toEqual([...keys.names, 'a']);
  });

  it('exposes the selected database', async () => {
    expect(databaseOf(await connect({ db: 2 }))).toBe(2);
  });

  it.each(['quit', 'disconnect'] as const)('reveals %s() at once, and still its database', async (close) => {
    const client = await connect();
    await client.select(3);
    expect(isClosing(client)).toBe(false);
    const ended = Promise.all([once(client, 'end'), client[close]()]);
    expect([client.status, isClosing(client)]).toEqual(['ready', true]);
    await ended;
    expect([isClosing(client), databaseOf(client)]).toEqual([true, 3]);
  });

  it('reveals that a cluster is closing', () => {
    const cluster = new Cluster([server.url], { lazyConnect: true });
    expect(isClosing(cluster)).toBe(false);
    void cluster.quit();
    expect([cluster.status, isClosing(cluster)]).toEqual(['disconnecting', true]);
  });

  it('exposes whether a command awaits its reply', async () => {
    const client = await connect();
    const reply = client.ping();
    expect(hasPendingCommands(client)).toBe(true);
    await reply;
    await client.subscribe('news');
    expect(hasPendingCommands(client)).toBe(false);
    await client.unsubscribe('news');
  });

  it('does not resubscribe to a forgotten channel', async () => {
    const client = await connect();
    await client.subscribe('kept', 'forgotten');
    forgetSubscription(client, 'forgotten');
    client.disconnect(true);
    await once(client, 'ready');
    await client.ping();
    expect(await server.call('PUBSUB', 'CHANNELS')).toEqual(['kept']);
  });

  it('attaches the failed command to a reply error', async () => {
    const client = await connect();
    expect(await client.select(9999).catch(failedCommandOf)).toBe('select');
  });

  it("exposes a cluster's seed nodes", () => {
    expect(seedNodesOf(new Cluster([server.url], { lazyConnect: true }))).toEqual([server.url]);
  });
});

describe('node-redis', () => {
  it("exposes a cluster's options and slot rediscovery", () => {
    const options = { rootNodes: [{ url: server.url }] };
    const cluster = createCluster(options);
    expect(optionsOf(cluster)).toMatchObject(options);
    expect(typeof slotMapOf(cluster)?.rediscover).toBe('function');
  });

  it("exposes a Sentinel client's options and primary, also after a forced lookup", async () => {
    const deployment = await RedisSentinelTopology.start();
    const client = createSentinel({ name: deployment.name, sentinelRootNodes: [...deployment.sentinels] });
    client.on('error', () => undefined);
    try {
      await client.connect();
      expect(optionsOf(client)).toMatchObject({ name: deployment.name });
      const { port } = await deployment.primary();
      for (const forceLookup of [false, true]) {
        const primary = await primaryOf<NodeRedisSingle>(client, forceLookup);
        expect(primary.options?.socket?.port).toBe(port);
      }
    } finally {
      await client.destroy();
      await deployment.stop();
    }
  });
});
