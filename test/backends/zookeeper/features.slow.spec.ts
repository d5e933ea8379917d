import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { JobService, LockModule, LockService } from 'nestjs-interlock';
import { BarrierService, CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { createPath } from '../../../lib/backends/zookeeper/client/create-path.js';
import { CREATOR_ACL } from '../../../lib/backends/zookeeper/client/requests.js';
import { DOUBLE_CLICK_MS } from '../../../lib/jobs/records/state/job-state.js';
import { Permissions, setAcl, ZookeeperAdmin } from '../../support/backends/zookeeper-admin.js';
import { ZookeeperFixture } from '../../support/backends/zookeeper-fixture.js';
import { ticketsOn } from '../../support/network/zookeeper-protocol.js';
import { ZookeeperEnsemble } from '../../support/servers/zookeeper-server.js';
import { collectionOf, readOne } from '../../support/suites/document-link-contract.js';
import { until } from '../../support/until.js';
import { variants } from '../../support/variants.js';

const LEAP_DAY = '0 3 29 2 *';
const LIMIT_MS = 40_000;

let ensemble: ZookeeperEnsemble;
beforeAll(async () => {
  ensemble = await ZookeeperEnsemble.start();
  await using admin = await ZookeeperAdmin.connect((await ensemble.leader()).port, 'app:secret');
  await createPath(admin.session, '/app/interlock', CREATOR_ACL);
  for (const path of ['/app', '/app/interlock'])
    await admin.call(setAcl(path, CREATOR_ACL, Permissions.allButAdmin));
});
afterAll(() => ensemble.stop());

async function startApp(prefix: string) {
  const backend = zookeeper(`zookeeper://app:secret@${ensemble.url}/app`, { create: false });
  const app = await Test.createTestingModule({
    imports: [
      LockModule.forRoot({ backend, prefix, callTimeout: '10s' }),
      ScheduleModule.forRoot(),
      LatchModule.forRoot(),
    ],
  }).compile();
  app.useLogger(false);
  await app.init();
  const jobs = app.get(JobService);
  await jobs.register('report', { cron: LEAP_DAY, retry: { times: 1, backoff: 10 } }, async ({ attempt }) => {
    if (attempt === 1) throw new Error('out of paper');
  });
  return {
    jobs,
    latches: app.get(LatchService),
    barriers: app.get(BarrierService),
    counters: app.get(CounterService),
    [Symbol.asyncDispose]: () => app.close(),
  };
}

it('gives an application that only locks no document session or node', async () => {
  await using fixture = new ZookeeperFixture(await ensemble.leader());
  const proxy = await fixture.proxy();
  const backend = zookeeper(`127.0.0.1:${proxy.port}/plain`);
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend, prefix: 'plain', callTimeout: '10s' })],
  }).compile();
  await app.init();
  await (await app.get(LockService).acquire('a')).release();
  await app.close();
  // One session measured the tick.
  expect(ticketsOn(proxy)).toHaveLength(2);
  expect((await fixture.server.paths('/plain')).join()).not.toContain('documents');
});

it('reads an acknowledged write from a follower that was paused', async () => {
  await using fixture = new ZookeeperFixture(await ensemble.leader());
  const follower = (await ensemble.followers())[0]!;
  const writer = collectionOf((await fixture.client()).backend, 'lag');
  const reader = collectionOf((await fixture.start(zookeeper(follower.url))).backend, 'lag');
  await readOne(reader, 'a');
  let version: string | undefined;
  for (let round = 0; round < 3; round++) {
    await follower.freeze();
    for (let writes = 0; writes < 5; writes++) version = await writer.compareAndSet('a', version, 'text');
    const [found] = await Promise.all([readOne(reader, 'a'), follower.thaw()]);
    expect(found?.version).toBe(version);
  }
});

it.each(variants([1, 2, 3, 4, 5]))(
  'keeps job records, latches, barriers and counters through a leader failover (run %d)',
  async (run) => {
    await using a = await startApp(`run${run}`);
    await using b = await startApp(`run${run}`);
    const runJob = async (count: number): Promise<void> => {
      await a.jobs.trigger('report');
      const done = async () => (await b.jobs.runs('report')).filter(({ outcome }) => outcome === 'done');
      await until(async () => (await done()).length === count, 'the retry', LIMIT_MS, 50);
    };
    await runJob(1);
    await a.latches.open('import', { count: 2 });
    await a.latches.countDown('import');
    const barrier = { parties: 2, timeout: LIMIT_MS };
    const waits = Promise.allSettled([
      b.latches.wait('import', { timeout: LIMIT_MS }),
      b.barriers.wait('start', barrier),
    ]);

    const leader = await ensemble.leader();
    const totals: number[] = [];
    let failures = 0;
    let isKilled = false;
    const adding = [a, b].map(({ counters }) =>
      until(
        async () => {
          const wasKilled = isKilled;
          try {
            totals.push(Number(await counters.add('total', 1)));
            return wasKilled;
          } catch {
            failures++;
            return false;
          }
        },
        'an update under the new leader',
        LIMIT_MS,
      ),
    );
    await until(() => totals.length >= 10, 'updates under the old leader');
    await leader.kill();
    isKilled = true;
    await Promise.all(adding);

    const total = Number(await b.counters.get('total'));
    expect(new Set(totals).size).toBe(totals.length);
    expect(total).toBeGreaterThanOrEqual(totals.length);
    expect(total).toBeLessThanOrEqual(totals.length + failures);
    expect(await a.latches.countDown('import')).toBe(0);
    await a.barriers.wait('start', barrier);
    expect(await waits).toMatchObject([{ status: 'fulfilled' }, { status: 'fulfilled' }]);
    // A failover can take less than the time within which two triggers are merged.
    await sleep(DOUBLE_CLICK_MS);
    await runJob(2);
    expect((await b.jobs.runs('report')).map(({ outcome }) => outcome)).toEqual([
      'done',
      'failed',
      'done',
      'failed',
    ]);
    await leader.restart();
    await ensemble.untilUp();
  },
  3 * LIMIT_MS,
);
