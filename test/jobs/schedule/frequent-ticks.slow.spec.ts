import { expect, it } from '@jest/globals';
import { Cron, SchedulerRegistry } from '@nestjs/schedule';
import { LeaderOnly, Locked, OncePerTick, Sharded } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import type { Network } from '../../models/jobs/network.js';
import { at, ClusterFixture, timeOf } from '../support/cluster-fixture.js';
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

/** The instance with the lowest delay gets the ticks. */
function loseRecords(network: Network, delayMs = 0): void {
  network.conditions = (_message, service) => (service === 'records' ? 'lost' : delayMs);
}

it.each([40_000, 180_000])(
  'a gap is reported although the delayed records of the next %d ms follow it',
  async (outageMs) => {
    const network = await startEverySecond(OncePerTick());
    await fixture.until('02:59:58.500');
    loseRecords(network);
    await blockEventLoop();
    await fixture.pass(outageMs);
    network.conditions = undefined;
    await fixture.pass(30_000);
    expect(reports()).toEqual(['missed 03:00:02 2']);
  },
);

function warnings(): string[] {
  return fixture.logged.filter((line) => line.includes('They may have run'));
}

it('ticks whose records a full buffer has discarded are logged, not reported as missed', async () => {
  const network = await startEverySecond(Locked('report', { mode: 'shared' }));
  await fixture.until('03:00:00.500');
  loseRecords(network);
  await fixture.pass(260_000);
  network.conditions = undefined;
  await fixture.pass(40_000);
  expect(reports()).toEqual([]);
  expect(warnings()).toEqual([expect.stringContaining('T03:00:01Z to ')]);
});

it.each([
  { locks: 'are retained', keep: '10m' },
  { locks: 'have expired', keep: '1m' },
] as const)(
  'ticks whose instance never delivers their records are logged, not reported as missed, if their locks $locks',
  async ({ keep }) => {
    const recovering = await startEverySecond(OncePerTick({ keep }));
    const silent = await startEverySecond(OncePerTick({ keep }));
    await fixture.until('03:00:00.500');
    loseRecords(recovering);
    loseRecords(silent, 200);
    await fixture.until('03:00:01.500');
    recovering.conditions = () => 'lost';
    loseRecords(silent);
    await fixture.until('03:00:21.500');
    loseRecords(recovering);
    await fixture.until('03:02:00');
    recovering.conditions = undefined;
    await fixture.pass(40_000);
    expect(reports()).toEqual([]);
    expect(warnings()[0]).toContain('T03:00:02Z to ');
  },
);

it('the skips of a locked job that an outage of the records has lost are not reported as missed', async () => {
  const { network } = await fixture.start((instance) => [
    providerWith([Cron('* * * * * *'), Locked('report')], () => sleep(instance, 400_000)),
  ]);
  await fixture.until('03:00:00.500');
  loseRecords(network);
  await fixture.pass(130_000);
  network.conditions = undefined;
  await fixture.pass(40_000);
  expect(reports().filter((report) => report.startsWith('missed'))).toEqual([]);
  expect(warnings()).toHaveLength(1);
});

it('a later instance does not report the ticks of a stopped timer that many late records follow', async () => {
  const decorators = () => [Cron('* * * * * *', { name: 'report' }), OncePerTick()];
  const start = () => fixture.start(() => [providerWith(decorators(), () => undefined)]);
  const { app, network } = await start();
  await fixture.until('02:59:58.500');
  loseRecords(network);
  await fixture.until('03:00:00.500');
  const timer = app.get(SchedulerRegistry).getCronJob('report');
  void timer.stop();
  await fixture.pass(2_000);
  timer.start();
  await fixture.pass(28_000);
  network.conditions = undefined;
  await fixture.pass(1_000);
  await start();
  await fixture.pass(60_000);
  expect(reports()).toEqual([]);
});

it('a gap that many late records follow is reported without the unrecorded runs before it', async () => {
  const recovering = await startEverySecond(OncePerTick());
  const silent = await startEverySecond(OncePerTick());
  await fixture.until('03:00:00.500');
  loseRecords(recovering);
  loseRecords(silent, 200);
  await fixture.until('03:00:01.500');
  loseRecords(recovering, 200);
  loseRecords(silent);
  await fixture.until('03:01:01.500');
  fixture.cluster.block(13_400);
  loseRecords(recovering);
  loseRecords(silent, 200);
  await fixture.pass(60_000);
  recovering.conditions = undefined;
  await fixture.pass(30_000);
  expect(reports()).toEqual(['missed 03:01:13 10']);
  expect(warnings()).toEqual([expect.stringMatching(/T03:00:02Z to .*T03:01:03Z/)]);
});

it('the ticks that waitForCompletion has left out are not reported while the record of their run is delayed', async () => {
  const start = () =>
    fixture.start((instance) => [
      providerWith([Cron('* * * * * *', { waitForCompletion: true }), OncePerTick()], () =>
        timeOf(instance.jobs.current!.tick) === '03:00:02' ? sleep(instance, 14_500) : undefined,
      ),
    ]);
  const [{ network: early }, { network: late }] = [await start(), await start()];
  await fixture.until('03:00:00.500');
  loseRecords(early);
  loseRecords(late, 200);
  await fixture.until('03:00:01.500');
  loseRecords(early, 200);
  loseRecords(late);
  await fixture.until('03:00:16.700');
  loseRecords(early);
  loseRecords(late, 200);
  await fixture.until('03:01:20');
  for (const network of [early, late]) {
    network.conditions = undefined;
    await fixture.pass(40_000);
  }
  expect(reports()).toEqual([]);
});

