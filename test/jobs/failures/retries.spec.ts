import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { currentLease, JobService, Locked, OncePerTick, OnJobFailed, type JobRecord } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { turns } from '../../support/apps/guarded-app.js';
import { JobApps, jobsOf, runHistory } from '../support/job-apps.js';

let apps: JobApps;
let ran: string[];
let reported: JobRecord[];
let gate: Gate;
let fails: boolean;

beforeEach(async () => {
  apps = new JobApps('2026-06-01T02:59:50Z');
  ran = [];
  reported = [];
  gate = new Gate();
  fails = true;
});
afterEach(() => apps[Symbol.asyncDispose]());

class Reports {
  constructor(private readonly jobs: JobService) {}

  @Cron('0 * * * *', { name: 'nightly' })
  @OncePerTick({ retry: { times: 2, backoff: '10s' } })
  async nightly(): Promise<void> {
    ran.push(`attempt ${this.jobs.current?.attempt} of ${this.jobs.current?.tick.toISOString()}`);
    if (fails) throw new Error('no paper');
  }

  @Cron('* * * * *', { name: 'alone' })
  @OncePerTick({ retry: { times: 1, backoff: '60s' } })
  @Locked('alone')
  async alone(): Promise<void> {
    ran.push(`alone ${this.jobs.current?.attempt}`);
    if (this.jobs.current?.attempt === 1 && fails) throw new Error('no ink');
    await gate.opened;
  }

  @Cron('0 * * * *', { name: 'hanging' })
  @OncePerTick({ retry: { times: 1, backoff: '5s' } })
  async hanging(): Promise<void> {
    const lease = currentLease();
    ran.push(`hanging ${this.jobs.current?.attempt}`);
    await gate.opened;
    ran.push(`back, and ${lease?.held ? 'still' : 'not'} held`);
  }

  @OnJobFailed()
  tell(record: JobRecord): void {
    // the other ticks are not fired here, so they are reported too
    if (record.outcome !== 'missed') reported.push(record);
  }
}
Reflect.defineMetadata('design:paramtypes', [JobService], Reports);

describe('a job with retries', () => {
  it('retries the same tick after each backoff, and is reported once after the last attempt', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('nightly', one, two);
    await apps.pass(9_000);
    expect(ran).toHaveLength(1);
    await apps.pass(2_000);
    expect([ran.length, reported]).toEqual([2, []]);
    await apps.pass(60_000);
    expect(ran).toEqual([1, 2, 3].map((attempt) => `attempt ${attempt} of 2026-06-01T03:00:00.000Z`));
    expect(await runHistory(two, 'Reports.nightly')).toEqual([
      '03:00:00 cron 1 failed',
      '03:00:00 retry 2 failed',
      '03:00:00 retry 3 failed',
    ]);
    expect(reported).toMatchObject([{ attempt: 3, outcome: 'failed', error: 'no paper' }]);
  });

  it('does not use up the next tick', async () => {
    const one = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('nightly', one);
    fails = false;
    await apps.leapTo('2026-06-01T04:00:00Z');
    await apps.fire('nightly', one);
    await apps.pass(5_000);
    expect(await runHistory(one, 'Reports.nightly')).toEqual([
      '03:00:00 cron 1 failed',
      expect.stringMatching(/^0[34]:00:00 (cron 1|retry 2) done$/),
      expect.stringMatching(/^0[34]:00:00 (cron 1|retry 2) done$/),
    ]);
    expect(new Set(ran).size).toBe(3);
  });

  it('is retried once, on time, by another instance after a crash during the backoff', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    const three = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('nightly', one, two, three);
    fails = false;
    apps.cut(one);
    await apps.pass(9_000);
    expect(ran).toHaveLength(1);
    await apps.pass(2_000);
    expect(ran).toHaveLength(2);
    await apps.pass(60_000);
    const runs = await jobsOf(two).runs('Reports.nightly');
    expect(runs.map(({ outcome, attempt }) => [outcome, attempt])).toEqual([
      ['done', 2],
      ['failed', 1],
    ]);
    expect(runs[0]?.replica).not.toMatch(/^replica-1/);
    expect([ran.length, reported]).toEqual([2, []]);
  });

  it('obeys its lock options while another run holds the lock', async () => {
    const one = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('alone', one);
    expect(ran).toEqual(['alone 1']);
    fails = false;
    await apps.passUntil('2026-06-01T03:01:00Z');
    await apps.fire('alone', one);
    await apps.pass(10_000);
    // the retry of one tick coincides with the first attempt of another
    expect(ran).toHaveLength(2);
    gate.open();
    await apps.pass(1_000);
    expect(ran).toHaveLength(3);
  });

  it('uses up an attempt when its instance dies, and ends as died after the last', async () => {
    const replicas = [await apps.start(Reports), await apps.start(Reports), await apps.start(Reports)];
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('hanging', ...replicas);
    for (const attempt of [1, 2]) {
      const runs = await jobsOf(replicas[2]!).runs('Reports.hanging');
      expect(runs[0]).toMatchObject({ attempt, outcome: 'running' });
      const dying = replicas.find((_, nth) => runs[0]?.replica.startsWith(`replica-${nth + 1}~`));
      apps.cut(dying!);
      await apps.pass(30_000);
      if (dying === replicas[2]) replicas[2] = replicas.find((one) => one !== dying)!;
    }
    const left = await apps.start(Reports);
    await apps.pass(30_000);
    expect(await runHistory(left, 'Reports.hanging')).toEqual([
      '03:00:00 cron 1 died',
      '03:00:00 retry 2 died',
    ]);
    expect(reported).toMatchObject([{ attempt: 2, outcome: 'died' }]);
    gate.open();
    await turns(10);
  });

  it('keeps the state of the newer attempt when a stalled replica reports late', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('hanging', one, two);
    apps.cut(one);
    await apps.pass(30_000);
    expect(ran).toEqual(['hanging 1', 'hanging 2']);
    apps.heal(one);
    gate.open();
    await apps.pass(10_000);
    expect(ran.slice(2).sort()).toEqual(['back, and not held', 'back, and still held']);
    expect(await runHistory(two, 'Reports.hanging')).toEqual([
      '03:00:00 cron 1 died',
      '03:00:00 retry 2 done',
    ]);
    const [, first] = await jobsOf(two).runs('Reports.hanging');
    expect(first?.error).toMatch(/stopped sending heartbeats.* It later reported "done"\./);
    expect(reported).toEqual([]);
  });
});
