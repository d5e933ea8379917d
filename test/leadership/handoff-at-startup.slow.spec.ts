import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it } from '@jest/globals';
import { Global, Module } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly } from 'nestjs-interlock';
import { ClusterFixture } from '../jobs/support/cluster-fixture.js';
import { providerWith } from '../jobs/support/provider-with.js';

/** Bootstraps after the locks and before the scheduler. */
@Global()
@Module({})
class SlowModule {
  onApplicationBootstrap = () => nextTurn();
}

const fixture = new ClusterFixture({ importedBetween: [SlowModule] });

it('a successor that is elected before its timers start catches up the latest tick', async () => {
  const start = () =>
    fixture.start((one) => [
      providerWith([Cron('* * * * * *'), LeaderOnly()], () => fixture.note(one.jobs.current)),
    ]);
  const old = await start();
  await fixture.until('03:00:00.500');
  await fixture.cluster.stop(old);
  await fixture.until('03:00:03.500');
  await start();
  await fixture.until('03:00:40');
  expect([fixture.runsOf('Job.run').includes('03:00:03'), fixture.reported]).toEqual([true, []]);
});
