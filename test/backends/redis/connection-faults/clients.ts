import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster, createSentinel } from 'redis';
import type { NodeRedisClient, RedisClient, RedisOptions } from '../../../../lib/backends/redis/index.js';
import type { ServerAddress } from '../../../../lib/backends/redis/client/redis-client.js';
import type { Topology } from './deployments.js';

declare const NEST_MAJOR: number;

export interface SuppliedClient {
  readonly client: RedisClient | NodeRedisClient;
  close(): unknown;
}

/** A driver, and who owns its client. */
export interface ClientKind {
  readonly name: string;
  /** Undefined if the library connects by itself. */
  readonly supply?: (target: RedisOptions) => SuppliedClient;
}

/** The options of user-supplied clients. */
export interface ClientSettings {
  readonly ioredis: object;
  readonly nodeRedis: { readonly pingInterval?: number; readonly socket?: object };
}

/** RESP2, because with RESP3 the subscriptions on an ioredis cluster use the application's connections. */
export const WITHOUT_TIMEOUTS: ClientSettings = { ioredis: { protocol: 2 }, nodeRedis: {} };

/** As the manual advises, because the library never closes the application's connection. */
const WITH_TIMEOUTS: ClientSettings = {
  ioredis: { socketTimeout: 2_000, connectTimeout: 2_000, sentinelCommandTimeout: 1_000 },
  nodeRedis: { pingInterval: 500, socket: { socketTimeout: 2_000, reconnectStrategy: 100 } },
};

export function clientKindsFor(topology: Topology, settings = WITH_TIMEOUTS): readonly ClientKind[] {
  // The Nest 11 project has node-redis 5, whose Sentinel clients are rejected.
  const isSupported = topology !== 'Sentinel' || NEST_MAJOR > 11;
  return [
    { name: 'ioredis' },
    { name: 'user-supplied ioredis', supply: (target) => ioredisClient(target, settings) },
    ...(isSupported
      ? [
          {
            name: 'user-supplied node-redis',
            supply: (target: RedisOptions) => nodeRedisClient(target, settings),
          },
        ]
      : []),
  ];
}

function ioredisClient({ cluster, ...target }: RedisOptions, { ioredis }: ClientSettings): SuppliedClient {
  const client = cluster
    ? new Cluster([...cluster], { redisOptions: ioredis })
    : new Redis({ ...(target as object), ...ioredis });
  client.on('error', () => undefined);
  return { client, close: () => client.disconnect() };
}

function nodeRedisClient(target: RedisOptions, settings: ClientSettings): SuppliedClient {
  const client = createNodeRedis(target, settings);
  client.on('error', () => undefined);
  return { client, close: () => client.isOpen && client.destroy() };
}

function createNodeRedis(
  { cluster, sentinels, name = '', host = '', port = 0 }: RedisOptions,
  { nodeRedis }: ClientSettings,
) {
  if (cluster) {
    const rootNodes = (cluster as ServerAddress[]).map((socket) => ({ socket }));
    return createCluster({ rootNodes, defaults: nodeRedis });
  }
  if (!sentinels) return createClient({ ...nodeRedis, socket: { ...nodeRedis.socket, host, port } });
  return createSentinel({
    name,
    sentinelRootNodes: sentinels as ServerAddress[],
    nodeClientOptions: nodeRedis,
    sentinelClientOptions: nodeRedis,
  });
}
