import { expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { Sharded } from 'nestjs-interlock';
import { ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();

it('a short gap is reported although later runs fill the history before it is audited', async () => {
  const startAll = async () => {
    const decorators = () => [Cron('* * * * * *'), Sharded({ group: 'g', shards: 4 }) as MethodDecorator];
    const instances = [];
    for (const _ of [1, 2, 3, 4])
      instances.push(await fixture.start(() => [providerWith(decorators(), () => undefined)]));
    return instances;
  };
  await fixture.until('02:59:58.500');
  const old = await startAll();
  await fixture.until('03:00:00.500');
  await fixture.cluster.stop(...old);
  await fixture.until('03:00:02.500');
  await startAll();
  await fixture.until('03:00:25');
  expect(fixture.alerts).toMatchObject([
    { outcome: 'missed', missedTicks: 2, error: expect.stringContaining('03:00:01') },
  ]);
});
