/** Creates the node-redis clients that this library owns, for applications without ioredis. */
import { reconnectDelayMs } from '../../../shared/connection/reconnect-delay.js';
import type { RedisClient, RedisOptions } from '../redis-client.js';
import { clusterOptions, sentinelOptions, serverOptions } from './client-options.js';
import { knownOptionsOfSentinels } from './duplicate-options.js';
import { OwnedCluster } from './owned-cluster.js';
import { OwnedConnection, type ClientFactory } from './owned-connection.js';
import { SentinelRoute } from './sentinel-route.js';

/** @param login credentials that override those in the URL */
export function createNodeRedisClient(
  factory: ClientFactory,
  url: string | undefined,
  options: RedisOptions,
  login: object,
): RedisClient {
  if (options.cluster) {
    const { seeds, nodeOptions, keyPrefix } = clusterOptions(options.cluster, options);
    return new OwnedCluster(factory, seeds, nodeOptions, keyPrefix);
  }
  if (options.sentinels) {
    const all = sentinelOptions(url, options, login);
    return new OwnedConnection(factory, {
      options: all.nodeClientOptions,
      knownOptions: knownOptionsOfSentinels(all),
      route: new SentinelRoute(factory, all.name, all.sentinelRootNodes, all.sentinelClientOptions),
      retryStrategy: reconnectDelayMs,
    });
  }
  return new OwnedConnection(factory, {
    options: serverOptions(url, options, login),
    retryStrategy: reconnectDelayMs,
  });
}
