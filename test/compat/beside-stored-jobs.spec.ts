import { expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Test } from '@nestjs/testing';
import {
  JobHandler,
  JobService,
  LockModule,
  OnJobFailed,
  type JobContext,
  type JobRecord,
  type LockBackend,
} from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';
import { AppProcess } from './app-process.js';

const RELEASE = '0.1c';
const NAME = 'mixed';
const OLD_JOBS = ['Reports.failing', 'Reports.succeeding'];
const SERVERS = [
  { kind: 'redis', Server: RedisServer, backend: redis, options: [] },
  {
    kind: 'postgres',
    Server: PostgresServer,
    backend: (url: string) => postgres(url, { name: NAME }),
    options: ['--name', NAME],
  },
] as const;

async function startCurrent(backend: LockBackend) {
  const ran: string[] = [];
  const alerts: JobRecord[] = [];
  class Digests {
    @JobHandler('digest')
    async send({ name }: JobContext): Promise<void> {
      ran.push(name);
    }

    @OnJobFailed()
    alert(record: JobRecord): void {
      alerts.push(record);
    }
  }
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend, prefix: NAME, callTimeout: '10s' })],
    providers: [Digests],
  }).compile();
  module.useLogger(false);
  await module.init();
  return { jobs: module.get(JobService), ran, alerts, [Symbol.asyncDispose]: () => module.close() };
}

async function runOldCli(...args: string[]): Promise<unknown> {
  const cli = join(import.meta.dirname, `../../.tmp/compat/${RELEASE}/package/dist/cli/main.js`);
  const env = { ...process.env, NODE_OPTIONS: '' };
  const { stdout } = await promisify(execFile)(process.execPath, [cli, ...args, '--json'], { env });
  return JSON.parse(stdout);
}

it.each(SERVERS)(
  `${RELEASE} and its CLI run beside stored jobs on $kind, and neither see nor change them`,
  async ({ kind, Server, backend, options }) => {
    const server = await Server.start();
    await using _server = { [Symbol.asyncDispose]: () => server.stop() };
    const { url } = server;
    const oldCli = (...args: string[]) => runOldCli(...args, '--url', url, '--prefix', NAME, ...options);
    const onlyOldJobs = OLD_JOBS.map((job) => ({ job }));

    // the old version creates the tables
    await using _first = await AppProcess.start('features', RELEASE, { kind, url }, NAME);
    await using current = await startCurrent(backend(url));
    const { jobs } = current;
    await jobs.schedule('weekly', { handler: 'digest', cron: '0 3 29 2 *', data: { customer: '42' } });
    await jobs.schedule('welcome', { handler: 'digest', at: new Date() });
    await until(async () => (await jobs.runs('welcome'))[0]?.outcome === 'done', 'the stored job has run');

    await using old = await AppProcess.start('features', RELEASE, { kind, url }, NAME);
    await old.do('trigger', 'Reports.succeeding');
    await oldCli('trigger', 'Reports.failing');
    const outcomes = async () => (await old.do('listJobs')).map(({ last }) => last?.outcome).join();
    await until(async () => (await outcomes()) === 'failed,done', 'the ordinary jobs have run');
    expect(await old.do('listJobs')).toMatchObject(onlyOldJobs);
    expect(await oldCli('jobs')).toMatchObject(onlyOldJobs);
    expect(await jobs.list()).toMatchObject(onlyOldJobs);
    await expect(old.do('pauseJob', 'weekly')).rejects.toThrow('weekly');
    await expect(oldCli('remove', 'weekly', '--yes')).rejects.toMatchObject({ code: 1 });

    // as in a rollback and a second upgrade
    await current[Symbol.asyncDispose]();
    await using upgraded = await startCurrent(backend(url));
    expect((await upgraded.jobs.schedules()).jobs).toMatchObject([
      { job: 'weekly', state: 'scheduled', data: { customer: '42' } },
    ]);
    await upgraded.jobs.trigger('weekly');
    await until(() => upgraded.ran.length > 0, 'the stored job has run after the upgrade');
    expect([current.ran, upgraded.ran]).toEqual([['welcome'], ['weekly']]);
    expect([...current.alerts, ...upgraded.alerts].filter(({ job }) => !OLD_JOBS.includes(job))).toEqual([]);
  },
  180_000,
);
