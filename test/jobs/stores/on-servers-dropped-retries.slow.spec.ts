import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Provider } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { JobHandler, JobService, LockModule, OnJobFailed, type JobRecord } from 'nestjs-interlock';
import { until } from '../../support/until.js';
import { variants } from '../../support/variants.js';
import { providerWith } from '../support/provider-with.js';
import { WORLDS, type Running } from '../support/store-servers.js';

describe.each(variants(WORLDS, 1))('on $name', (world) => {
  const apps: TestingModule[] = [];
  let server: Running;
  beforeAll(async () => {
    server = await world.start();
  });
  afterAll(async () => {
    for (const app of apps) await app.close();
    await server.stop();
  });

  async function start(...providers: Provider[]): Promise<JobService> {
    const locks = LockModule.forRoot({ backend: server.connect(), prefix: 'interlock', callTimeout: '10s' });
    const app = await Test.createTestingModule({ imports: [locks], providers }).compile();
    app.useLogger(false);
    apps.push(await app.init());
    return app.get(JobService);
  }

  it('the workers report each failure once if a process without the handler removes its job', async () => {
    const alerts: JobRecord[] = [];
    const worker = [
      providerWith([JobHandler('charge')], () => Promise.reject(new Error('card declined'))),
      providerWith([OnJobFailed()], (record: JobRecord) => alerts.push(record), 'Alerts'),
    ];
    const names = ['a', 'b', 'c', 'd'];
    const data = 'é'.repeat(5_000);
    const api = await start();
    for (const name of names)
      await api.schedule(name, {
        handler: 'charge',
        at: Date.now(),
        data,
        retry: { times: 1, backoff: '1h' },
      });
    await start(...worker);
    await start(...worker);
    await until(
      async () => (await api.schedules()).jobs.every(({ pending }) => pending),
      'all have failed',
      undefined,
      100,
    );
    await Promise.all(names.map((name) => api.remove(name)));
    await until(() => alerts.length >= names.length, 'all are reported');
    for (const app of apps.splice(0)) await app.close();
    alerts.sort((a, b) => a.job.localeCompare(b.job));
    expect(alerts).toMatchObject(names.map((job) => ({ job, data, error: 'card declined' })));
  });
});
