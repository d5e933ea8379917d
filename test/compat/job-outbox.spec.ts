import { expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import pg from 'pg';
import { JobService, LockModule } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';
import { AppProcess } from './app-process.js';

const RELEASE = '0.2';
const NAME = 'outbox';

/** An application without handlers. */
async function startCurrent(url: string) {
  const locks = LockModule.forRoot({
    backend: postgres(url, { name: NAME }),
    prefix: NAME,
    callTimeout: '10s',
  });
  const module = await Test.createTestingModule({ imports: [locks] }).compile();
  module.useLogger(false);
  await module.init();
  return { jobs: module.get(JobService), [Symbol.asyncDispose]: () => module.close() };
}

it(`${RELEASE} runs what a transaction has scheduled, ignores the outbox, and computes the same days`, async () => {
  await using server = await PostgresServer.start();
  const { url } = server;
  await using old = await AppProcess.start('schedules', RELEASE, { kind: 'postgres', url }, NAME);
  const transaction = new pg.Client(url);
  await transaction.connect();
  await using _connection = { [Symbol.asyncDispose]: () => transaction.end() };
  const listed = async () => (await old.do('schedules')).jobs.map(({ job }) => job);
  const handler = 'digest';

  await using current = await startCurrent(url);
  await transaction.query('BEGIN');
  await current.jobs.schedule('welcome', { handler, at: new Date(), data: 42, transaction });
  await current.jobs.schedule('monthly', { handler, cron: '0 9 15 * 0-6', timeZone: 'UTC', transaction });
  await transaction.query('COMMIT');
  await until(
    async () => (await listed()).join() === 'monthly' && (await old.do('calls')).length > 0,
    'it has run',
    undefined,
    100,
  );
  expect(await old.do('calls')).toEqual([{ name: 'welcome', data: 42, attempt: 1 }]);
  // resuming computes the next tick again
  await old.do('pause', 'monthly');
  await old.do('resume', 'monthly');
  expect((await current.jobs.schedules()).jobs[0]?.nextTick?.getUTCDate()).toBe(15);

  await transaction.query('BEGIN');
  await current.jobs.remove('monthly', { transaction });
  await current[Symbol.asyncDispose]();
  await transaction.query('COMMIT');
  expect([await listed(), await old.do('alerts')]).toEqual([['monthly'], []]);
  await using upgraded = await startCurrent(url);
  expect([(await upgraded.jobs.schedules()).jobs, await listed()]).toEqual([[], []]);
}, 180_000);
