import { afterAll, beforeAll, describe, expect } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { sentinelTarget } from '../../support/backends/failover-targets.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { expectQuickRecovery, failoverFaults, testFailovers } from './failover-suite.js';

describe('Sentinel failover', () => {
  let topology: RedisSentinelTopology;
  beforeAll(async () => {
    Logger.overrideLogger(false);
    topology = await RedisSentinelTopology.start();
  });
  afterAll(() => topology.stop());

  testFailovers(
    'Sentinel',
    'reports every loss in time, settles every waiter, and leaves nothing behind',
    () => sentinelTarget(topology),
    failoverFaults(['losing', 'frozen', 'clean']),
    (report, fault) => {
      expectQuickRecovery(report);
      // Control: unreplicated writes really are lost.
      const { late, lateKept } = report;
      if (fault === 'losing') expect({ late, lateKept }).toEqual({ late: 20, lateKept: 0 });
    },
  );

  testFailovers(
    'Sentinel with replicas: 1',
    'loses no acknowledged lock with replicas: 1',
    () => sentinelTarget(topology, { replicas: 1 }),
    failoverFaults(['losing', 'frozen'], ['losing']),
    (report) => {
      expectQuickRecovery(report);
      const { lost, late, doubles } = report;
      expect({ gone: lost['gone'], late, doubles }).toEqual({ gone: 0, late: 0, doubles: 0 });
    },
  );
});
