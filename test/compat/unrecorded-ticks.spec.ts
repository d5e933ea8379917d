import { expect, it } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  currentLease,
  JobService,
  LockModule,
  OncePerTick,
  OnJobFailed,
  type JobRecord,
  type LockBackend,
} from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';
import { until } from '../support/until.js';
import { AppProcess } from './app-process.js';

const SERVERS = [
  { kind: 'zookeeper', Server: ZookeeperServer, backend: zookeeper },
  { kind: 'etcd', Server: EtcdServer, backend: etcd },
] as const;

async function startCurrent(backend: LockBackend) {
  const keys: string[] = [];
  const alerts: JobRecord[] = [];
  class Reports {
    @Cron('* * * * * *')
    @OncePerTick({ misfire: 'last', retry: { times: 1 } })
    async send(): Promise<void> {
      keys.push(String(currentLease()?.key));
    }

    @OnJobFailed()
    alert(record: JobRecord): void {
      alerts.push(record);
    }
  }
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend, prefix: 'mixed', callTimeout: '10s' }), ScheduleModule.forRoot()],
    providers: [Reports],
  }).compile();
  module.useLogger(false);
  await module.init();
  const jobs = module.get(JobService);
  const nextTickMs = async (): Promise<number> => (await jobs.list())[0]?.nextTick?.getTime() ?? 0;
  return { keys, alerts, nextTickMs, [Symbol.asyncDispose]: () => module.close() };
}

// Not concurrent: Jest refuses dynamic imports once the first of several concurrent tests has ended.
it.each(SERVERS)(
  'ticks that 0.1b runs on $kind during a rollout and a rollback are neither repeated nor reported',
  async ({ kind, Server, backend }) => {
    await using server = await Server.start();
    await using old = await AppProcess.start('ticks', '0.1b', { kind, url: server.url }, 'mixed');
    await using first = await startCurrent(backend(server.url));
    await until(async () => (await first.nextTickMs()) > 0, 'the job is recorded');
    await first[Symbol.asyncDispose]();
    const { length } = await old.do('tickKeys');
    await until(
      async () => (await old.do('tickKeys')).length >= length + 14,
      'the old release has run alone',
      60_000,
      200,
    );

    await using second = await startCurrent(backend(server.url));
    const upgradedMs = Date.now();
    await until(async () => (await second.nextTickMs()) > upgradedMs, 'the rollback is audited', 60_000, 200);
    await old.do('close');
    await until(() => second.keys.length > 0, 'the current release runs the job');

    const keys = [...(await old.do('tickKeys')), ...first.keys, ...second.keys].map((key) =>
      key.replace(/\/\d+$/, ''),
    );
    expect(keys).toEqual([...new Set(keys)]);
    // a stalled machine may really miss a tick
    const falseAlarms = second.alerts.filter(({ id }) => keys.includes(`tick:${id.replace('@', ':')}`));
    expect(falseAlarms).toEqual([]);
  },
  180_000,
);
