import { expect, it } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockModule, OncePerTick, OnJobFailed, type JobRecord } from 'nestjs-interlock';
import { etcd } from '../../lib/backends/etcd/index.js';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { until } from '../support/until.js';

it('calls @OnJobFailed once per failed tick on etcd, which stores no job records', async () => {
  const alerts: JobRecord[] = [];
  let runs = 0;
  class Reports {
    @Cron('* * * * * *')
    @OncePerTick()
    async send(): Promise<void> {
      if (++runs === 1) throw new Error('upload failed', { cause: new Error('disk full') });
    }

    @OnJobFailed()
    alert(record: JobRecord): void {
      alerts.push(record);
    }
  }
  await using server = await EtcdServer.start();
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend: etcd(server.url) }), ScheduleModule.forRoot()],
    providers: [Reports],
  }).compile();
  app.useLogger(false);
  try {
    await app.init();
    await until(() => runs >= 2, 'two ticks have run');
  } finally {
    await app.close();
  }
  expect(alerts).toMatchObject([
    { job: 'Reports.send', outcome: 'failed', error: 'upload failed: disk full' },
  ]);
});
