import { afterAll, beforeAll, describe, expect } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { clusterTarget } from '../../support/backends/failover-targets.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { expectQuickRecovery, strikes, testFailOvers } from './failover-suite.js';

describe('cluster failover', () => {
  let world: RedisClusterTopology;
  beforeAll(async () => {
    Logger.overrideLogger(false);
    world = await RedisClusterTopology.start();
  });
  afterAll(() => world.stop());

  testFailOvers(
    'Cluster',
    '[45] tells every loss in time, settles every waiter, and leaves nothing behind',
    () => clusterTarget(world),
    strikes(['losing', 'frozen', 'clean']),
    (report, strike) => {
      expectQuickRecovery(report);
      const { lost, late, lateKept, doubles } = report;
      // Control: unreplicated writes really are lost.
      if (strike === 'losing')
        expect({ late, control: lateKept <= late / 2 }).toEqual({ late: 20, control: true });
      if (strike === 'clean') expect({ gone: lost['gone'], doubles }).toEqual({ gone: 0, doubles: 0 });
    },
  );

  testFailOvers(
    'Cluster with replicas: 1',
    '[46] loses no acknowledged lock with replicas: 1',
    () => clusterTarget(world, { replicas: 1 }),
    strikes(['losing', 'frozen'], ['losing']),
    ({ lost, doubles }) => {
      expect({ gone: lost['gone'], doubles }).toEqual({ gone: 0, doubles: 0 });
    },
  );
});