it.each([
  { when: 'before the audit', delayMs: 25_000, expected: ['missed 03:00:03 1', 'missed 03:00:18 17'] },
  { when: 'just before the audit', delayMs: 31_000, expected: ['missed 03:00:18 17', 'missed 03:00:03 1'] },
  { when: 'after the audit', delayMs: 34_000, expected: ['missed 03:00:18 18'] },
])(
  'each tick of a gap is reported once if an unconfirmed start arrives $when',
  async ({ delayMs, expected }) => {
    const leader = await startEverySecond(LeaderOnly());
    await fixture.pass(1_500);
    const follower = await startEverySecond(LeaderOnly());
    await blockEventLoop();
    leader.conditions = (message, service) => (message === 'request' && service === 'records' ? delayMs : 0);
    await fixture.until('03:00:03.950');
    leader.conditions = follower.conditions = () => 'lost';
    await fixture.until('03:00:18');
    leader.conditions = follower.conditions = undefined;
    await fixture.until('03:01:30');
    expect(reports()).toEqual(expected);
  },
);

it('the ticks that waitForCompletion has left out are neither caught up nor reported by a delayed audit', async () => {
  const causes = new Set<string | undefined>();
  const start = () =>
    fixture.start((instance) => [
      providerWith(
        [Cron('* * * * * *', { waitForCompletion: true }), OncePerTick({ misfire: 'all' })],
        () => {
          causes.add(instance.jobs.current?.cause);
          return sleep(instance, 1_500);
        },
      ),
    ]);
  await start();
  await fixture.pass(4_000);
  const { network } = await start();
  await fixture.until('03:00:20.200');
  // The claim that this instance keeps repeating delays the audit.
  network.conditions = (_message, service) => (service === 'locks' ? 'lost' : 0);
  await fixture.pass(120_000);
  network.conditions = undefined;
  await fixture.pass(60_000);
  expect([[...causes], reports()]).toEqual([['cron'], []]);
});

it.each([
  { name: '@LeaderOnly', decorator: () => LeaderOnly(), instances: 1 },
  { name: '@Locked', decorator: () => Locked('report'), instances: 1 },
  { name: '@OncePerTick', decorator: () => OncePerTick(), instances: 2 },
  { name: '@Sharded', decorator: () => Sharded({ group: 'g', shards: 6 }), instances: 2 },
])(
  'a run with waitForCompletion and $name excuses no tick of an outage that delays its record',
  async ({ decorator, instances }) => {
    const ran = new Set<number>();
    const networks: Network[] = [];
    while (networks.length < instances) {
      const decorators = [Cron('* * * * * *', { waitForCompletion: true }), decorator() as MethodDecorator];
      const { network } = await fixture.start((instance) => [
        providerWith(decorators, () => {
          ran.add(Number(instance.jobs.current?.tick));
          return sleep(instance, 400);
        }),
      ]);
      networks.push(network);
    }
    await fixture.until('03:00:20.200');
    for (const network of networks) network.conditions = () => 'lost';
    await fixture.pass(40_000);
    for (const network of networks) network.conditions = undefined;
    await fixture.until('03:02:00.600');
    const isReported = (tickMs: number) =>
      fixture.alerts.some(
        ({ tick, missedTicks = 0 }) => tickMs <= Number(tick) && tickMs > Number(tick) - missedTicks * 1_000,
      );
    // The tick of 03:00:21 may be recorded as skipped, because the outage has kept the lock of the previous run.
    const ticks = Array.from({ length: 39 }, (_, nth) => at('03:00:22') + nth * 1_000);
    expect(ticks.filter((tickMs) => !ran.has(tickMs) && !isReported(tickMs))).toEqual([]);
  },
);

it('a run that blocks the event loop behind a response excuses the ticks that were due during it', async () => {
  const decorators = [Cron('*/10 * * * * *', { waitForCompletion: true }), LeaderOnly()];
  const { network } = await fixture.start((instance) => [
    providerWith(decorators, async () => {
      for (const _ of [1, 2, 3]) {
        fixture.cluster.block(4_000);
        await sleep(instance, 1);
      }
    }),
  ]);
  network.conditions = () => 1;
  await fixture.until('03:03:15');
  network.conditions = undefined;
  expect(reports()).toEqual([]);
});

it('the gaps between late records are not reported if their locks show that another instance has run them', async () => {
  const networks = [await startEverySecond(OncePerTick()), await startEverySecond(OncePerTick())];
  await fixture.until('03:00:20.500');
  // The instances get the ticks in turn, so the records of the first one leave a gap at every second tick.
  for (const [index, network] of networks.entries())
    network.conditions = (_message, service) =>
      service === 'records' ? 'lost' : 5 * ((new Date().getUTCSeconds() + index + 1) % 2);
  await fixture.pass(90_000);
  for (const network of networks) {
    network.conditions = undefined;
    await fixture.pass(40_000);
  }
  expect(reports()).toEqual([]);
});
