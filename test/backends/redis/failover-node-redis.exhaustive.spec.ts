import { afterAll, afterEach, beforeAll, describe, expect } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { createCluster, createSentinel } from 'redis';
import { redis } from '../../../lib/backends/redis/index.js';
import { clusterTarget, sentinelTarget } from '../../support/backends/failover-targets.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { expectQuickRecovery, failoverFaults, testFailovers } from './failover-suite.js';

describe('failover with node-redis clients', () => {
  let sentinels: RedisSentinelTopology;
  let cluster: RedisClusterTopology;
  const clients: { destroy(): unknown }[] = [];
  beforeAll(async () => {
    Logger.overrideLogger(false);
    sentinels = await RedisSentinelTopology.start();
    cluster = await RedisClusterTopology.start();
  });
  afterEach(async () => {
    await Promise.all(clients.splice(0).map(async (client) => client.destroy()));
  });
  afterAll(async () => {
    await sentinels.stop();
    await cluster.stop();
  });

  const bySentinels = () => {
    const client = createSentinel({ name: sentinels.name, sentinelRootNodes: [...sentinels.sentinels] });
    client.on('error', () => undefined);
    clients.push(client);
    return redis(client);
  };
  const inCluster = () => {
    const client = createCluster({ rootNodes: cluster.nodes.map((socket) => ({ socket })) });
    client.on('error', () => undefined);
    clients.push(client);
    return redis(client);
  };

  testFailovers(
    'Sentinel, node-redis',
    'reports every loss in time, settles every waiter, and leaves nothing behind, with Sentinel',
    () => ({ ...sentinelTarget(sentinels), backend: bySentinels }),
    failoverFaults(['losing', 'frozen', 'clean']),
    (report, fault) => {
      expectQuickRecovery(report);
      // Control: unreplicated writes really are lost.
      const { late, lateKept } = report;
      if (fault === 'losing') expect({ late, lateKept }).toEqual({ late: 20, lateKept: 0 });
    },
  );

  testFailovers(
    'Cluster, node-redis',
    'reports every loss in time, settles every waiter, and leaves nothing behind, in a cluster',
    () => ({ ...clusterTarget(cluster), backend: inCluster }),
    failoverFaults(['losing', 'frozen', 'clean']),
    (report, fault) => {
      expectQuickRecovery(report);
      const { lost, late, lateKept, doubles } = report;
      if (fault === 'losing')
        expect({ late, control: lateKept <= late / 2 }).toEqual({ late: 20, control: true });
      if (fault === 'clean') expect({ gone: lost['gone'], doubles }).toEqual({ gone: 0, doubles: 0 });
    },
  );
});
