import { LockConfigurationError } from '../../../common/errors.js';
import {
  isNodeRedisClient,
  isNodeRedisCluster,
  isNodeRedisSentinel,
  type NodeRedisClient,
  type NodeRedisSingle,
} from './node-redis/node-redis-client.js';
import { NodeRedisLine } from './node-redis/node-redis-line.js';
import { NodeRedisNodes } from './node-redis/node-redis-nodes.js';
import { NodeRedisPrimary } from './node-redis/node-redis-primary.js';
import { isRedisClient, type RedisClient, type RedisNode } from './redis-client.js';

/** A user-supplied ioredis or node-redis client. */
export type GivenClient = RedisClient | NodeRedisClient;

export function isGivenClient(target: unknown): target is GivenClient {
  return isNodeRedisClient(target) || isRedisClient(target);
}

/** @throws LockConfigurationError for what an older version cannot do */
export function assertRecent(given: GivenClient): void {
  if (!isNodeRedisClient(given)) return;
  // without their addresses we hear of a new primary seconds too late
  if (isNodeRedisSentinel(given) && !('duplicate' in given)) {
    throw new LockConfigurationError(
      'redis() supports `createSentinel` clients from redis 6 onwards: upgrade the package, or use redis({ sentinels, name }).',
    );
  }
  if (isNodeRedisCluster(given) && !given._slots) {
    throw new LockConfigurationError(
      'redis() supports `createCluster` clients from redis 5.1 onwards: upgrade the package, or use redis({ cluster: [address] }).',
    );
  }
}

/** In the shape that a client of ioredis has by itself, and that all the rest goes by. */
export function clientOf(given: GivenClient): RedisClient {
  if (!isNodeRedisClient(given)) return given;
  if (isNodeRedisCluster(given)) return new NodeRedisNodes(given);
  if (isNodeRedisSentinel(given)) return new NodeRedisPrimary(given);
  return new NodeRedisLine(given as NodeRedisSingle);
}

/** Takes our listeners from a client that was handed in. */
export function letGo(client: RedisClient): void {
  if (client instanceof NodeRedisLine || client instanceof NodeRedisNodes) client.letGo();
}

/** The address of the server that a client of Sentinels is connected to; undefined when it is connected to none. */
export function peerOf(client: RedisNode): string | undefined {
  if (client instanceof NodeRedisPrimary) return client.peer;
  const { stream } = client;
  return stream && `${stream.remoteAddress}:${stream.remotePort}`;
}

/** Whether somebody has to tell the client of a cluster when there is another primary. */
export function missesFailovers(client: RedisClient): boolean {
  return client instanceof NodeRedisNodes;
}
