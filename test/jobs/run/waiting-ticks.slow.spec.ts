import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly, Locked, OncePerTick, type JobRecord } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { ClusterFixture, timeOf } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const CRON = '*/5 * * * * *';
const JOB = 'Job.run';
const fixture = new ClusterFixture({ failoverTime: '40s' });

function work(instance: Instance, runMs: number): Promise<void> {
  fixture.note(instance.jobs.current);
  return sleep(instance, runMs);
}

function start(guards: () => MethodDecorator[], runMs: number): Promise<Instance> {
  return fixture.start((one) => [providerWith([Cron(CRON), ...guards()], () => work(one, runMs))]);
}

/** Delays six ticks. */
async function outage(...instances: readonly Instance[]): Promise<void> {
  await fixture.until('03:00:04.500');
  for (const instance of instances) instance.cut('before');
  await fixture.until('03:00:31');
  for (const instance of instances) instance.heal();
  await fixture.until('03:00:36');
}

async function behindLateRun(guards: () => MethodDecorator[]): Promise<Instance> {
  const [one, two] = [await start(guards, 4_000), await start(guards, 4_000)];
  await outage(one, two);
  return one;
}

async function behindLongRun(guards: () => MethodDecorator[]): Promise<Instance> {
  const one = await start(guards, 22_000);
  await fixture.until('03:00:11');
  return one;
}

async function waitingRuns({ jobs }: Instance): Promise<JobRecord[]> {
  return (await jobs.runs(JOB)).filter(
    ({ outcome, tick }) => outcome === 'running' && !fixture.runsOf(JOB).includes(timeOf(tick)),
  );
}

describe.each([
  ['a late run under @OncePerTick', () => behindLateRun(() => [OncePerTick()])],
  ['a late run under @LeaderOnly', () => behindLateRun(() => [LeaderOnly()])],
  ["overlap: 'queue'", () => behindLongRun(() => [OncePerTick({ overlap: 'queue' })])],
  ['an inner @Locked', () => behindLongRun(() => [OncePerTick(), Locked('job')])],
])('a tick that waits for %s', (_what, queueUp) => {
  /** Returns the fate of the latest waiting tick. */
  async function after(action: (instance: Instance, id: string) => Promise<unknown>): Promise<unknown[]> {
    const one = await queueUp();
    const { id, tick } = (await waitingRuns(one))[0]!;
    await action(one, id);
    await fixture.pass(75_000);
    const { outcome, reason } = (await one.jobs.run(id)) ?? {};
    const isReported = fixture.alerts.some((alert) => alert.id === id && alert.reason !== 'blocked');
    return [outcome, reason, { hasRun: fixture.runsOf(JOB).includes(timeOf(tick)), isReported }];
  }
  const QUIET = { hasRun: false, isReported: false };

  it('is skipped after a pause', async () => {
    expect(await after(({ jobs }) => jobs.pause(JOB))).toEqual(['skipped', 'paused', QUIET]);
  });

  it('is skipped after its cancellation', async () => {
    expect(await after(({ jobs }, id) => jobs.cancel(id))).toEqual(['skipped', 'cancelled', QUIET]);
  });

  it('runs if the job is resumed before its turn', async () => {
    const fate = await after(({ jobs }) => jobs.pause(JOB).then(() => jobs.resume(JOB)));
    expect(fate).toEqual(['done', undefined, { ...QUIET, hasRun: true }]);
  });
});

it("overlap: 'skip' skips the ticks of an outage that meet a run", async () => {
  const one = await behindLateRun(() => [OncePerTick({ overlap: 'skip' })]);
  expect(await waitingRuns(one)).toEqual([]);
  expect(await one.jobs.run(`${JOB}@2026-06-01T03:00:20Z`)).toMatchObject({ reason: 'overlap' });
});

it('the waiting ticks of a removed job do not start', async () => {
  const one = await fixture.start();
  await one.jobs.register(JOB, { cron: CRON }, () => work(one, 4_000));
  await outage(one);
  expect(await waitingRuns(one)).not.toEqual([]);
  await one.jobs.remove(JOB);
  fixture.ran = [];
  await fixture.pass(60_000);
  expect([fixture.ran, fixture.reported]).toEqual([[], []]);
});

it('a pause lets a method that has started call itself and its super method', async () => {
  class Base {
    @Locked('base')
    async run(): Promise<void> {
      fixture.ran.push('super');
    }
  }
  class Job extends Base {
    @Cron(CRON)
    @LeaderOnly()
    override async run(): Promise<void> {
      if (fixture.ran.push('own') > 1) return;
      await one.jobs.pause(JOB);
      await super.run();
      await this.run();
    }
  }
  const one: Instance = await fixture.start(() => [Job]);
  await fixture.pass(20_000);
  expect(fixture.ran).toEqual(['own', 'super', 'own']);
});

describe('the ticks that a shutdown drops', () => {
  it.each([
    ['@OncePerTick', () => [OncePerTick()]],
    ['@LeaderOnly', () => [LeaderOnly()]],
  ])('get one report and a record each under %s', async (_name, guards) => {
    const one = await start(guards, 4_000);
    const two = await start(guards, 4_000);
    two.network.conditions = () => 300;
    await outage(one, two);
    two.network.conditions = undefined;
    await fixture.cluster.stop(one);
    const isUncalled = ({ tick, reason }: JobRecord): boolean =>
      reason === 'interrupted' && !fixture.runsOf(JOB).includes(timeOf(tick));
    const records = (await two.jobs.runs(JOB)).filter(isUncalled);
    expect(fixture.alerts.filter(isUncalled)).toMatchObject([
      { id: records[0]?.id, error: expect.stringContaining(`In all, ${records.length} ticks were dropped`) },
    ]);
  });

  it('do not hold up the shutdown if their starts could not be recorded', async () => {
    const one = await start(() => [OncePerTick({ onCrash: 'retry' })], 9_000);
    one.network.conditions = (_message, service) => (service === 'records' ? 'lost' : 0);
    await outage(one);
    await fixture.cluster.stop(one);
    expect(timeOf(new Date()) < '03:00:50').toBe(true);
  });

  it("run on the next instance with onCrash: 'retry'", async () => {
    const guards = (): MethodDecorator[] => [OncePerTick({ onCrash: 'retry' })];
    const one = await start(guards, 4_000);
    await outage(one);
    const ticks = (await waitingRuns(one)).map(({ tick }) => timeOf(tick));
    await start(guards, 4_000);
    await fixture.cluster.stop(one);
    await fixture.pass(30_000);
    const ran = fixture.runsOf(JOB);
    expect([ticks.length > 3, ran, fixture.reported]).toEqual([true, expect.arrayContaining(ticks), []]);
  });
});
