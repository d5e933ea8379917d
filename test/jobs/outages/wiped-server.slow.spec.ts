/** A real server that stores the job records as logs loses them, while an instance has a job that is not due for months. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import { JobService, LockModule, type LockBackend } from 'nestjs-interlock';
import { publicPostgres } from '../../support/backends/public-postgres.js';
import { redis } from 'nestjs-interlock/redis';
import pg from 'pg';
import { closeLater } from '../../support/apps/http-app.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';

const YEARLY = { cron: '0 3 1 1 *' };

async function flush(url: string): Promise<void> {
  const client = new Redis(url);
  await client.flushall().finally(() => client.disconnect());
}

async function truncate(url: string): Promise<void> {
  const client = new pg.Client(url);
  await client.connect();
  await client.query('TRUNCATE interlock_jobs').finally(() => client.end());
}

const SERVERS = [
  { name: 'Redis', Server: RedisServer, backend: redis, wipe: flush },
  { name: 'PostgreSQL', Server: PostgresServer, backend: publicPostgres, wipe: truncate },
];

async function start(backend: LockBackend, prefix: string): Promise<JobService> {
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend, prefix }), ScheduleModule.forRoot()],
  }).compile();
  return (await closeLater(app).init()).get(JobService);
}

describe.each(SERVERS)('on $name', ({ Server, backend, wipe }) => {
  let server: { readonly url: string; stop(): Promise<void> };
  beforeAll(async () => {
    server = await Server.start();
  });
  afterAll(() => server.stop());

  // After a registration, the next heartbeat announces the instance's jobs, so the server knows the instance again at once.
  it.each([
    ['nothing else happens', []],
    ['another job is registered right after the loss', ['report']],
  ])('the job is registered again and can be triggered if %s', async (_, added) => {
    const prefix = `shop-${added.length}`;
    let runs = 0;
    const worker = await start(backend(server.url), prefix);
    await worker.register('bill', YEARLY, () => void runs++);
    const hasInstance = async (jobs: JobService): Promise<boolean> =>
      (await jobs.list()).some(({ job, replicas }) => job === 'bill' && replicas.length === 1);
    const observer = await start(backend(server.url), prefix);
    await until(() => hasInstance(observer), 'the job is listed');
    await wipe(server.url);
    for (const job of added) await worker.register(job, YEARLY, () => undefined);
    const admin = await start(backend(server.url), prefix);
    await until(() => hasInstance(admin), 'the job is listed again');
    await admin.trigger('bill');
    await until(() => runs === 1, 'the job has run');
    expect(await admin.runs('bill')).toMatchObject([{ cause: 'manual' }]);
  });
});
