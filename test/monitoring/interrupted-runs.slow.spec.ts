/** A failure during shutdown is counted by an instance that can still be scraped. */
import { expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { JobHandler, OncePerTick, type OncePerTickOptions } from 'nestjs-interlock';
import { instrumentLocks } from 'nestjs-interlock/opentelemetry';
import { ClusterFixture, hang } from '../jobs/support/cluster-fixture.js';
import { providerWith } from '../jobs/support/provider-with.js';
import { Reader } from '../support/apps/telemetry-ledger.js';

const fixture = new ClusterFixture({ shutdownTimeout: '2s' });

async function start(work: () => unknown = hang, options: OncePerTickOptions = {}) {
  const instance = await fixture.start(() => [
    providerWith([Cron('0 0 3 * * *'), OncePerTick(options)], work),
    providerWith([JobHandler('sync')], work, 'Syncs'),
  ]);
  const reader = new Reader();
  instrumentLocks(instance.locks, { meterProvider: new MeterProvider({ readers: [reader] }), nodes: false });
  /** Such as `Job.run failed 1`. */
  const failures = async (): Promise<string[]> =>
    (await reader.collect()).resourceMetrics.scopeMetrics
      .flatMap(({ metrics }) => metrics)
      .filter(({ descriptor }) => descriptor.name === 'interlock.job.failures')
      .flatMap(({ dataPoints }) =>
        dataPoints.map(({ attributes, value }) =>
          [attributes['interlock.job'], attributes['interlock.outcome'], Number(value)].join(' '),
        ),
      )
      .filter((line) => !line.endsWith(' 0'));
  return Object.assign(instance, { failures });
}

it('counts an interrupted run once, on the newest instance, and reports it once', async () => {
  const old = await start();
  await fixture.until('03:00:01');
  const [older, newest] = [await start(), await fixture.pass(1_000).then(() => start())];
  await fixture.cluster.stop(old);
  expect(fixture.reported).toEqual(['Job.run failed interrupted']);
  await fixture.pass(90_000);
  expect([await old.failures(), await older.failures(), await newest.failures()]).toEqual([
    [],
    [],
    ['Job.run failed 1'],
  ]);
  expect(fixture.reported).toEqual(['Job.run failed interrupted']);
});

it('counts stored runs by their handler, on an instance that starts later', async () => {
  const old = await start();
  for (const name of ['a', 'b']) await old.jobs.schedule(name, { handler: 'sync', at: Date.now() });
  await fixture.pass(1_000);
  await fixture.cluster.stop(old);
  await fixture.pass(1_000);
  const next = await start(() => undefined);
  await fixture.pass(20_000);
  expect(await next.failures()).toEqual(['sync failed 2']);
});

it('counts a run that throws while its instance drains', async () => {
  const old = await start(async () => {
    await new Promise((resolve) => {
      setTimeout(resolve, 2_000);
    });
    throw new Error('the pool is closed');
  });
  await fixture.until('03:00:01');
  const next = await start();
  await fixture.cluster.stop(old);
  await fixture.pass(20_000);
  expect([await old.failures(), await next.failures()]).toEqual([[], ['Job.run failed 1']]);
});

it('counts nothing if the interrupted run is repeated', async () => {
  const old = await start(hang, { onCrash: 'retry' });
  await fixture.until('03:00:01');
  const next = await start(() => undefined, { onCrash: 'retry' });
  await fixture.cluster.stop(old);
  await fixture.pass(30_000);
  const [last] = await next.jobs.runs('Job.run');
  expect([last?.outcome, await next.failures()]).toEqual(['done', []]);
});

it('counts it on the exiting instance if the server is unreachable', async () => {
  const old = await start();
  await fixture.until('03:00:01');
  old.cut('before');
  await fixture.cluster.finish(old.app.close());
  expect(await old.failures()).toEqual(['Job.run failed 1']);
});
