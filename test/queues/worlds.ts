import { createClient } from 'redis';
import type { LockBackend } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { RedisClusterTopology } from '../support/servers/redis-cluster.js';
import { RedisSentinelTopology } from '../support/servers/redis-sentinel.js';
import { RedisServer } from '../support/servers/redis-server.js';

/** A server deployment for queue tests, and how to connect to it. */
export interface World {
  create(): LockBackend;
  /** The argument of `redis()` in a child process. */
  readonly target: object;
  stop(): Promise<void>;
}

/** All Redis topologies; `matrix.slow.spec.ts` checks that the suites cover them. */
export const REDIS_WORLDS: readonly { readonly where: string; start(): Promise<World> }[] = [
  {
    where: 'a Redis server',
    start: async () => {
      const server = await RedisServer.start();
      const target = { port: server.port };
      return { target, create: () => redis(target), stop: () => server.stop() };
    },
  },
  {
    where: 'the primary that Sentinels name',
    start: async () => {
      const world = await RedisSentinelTopology.start();
      const target = { sentinels: world.sentinels, name: world.name, replicas: 1 };
      return { target, create: () => redis(target), stop: () => world.stop() };
    },
  },
  {
    where: 'a Redis cluster',
    start: async () => {
      const world = await RedisClusterTopology.start();
      const target = { cluster: world.nodes, replicas: 1 };
      return { target, create: () => redis(target), stop: () => world.stop() };
    },
  },
  {
    where: 'a Redis server, by a client of node-redis',
    start: async () => {
      const server = await RedisServer.start();
      const clients: { close(): Promise<void>; readonly isOpen: boolean }[] = [];
      const create = (): LockBackend => {
        const client = createClient({ url: server.url });
        client.on('error', () => undefined);
        clients.push(client);
        return redis(client);
      };
      const stop = async (): Promise<void> => {
        for (const client of clients) if (client.isOpen) await client.close();
        await server.stop();
      };
      return { target: { port: server.port }, create, stop };
    },
  },
];
