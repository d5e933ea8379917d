import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe } from '@jest/globals';
import { postgres } from 'nestjs-interlock/postgres';
import { createQueueStore } from '../../lib/queues/queue-runtime.js';
import type { Client } from '../support/backends/backend-fixture.js';
import { PostgresFixture } from '../support/backends/postgres-fixture.js';
import { describeQueues } from './queues-suite.js';
import { describeQueueStore } from './store-suite.js';

const wait = (ms: number): Promise<void> => sleep(ms);

describe('a PostgreSQL server', () => {
  let trial: PostgresFixture;
  let client: Client;
  beforeAll(async () => {
    trial = await PostgresFixture.open();
    client = await trial.connect();
  });
  afterAll(() => trial.close());

  describeQueueStore('PostgreSQL', {
    create: async (ear) => {
      const link = client.backend.link?.();
      if (link?.kind !== 'postgres') throw new Error('this is another server');
      const store = createQueueStore(link, 'suite', ear);
      await store.open?.();
      return store;
    },
    wait,
  });

  describeQueues('PostgreSQL', {
    create: () => postgres(trial.server.url, { schema: 'public', max: 3 }),
    target: () => ({ postgres: trial.server.url }),
    wait,
  });
});
