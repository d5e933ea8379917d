import { describe, expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { LeaderOnly, Locked, OncePerTick, Sharded, type Shard } from 'nestjs-interlock';
import type { Instance } from '../../models/jobs/cluster.js';
import { NO_RESPONSES, type Conditions } from '../../models/jobs/network.js';
import { ClusterFixture, timeOf } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const daily = (): MethodDecorator => Cron('1 3 * * *', { timeZone: 'UTC' });
const sharded = (shards = 1): MethodDecorator => Sharded({ group: 'g', shards }) as MethodDecorator;
const GUARDS = [
  ['@LeaderOnly', () => LeaderOnly()],
  ['@Locked', () => Locked('job')],
  ['@Sharded', sharded],
] as const;

const forRecords =
  (conditions: Conditions): Conditions =>
  (message, service) =>
    service === 'records' ? conditions(message, service) : 0;
const UNREACHABLE: Conditions = () => 'lost';

/** Notes the time at which each run starts, or the shards of a job that has several. */
function start(...decorators: (() => MethodDecorator)[]): Promise<Instance> {
  const work = (shards?: readonly Shard[]): number =>
    shards?.[0] && shards[0].of > 1
      ? fixture.ran.push(...shards.map(({ index }) => `shard ${index}`))
      : fixture.ran.push(timeOf(new Date()));
  return fixture.start(() => [
    providerWith(
      decorators.map((decorator) => decorator()),
      work,
    ),
  ]);
}

/** Applies network conditions from just before the tick at 03:01:00. */
async function disturb(instances: readonly Instance[], conditions: Conditions, until: string): Promise<void> {
  await fixture.until('03:00:59.900');
  for (const { network } of instances) network.conditions = conditions;
  await fixture.until(until);
  for (const { network } of instances) network.conditions = undefined;
  await fixture.until('03:03:00');
}

describe.each(GUARDS)('a tick under %s', (_name, guard) => {
  const startTwo = async (): Promise<[Instance, Instance]> => [
    await start(daily, guard),
    await start(daily, guard),
  ];

  it.each([
    ['its record cannot be written', UNREACHABLE],
    ['the responses to its record are lost', NO_RESPONSES],
  ])('waits while %s, and then runs once', async (_what, conditions) => {
    await disturb(await startTwo(), forRecords(conditions), '03:01:06');
    expect([fixture.ran, fixture.reported]).toEqual([[expect.stringMatching(/^03:01:0[6-8]$/)], []]);
  });

  it('runs while every response to its record comes after the timeout', async () => {
    await disturb(
      await startTwo(),
      forRecords((message) => (message === 'response' ? 1_500 : 0)),
      '03:01:08',
    );
    expect([fixture.ran, fixture.reported]).toEqual([[expect.stringMatching(/^03:01:0[1-3]$/)], []]);
  });

  it.each([
    ['one instance', 1],
    ['both instances', 2],
  ])('is reported once if its record arrives, but %s cannot learn that in time', async (_who, count) => {
    let isRecording = false;
    const conditions: Conditions = (message, service) => {
      isRecording ||= service === 'records' && timeOf(new Date()) >= '03:01:00';
      return isRecording ? NO_RESPONSES(message, service) : 0;
    };
    await disturb((await startTwo()).slice(0, count), conditions, '03:01:45');
    expect([fixture.ran, fixture.reported]).toEqual([[], ['Job.run missed not-started']]);
    expect(fixture.logged).toContainEqual(expect.stringContaining('did not confirm its record'));
  });
});

it('a @Locked tick that loses its lock before its record arrives is reported, although the others skipped it', async () => {
  // The first instance acquires the lock at the tick, so the second one skips the tick.
  const [holder] = [await start(daily, () => Locked('job')), await start(daily, () => Locked('job'))];
  // All of the holder's messages are lost from the moment it tries to record the run, and its lock expires. It may not
  // start the run without a confirmed record, so no instance runs the tick.
  let isRecording = false;
  const conditions: Conditions = (_message, service) => {
    isRecording ||= service === 'records' && timeOf(new Date()) >= '03:01:00';
    return isRecording ? 'lost' : 0;
  };
  await disturb([holder], conditions, '03:01:45');
  expect([fixture.ran, fixture.reported]).toEqual([[], ['Job.run missed not-started']]);
});

describe.each([
  ['one of two instances', 2, 1],
  ['both instances', 2, 2],
  ['the only instance', 1, 1],
])('an outage of %s that outlasts its shards', (_who, count, cut) => {
  it.each([15, 17, 19, 21, 23])('is followed by one run of each shard, if it takes %i s', async (seconds) => {
    const instances: Instance[] = [];
    while (instances.length < count) instances.push(await start(daily, () => sharded(4)));
    await disturb(instances.slice(0, cut), UNREACHABLE, `03:01:${seconds}`);
    expect([fixture.ran.sort(), fixture.reported]).toEqual([
      [0, 1, 2, 3].map((index) => `shard ${index}`),
      [],
    ]);
  });
});

it.each<[string, number, ...(() => MethodDecorator)[]]>([
  ['has a lock of its own', 2, daily, () => OncePerTick()],
  ['belongs to an interval', 2, () => Interval(70_000), () => LeaderOnly()],
])('a tick that %s does not wait for its record', async (_why, count, ...decorators) => {
  const instances: Instance[] = [];
  while (instances.length < count) instances.push(await start(...decorators));
  await disturb(instances, forRecords(UNREACHABLE), '03:01:08');
  expect([fixture.ran[0], fixture.reported]).toEqual([expect.stringMatching(/^03:01:0[01]$/), []]);
});

it.each<[string, () => MethodDecorator]>([
  ['@LeaderOnly', () => LeaderOnly()],
  ['@Locked', () => Locked('job')],
])(
  'under %s, the only instance waits for its record too, or its successor would repeat the tick',
  async (_name, guard) => {
    await disturb([await start(daily, guard)], forRecords(UNREACHABLE), '03:01:08');
    expect([fixture.ran, fixture.reported]).toEqual([[expect.stringMatching(/^03:01:0[89]$/)], []]);
  },
);
