import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe } from '@jest/globals';
import { mysql } from 'nestjs-interlock/mysql';
import { createQueueStore } from '../../lib/queues/queue-runtime.js';
import type { Client } from '../support/backends/backend-fixture.js';
import { MysqlFixture } from '../support/backends/mysql-fixture.js';
import { AS_MYSQL, MYSQL_FLAVORS } from '../support/servers/mysql-by-url.js';
import { describeQueues } from './queues-suite.js';
import { describeQueueStore } from './store-suite.js';

const wait = (ms: number): Promise<void> => sleep(ms);

describe.each(MYSQL_FLAVORS)('a $name server', ({ name, start }) => {
  let trial: MysqlFixture;
  let client: Client;
  beforeAll(async () => {
    trial = new MysqlFixture(await start(...(name === 'MariaDB' ? AS_MYSQL : [])));
    client = await trial.connect();
  });
  afterAll(() => trial.close());

  describeQueueStore(name, {
    create: async (ear) => {
      const link = client.backend.link?.();
      if (link?.kind !== 'mysql') throw new Error('this is another server');
      const store = createQueueStore(link, 'suite', ear);
      await store.open?.();
      return store;
    },
    wait,
    polls: true,
  });

  describeQueues(name, {
    create: () => mysql(trial.server.url, { connectionLimit: 3 }),
    target: () => ({ mysql: trial.server.url }),
    wait,
  });
});
