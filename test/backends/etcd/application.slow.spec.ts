import { expect, it } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { currentLease, LockModule, OncePerTick } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { until } from '../../support/until.js';

it('three replicas on etcd run each tick of a job once', async () => {
  await using server = await EtcdServer.start();
  const ticks: (string | undefined)[] = [];
  class Jobs {
    @Cron('* * * * * *')
    @OncePerTick()
    report(): void {
      ticks.push(currentLease()?.key);
    }
  }
  const start = async () => {
    const imports = [
      LockModule.forRoot({ backend: etcd(server.url), prefix: 'interlock' }),
      ScheduleModule.forRoot(),
    ];
    const module = await Test.createTestingModule({ imports, providers: [Jobs] }).compile();
    return module.createNestApplication({ logger: false }).init();
  };
  const apps = await Promise.all([start(), start(), start()]);
  await until(() => ticks.length >= 4, 'four ticks').finally(() =>
    Promise.all(apps.map((app) => app.close())),
  );
  expect(ticks).toEqual([...new Set(ticks)]);
});
