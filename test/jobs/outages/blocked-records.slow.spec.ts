import { expect, it } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { JobService, LeaderOnly, LockModule } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { isOutage } from '../../../lib/jobs/records/is-outage.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { SQL_DATABASES } from '../../support/backends/sql-databases.js';
import { until } from '../../support/until.js';
import { providerWith } from '../support/provider-with.js';

const DIALECTS = {
  postgres: { block: 'BEGIN; LOCK interlock_jobs', unblock: 'ROLLBACK' },
  mysql: { block: 'LOCK TABLES interlock_jobs WRITE', unblock: 'UNLOCK TABLES' },
};
const log = recordLog();

it.each(SQL_DATABASES)(
  'an instance that starts behind a blocked jobs table on $name takes it for an outage',
  async (database) => {
    const { block, unblock } = DIALECTS[database.kind];
    const { server } = await database.open();
    await using _server = { [Symbol.asyncDispose]: () => server.stop() };
    const start = async (create: boolean) => {
      const locks = LockModule.forRoot({
        backend:
          database.kind === 'mysql'
            ? mysql(server.url, { create })
            : postgres(server.url, { schema: 'public', create }),
        prefix: 'interlock',
        callTimeout: '5s',
        startTimeout: '1m',
      });
      const providers = create ? [] : [providerWith([Cron('* * * * * *'), LeaderOnly()], () => 'ok')];
      const app = await Test.createTestingModule({
        imports: [locks, ScheduleModule.forRoot()],
        providers,
      }).compile();
      await app.init();
      return { jobs: app.get(JobService), [Symbol.asyncDispose]: () => app.close() };
    };
    await using first = await start(true);
    await first.jobs.list();
    const blocker = await database.connect(server.url);
    await using _blocker = { [Symbol.asyncDispose]: () => blocker.end() };
    await blocker.rows(block);

    await using second = await start(false);
    const error: unknown = await second.jobs.list().catch((reason: unknown) => reason);
    await blocker.rows(unblock);

    // After a rejection, the instance would instead poll for its records with a backoff of up to an hour.
    expect(isOutage(error)).toBe(true);
    await until(async () => (await first.jobs.list()).length === 1, 'the job is recorded');
    expect([String(error), ...log.warn].join()).not.toMatch(/are not recorded|server is full/);
  },
);
