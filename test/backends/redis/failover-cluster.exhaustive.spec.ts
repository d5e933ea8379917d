import { afterAll, beforeAll, describe, expect } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { clusterTarget } from '../../support/backends/failover-targets.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { expectQuickRecovery, failoverFaults, testFailovers } from './failover-suite.js';

describe('cluster failover', () => {
  let topology: RedisClusterTopology;
  beforeAll(async () => {
    Logger.overrideLogger(false);
    topology = await RedisClusterTopology.start();
  });
  afterAll(() => topology.stop());

  testFailovers(
    'Cluster',
    'reports every loss in time, settles every waiter, and leaves nothing behind',
    () => clusterTarget(topology),
    failoverFaults(['losing', 'frozen', 'clean']),
    (report, fault) => {
      expectQuickRecovery(report);
      const { lost, late, lateKept, doubles } = report;
      // Control: unreplicated writes really are lost.
      if (fault === 'losing')
        expect({ late, control: lateKept <= late / 2 }).toEqual({ late: 20, control: true });
      if (fault === 'clean') expect({ gone: lost['gone'], doubles }).toEqual({ gone: 0, doubles: 0 });
    },
  );

  testFailovers(
    'Cluster with replicas: 1',
    'loses no acknowledged lock with replicas: 1',
    () => clusterTarget(topology, { replicas: 1 }),
    failoverFaults(['losing', 'frozen'], ['losing']),
    ({ lost, doubles }) => {
      expect({ gone: lost['gone'], doubles }).toEqual({ gone: 0, doubles: 0 });
    },
  );
});
