import { expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly, OncePerTick, Sharded } from 'nestjs-interlock';
import type { Network } from '../../models/jobs/network.js';
import { ClusterFixture, timeOf } from '../support/cluster-fixture.js';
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

async function startEverySecond(decorator: MethodDecorator): Promise<Network> {
  const decorators = [Cron('* * * * * *'), decorator];
  const { network } = await fixture.start(() => [providerWith(decorators, () => undefined)]);
  return network;
}

/** Leaves the ticks of 03:00:01 and 03:00:02 without a call. That of 03:00:03 starts late. */
async function blockEventLoop(): Promise<void> {
  await fixture.until('03:00:00.500');
  fixture.cluster.block(3_400);
}

/** The reports, each with its latest tick and its number of ticks. */
function reports(): string[] {
  return fixture.alerts.map(({ outcome, tick, missedTicks }) => `${outcome} ${timeOf(tick)} ${missedTicks}`);
}

it('a gap is reported although the delayed records of many later runs follow it', async () => {
  const network = await startEverySecond(OncePerTick());
  await fixture.until('02:59:58.500');
  network.conditions = (_message, service) => (service === 'records' ? 'lost' : 0);
  await blockEventLoop();
  await fixture.until('03:00:40');
  network.conditions = undefined;
  await fixture.until('03:01:30');
  expect(reports()).toEqual(['missed 03:00:02 2']);
});

it('a gap is reported although a tick in its middle is reported first, for its unconfirmed start', async () => {
  const network = await startEverySecond(LeaderOnly());
  await blockEventLoop();
  network.conditions = (message, service) => (message === 'request' && service === 'records' ? 25_000 : 0);
  await fixture.until('03:00:03.950');
  network.conditions = () => 'lost';
  await fixture.until('03:00:18');
  network.conditions = undefined;
  await fixture.until('03:01:30');
  expect(reports()).toEqual(['missed 03:00:03 1', 'missed 03:00:18 17']);
});
