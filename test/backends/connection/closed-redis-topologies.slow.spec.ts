import { afterAll, afterEach, beforeAll, describe, expect } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { createCluster, createSentinel } from 'redis';
import { redis } from 'nestjs-interlock/redis';
import { recordLog } from '../../support/apps/log-recorder.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { testClientCopy, type SuppliedClient } from './client-copy-suite.js';

const log = recordLog();
const REPLICATED = { replicas: 1, replicaTimeout: '5s' } as const;
let sentinel: RedisSentinelTopology;
let cluster: RedisClusterTopology;

beforeAll(async () => {
  [sentinel, cluster] = await Promise.all([RedisSentinelTopology.start(), RedisClusterTopology.start()]);
});
afterEach(() => expect(log.warn.filter((line) => /confirm|closed/.test(line))).toEqual([]));
afterAll(() => Promise.all([sentinel.stop(), cluster.stop()]));

const clients: Record<string, () => SuppliedClient | Promise<SuppliedClient>> = {
  'an ioredis Sentinel client': () => {
    const client = new Redis({ name: sentinel.name, sentinels: sentinel.sentinels });
    return { backend: redis(client, REPLICATED), close: () => client.quit() };
  },
  'an ioredis Cluster': () => {
    const client = new Cluster(cluster.nodes);
    return { backend: redis(client, REPLICATED), close: () => client.quit() };
  },
  'a node-redis Sentinel client': async () => {
    const client = await createSentinel({
      name: sentinel.name,
      sentinelRootNodes: sentinel.sentinels,
    }).connect();
    return { backend: redis(client, REPLICATED), close: () => client.close() };
  },
  'a node-redis cluster client': async () => {
    const client = await createCluster({ rootNodes: cluster.nodes.map((socket) => ({ socket })) }).connect();
    return { backend: redis(client, REPLICATED), close: () => client.close() };
  },
};

describe.each(Object.entries(clients))('%s with `replicas`, closed at shutdown', (_, open) => {
  testClientCopy(open);
});
