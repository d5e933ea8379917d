import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { OnJobFailed, Sharded, type JobRecord, type Shard } from 'nestjs-interlock';
import { sleep } from '../../lib/common/time/timeouts.js';
import type { LeaderApp } from '../support/apps/leader-app.js';
import { jobsOf } from '../jobs/support/job-apps.js';
import { JobFixture } from '../jobs/support/job-fixture.js';

const JOB = 'Billing.run';
const ALL = [0, 1, 2, 3, 4, 5, 6, 7];
const fixture = new JobFixture();
let ran: number[];
let work: (shards: readonly Shard[]) => unknown;

class Billing {
  @Cron('1-2 3 * * *', { name: 'job', timeZone: 'UTC' })
  @Sharded({ group: 'billing', shards: 8 })
  async run(shards: readonly Shard[]): Promise<void> {
    ran.push(...shards.map(({ index }) => index));
    await work(shards);
  }

  @OnJobFailed()
  alert(record: JobRecord): void {
    fixture.alerts.push(record);
  }
}

class Reminders {
  @Cron('1-2 3 * * *', { name: 'reminders', timeZone: 'UTC' })
  @Sharded({ group: 'billing', shards: 8 })
  run(shards: readonly Shard[]): void {
    for (const shard of shards) shard.assertOwned();
  }
}

const sorted = (indexes: readonly number[]): number[] => [...indexes].sort((a, b) => a - b);

describe.each(['logs', 'documents'])('the shards of a tick, with %s', (store) => {
  let one: LeaderApp;
  let two: LeaderApp;

  beforeEach(async () => {
    ran = [];
    work = () => undefined;
    if (store === 'documents') fixture.apps.useDocuments();
    one = await fixture.apps.start(Billing);
    two = await fixture.apps.start(Billing);
    await fixture.until('03:00:58');
  });

  it('all run once when their owner has crashed just before it', async () => {
    fixture.apps.cut(two);
    await fixture.until('03:01:00');
    await fixture.apps.tick('job', one);
    expect(ran).toHaveLength(4);
    await fixture.until('03:01:55');
    expect([sorted(ran), fixture.alerts]).toEqual([ALL, []]);
    expect(sorted((await jobsOf(one).runs(JOB)).flatMap(({ shards = [] }) => shards))).toEqual(ALL);
  });

  it('do not run again on their next owner, whose timer is late', async () => {
    await fixture.until('03:01:00');
    await fixture.apps.tick('job', two);
    await fixture.apps.stop(two);
    await fixture.until('03:01:08');
    await fixture.apps.tick('job', one);
    await fixture.until('03:01:55');
    expect([sorted(ran), fixture.alerts]).toEqual([ALL, []]);
  });

  it('do not run on their next owner if the job was paused at the tick', async () => {
    await jobsOf(one).pause(JOB);
    await fixture.until('03:00:59');
    const next = await fixture.apps.start(Billing);
    await fixture.until('03:01:00');
    await fixture.apps.tick('job', next);
    await fixture.apps.pass(100);
    await jobsOf(one).resume(JOB);
    await fixture.apps.stop(one, two);
    await fixture.until('03:01:55');
    expect([ran, fixture.alerts]).toEqual([[], []]);
  });

  it('are reported once if no instance could run them in time', async () => {
    await fixture.until('03:01:00');
    await fixture.apps.tick('job', one);
    await fixture.apps.stop(one, two);
    await fixture.until('03:01:45');
    await fixture.apps.start(Billing);
    await fixture.apps.start(Billing);
    await fixture.until('03:01:59');
    const shards = ALL.filter((index) => !ran.includes(index));
    expect(fixture.alerts).toMatchObject([
      {
        outcome: 'missed',
        shards,
        error: expect.stringContaining(`No instance ran the shards ${shards.join(', ')}.`),
      },
    ]);
  });

  it('are recorded as skipped while the previous run works on them', async () => {
    work = (shards) => shards.some(({ index }) => index === 0) && sleep(one.clock, 70_000);
    for (const time of ['03:01:00', '03:02:00']) {
      await fixture.until(time);
      await fixture.apps.tick('job', one, two);
    }
    await fixture.until('03:03:00');
    const skipped = (await jobsOf(one).runs(JOB)).filter(({ outcome }) => outcome === 'skipped');
    expect([ran.length, skipped.map(({ shards }) => shards?.length), fixture.alerts]).toEqual([12, [4], []]);
  });

  it.each([
    ['are reported if their work stops for a reassignment', true],
    ['raise no alert if their work ignores a reassignment', false],
  ])('%s', async (_title, isStopping) => {
    work = async (shards) => {
      await sleep(one.clock, 4_000);
      return isStopping && shards.filter(({ signal }) => !signal.aborted);
    };
    await fixture.until('03:01:00');
    await fixture.apps.tick('job', one, two);
    await fixture.apps.start(Billing);
    await fixture.until('03:01:55');
    const errors = fixture.alerts.map(({ error }) => error);
    const lost = expect.stringMatching(/^Its instance lost the shard \d before it ended/);
    expect([sorted(ran), errors]).toEqual([ALL, isStopping ? [lost, lost] : []]);
  });

  it.each(['running', 'paused'])('all run once for a trigger of the %s job', async (state) => {
    const jobs = jobsOf(one);
    await fixture.apps.leapTo('2026-06-01T03:00:59Z');
    if (state === 'paused') await jobs.pause(JOB);
    await jobs.trigger(JOB, { by: 'anna' });
    await fixture.until('03:01:10');
    const run = { cause: 'manual', by: 'anna', outcome: 'done', tick: new Date('2026-06-01T03:00:59Z') };
    expect([sorted(ran), await jobs.runs(JOB)]).toMatchObject([ALL, [run, run]]);
  });
});

describe('a run that loses shards', () => {
  let instance: LeaderApp;
  let given: readonly Shard[];

  beforeEach(async () => {
    ran = [];
    work = (shards) => {
      given = shards;
      return sleep(instance.clock, 4_000);
    };
    instance = await fixture.apps.start(Billing, Reminders);
    await fixture.until('03:01:00');
    await fixture.apps.tick('job', instance);
    await fixture.apps.tick('reminders', instance);
  });

  async function outcomesAfterReassignment(): Promise<unknown[]> {
    await fixture.apps.start(Billing, Reminders);
    await fixture.until('03:01:55');
    return (await jobsOf(instance).runs(JOB)).map(({ outcome }) => outcome);
  }

  it('succeeds if only another job has checked them', async () => {
    expect(await outcomesAfterReassignment()).toEqual(['done']);
    expect(fixture.alerts).toEqual([]);
  });

  it('fails if a callback without an async context has checked them', async () => {
    for (const shard of given) shard.assertOwned();
    expect(await outcomesAfterReassignment()).toEqual(['failed']);
  });
});
