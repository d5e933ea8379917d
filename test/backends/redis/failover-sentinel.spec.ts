import { afterAll, beforeAll, describe, expect } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { sentinelTarget } from '../../support/backends/failover-targets.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { expectQuickRecovery, strikes, testFailOvers } from './failover-suite.js';

describe('Sentinel failover', () => {
  let world: RedisSentinelTopology;
  beforeAll(async () => {
    Logger.overrideLogger(false);
    world = await RedisSentinelTopology.start();
  });
  afterAll(() => world.stop());

  testFailOvers(
    'Sentinel',
    '[45] tells every loss in time, settles every waiter, and leaves nothing behind',
    () => sentinelTarget(world),
    strikes(['losing', 'frozen', 'clean']),
    (report, strike) => {
      expectQuickRecovery(report);
      // Control: unreplicated writes really are lost.
      const { late, lateKept } = report;
      if (strike === 'losing') expect({ late, lateKept }).toEqual({ late: 20, lateKept: 0 });
    },
  );

  testFailOvers(
    'Sentinel with replicas: 1',
    '[46] loses no acknowledged lock with replicas: 1',
    () => sentinelTarget(world, { replicas: 1 }),
    strikes(['losing', 'frozen'], ['losing']),
    (report) => {
      expectQuickRecovery(report);
      const { lost, late, doubles } = report;
      expect({ gone: lost['gone'], late, doubles }).toEqual({ gone: 0, late: 0, doubles: 0 });
    },
  );
});
