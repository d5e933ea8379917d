import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe } from '@jest/globals';
import { createQueueStore } from '../../lib/queues/queue-runtime.js';
import { BackendFixture } from '../support/backends/backend-fixture.js';
import { describeQueues } from './queues-suite.js';
import { describeQueueStore } from './store-suite.js';
import { REDIS_WORLDS, type World } from './worlds.js';
import { variants } from '../support/variants.js';

const wait = (ms: number): Promise<void> => sleep(ms);

describe.each(variants(REDIS_WORLDS))('$where', ({ where, start }) => {
  const trial = new BackendFixture();
  let world: World;
  beforeAll(async () => {
    world = await start();
  });
  afterAll(async () => {
    await trial.stopAll();
    await world.stop();
  });

  describeQueueStore(where, {
    create: async (ear) => {
      const { backend } = await trial.start(world.create());
      const link = backend.link?.();
      if (link?.kind !== 'redis') throw new Error('this is another server');
      return createQueueStore(link, 'suite', ear);
    },
    wait,
    // no direct delivery in a cluster, which would broadcast each message to all nodes
    hands: where !== 'a Redis cluster',
  });

  describeQueues(where, { create: () => world.create(), target: () => world.target, wait });
});
