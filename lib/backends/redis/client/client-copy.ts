/** Copies a user-supplied client, so that the locks can finish after the application has closed it. */
import type { Clock } from '../../../common/time/clock.js';
import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import { closeClient, DISCONNECT_TIMEOUT_MS } from './create-client.js';
import { databaseOf } from './driver-internals.js';
import { isNodeRedisClient, type NodeRedisSingle } from './node-redis/node-redis-client.js';
import {
  canFailOver,
  isCluster,
  type RedisClient,
  type RedisCluster,
  type RedisNode,
} from './redis-client.js';
import { adaptClient, type SuppliedClient } from './supplied-client.js';

/** A client with the same options, not connected yet. */
export interface ClientCopy {
  readonly client: RedisClient;
  /** Never rejects. */
  close(): Promise<void>;
}

type DuplicableCluster = RedisCluster & { duplicate(nodes: [], overrides: object): RedisCluster };

/**
 * Returns a function that creates a copy. It uses the selected database, which the drivers' own duplicates would forget.
 *
 * @param adapted the result of {@link adaptClient}, while it is connected
 */
export async function copyFactoryOf(
  supplied: SuppliedClient,
  adapted: RedisClient,
  clock: Clock,
): Promise<() => ClientCopy> {
  const isNodeRedis = isNodeRedisClient(supplied);
  if (isNodeRedis && canFailOver(adapted)) return () => copyNodeRedis(supplied as NodeRedisSingle, clock);
  const settings = { lazyConnect: true, disconnectTimeout: DISCONNECT_TIMEOUT_MS };
  if (isCluster(adapted)) return () => closable((adapted as DuplicableCluster).duplicate([], settings));
  const selected = isNodeRedis ? await selectedDatabase(adapted) : undefined;
  return () => {
    const db = isNodeRedis ? selected : databaseOf(adapted);
    return closable(adapted.duplicate({ ...settings, db, retryStrategy: reconnectDelayMs }));
  };
}

function closable(client: RedisClient): ClientCopy {
  client.on('error', () => undefined);
  return { client, close: () => closeClient(client) };
}

/** The adapters of cluster and Sentinel clients can neither duplicate nor close them. */
function copyNodeRedis(supplied: NodeRedisSingle, clock: Clock): ClientCopy {
  const copy = supplied.duplicate();
  copy.on('error', () => undefined);
  const destroy = async (): Promise<void> => copy.destroy();
  return { client: adaptClient(copy, clock), close: () => destroy().catch(() => undefined) };
}

/** node-redis keeps it private. Undefined before Redis 6.2, or if the ACL denies the command. */
async function selectedDatabase(node: RedisNode): Promise<number | undefined> {
  const db = /\bdb=(\d+)/.exec(String(await node.call('CLIENT', 'INFO').catch(() => '')))?.[1];
  return db === undefined ? undefined : Number(db);
}
