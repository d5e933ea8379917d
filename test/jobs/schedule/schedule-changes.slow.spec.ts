import { describe, expect, it } from '@jest/globals';
import { Cron, SchedulerRegistry } from '@nestjs/schedule';
import { CronTime, type CronJob } from 'cron';
import { LeaderOnly, OncePerTick } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { jobsOf, runHistory } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { until } from '../../support/until.js';

const fixture = new JobFixture();
const timerOf = ({ app }: LeaderApp): CronJob => app.get(SchedulerRegistry).getCronJob('daily');

describe('a deployment that changes a schedule', () => {
  it.each([
    ['pattern', '0 5 * * *', { timeZone: 'UTC' }],
    ['time zone', '0 3 * * *', { timeZone: 'Etc/GMT+2' }],
    ['UTC offset', '0 3 * * *', { utcOffset: -120 }],
  ])('neither runs nor reports the old tick after a change of the %s', async (_, pattern, timer) => {
    const { apps } = fixture;
    const old = await apps.start(fixture.job('daily', '0 3 * * *'));
    await apps.pass(4_000);
    await apps.stop(old);
    const fresh = await apps.start(fixture.job('daily', pattern, { timer, misfire: 'last' }));
    await fixture.until('03:01:00');
    expect([fixture.ran, fixture.alerts]).toEqual([[], []]);
    expect(await jobsOf(fresh).list()).toMatchObject([{ nextTick: new Date('2026-06-01T05:00:00Z') }]);
  });

  it('follows the newest replica during a rollout, and the remaining one after a rollback', async () => {
    const { apps } = fixture;
    await apps.stop(await apps.start(fixture.job('daily', '0 3 * * *')));
    const old = await apps.start(fixture.job('daily', '0 3 * * *'));
    const fresh = await apps.start(fixture.job('daily', '1 3 * * *'));
    await fixture.until('03:00:00');
    await apps.fire('daily', old);
    await fixture.until('03:01:00');
    await apps.fire('daily', fresh);
    expect(await jobsOf(old).list()).toMatchObject([{ pattern: '1 3 * * *' }]);
    await apps.stop(fresh);
    await apps.pass(30_000);
    expect(await jobsOf(old).list()).toMatchObject([{ pattern: '0 3 * * *' }]);
    expect([fixture.ran, fixture.alerts]).toEqual([['daily 03:01:00'], []]);
  });

  it('catches up a tick of the old schedule that was due during the downtime', async () => {
    const { apps } = fixture;
    await apps.stop(await apps.start(fixture.job('daily', '0 3 * * *')));
    await fixture.until('03:00:05');
    await apps.start(fixture.job('daily', '0 5 * * *', { misfire: 'last' }));
    await apps.pass(60_000);
    expect(fixture.ran).toEqual(['daily 03:00:00']);
  });

  it('lets a leader of the old release run the new schedule', async () => {
    const release = (pattern: string) => {
      class Reports {
        @Cron(pattern, { timeZone: 'UTC' })
        @LeaderOnly('reports')
        @OncePerTick()
        async daily(): Promise<void> {}
      }
      return Reports;
    };
    const leader = await fixture.apps.start(release('0 5 * * *'));
    await fixture.apps.start(release('0 3 * * *'));
    await fixture.until('03:00:30');
    expect(await runHistory(leader, 'Reports.daily')).toEqual(['03:00:00 cron 1 done']);
  });
});

describe('a timer that the user controls', () => {
  it('puts the time from setTime on record', async () => {
    const { apps } = fixture;
    const one = await apps.start(fixture.job('daily', '0 3 * * *'));
    await apps.start(fixture.job('daily', '0 3 * * *'));
    await apps.pass(4_000);
    timerOf(one).setTime(new CronTime('0 5 * * *', 'UTC'));
    await apps.pass(60_000);
    expect(await jobsOf(one).list()).toMatchObject([{ pattern: '0 5 * * *' }]);
    expect(fixture.alerts).toEqual([]);
  });

  it.each(['has ended', 'is in progress'])(
    'starts a separate run if it was restarted by a run that %s',
    async (state) => {
      const { apps } = fixture;
      const gate = new Gate();
      const work = async (): Promise<void> => {
        void timerOf(one).stop();
        if (fixture.ran.length > 1) return;
        // a real timer, due in 1 ms
        apps.wall.nowMs += 999;
        timerOf(one).start();
        apps.wall.nowMs += 1;
        if (state === 'is in progress') await gate.opened;
      };
      const one: LeaderApp = await apps.start(fixture.job('daily', '0,1 0 3 * * *', { work }));
      await fixture.until('03:00:00');
      await apps.fire('daily', one);
      await until(
        () => fixture.ran.length > 1 || one.events.some(({ type }) => type === 'skipped'),
        'the timer has fired',
      );
      gate.open();
      expect(fixture.ran).toEqual(['daily 03:00:00', 'daily 03:00:01']);
    },
  );

  it('records, retries and reports a disabled job once it is started', async () => {
    const { apps } = fixture;
    const work = () => Promise.reject(new Error('partner is down'));
    const one = await apps.start(
      fixture.job('daily', '* * * * *', {
        timer: { disabled: true },
        retry: { times: 1, backoff: '1s' },
        work,
      }),
    );
    await apps.pass(5_000);
    expect(await jobsOf(one).list()).toEqual([]);
    timerOf(one).start();
    apps.holdTimers(one);
    await until(async () => (await jobsOf(one).list()).length > 0, 'the job is listed');
    await fixture.until('03:00:00');
    await apps.fire('daily', one);
    await apps.pass(5_000);
    expect(await runHistory(one, 'daily')).toEqual(['03:00:00 cron 1 failed', '03:00:00 retry 2 failed']);
    expect(fixture.alerts).toHaveLength(1);
  });
});

describe('missed ticks', () => {
  it.each([
    ['0-2 0 3 * * *', '03:00:02', 'the one before it'],
    ['* 3-9 * * *', '09:59:00', 'at least'],
  ])('of the windowed pattern %s are caught up and reported', async (pattern, latest, count) => {
    const { apps } = fixture;
    const job = fixture.job('daily', pattern, { misfire: 'last' });
    await apps.stop(await apps.start(job));
    await apps.leapTo('2026-06-01T20:00:00Z');
    await apps.start(job);
    await apps.pass(10_000);
    expect(fixture.ran).toEqual([`daily ${latest}`]);
    expect(fixture.alerts).toMatchObject([{ error: expect.stringContaining(count) }]);
  });

  it('beyond the catch-up limit are reported', async () => {
    const { apps } = fixture;
    const job = fixture.job('daily', '* * * * *', { misfire: 'all' });
    await apps.stop(await apps.start(job));
    await apps.leapTo('2026-06-01T04:44:20Z');
    await apps.start(job);
    await apps.pass(10_000);
    expect(fixture.ran).toHaveLength(100);
    expect(fixture.alerts).toMatchObject([{ error: expect.stringContaining('the 4 ticks before it') }]);
  });

  it('just before a pause are reported', async () => {
    const jobs = jobsOf(await fixture.apps.start(fixture.job('daily', '0 3 * * *')));
    await fixture.until('03:00:05');
    await jobs.pause('daily');
    await jobs.resume('daily');
    await fixture.apps.pass(60_000);
    expect(fixture.alerts).toMatchObject([{ id: 'daily@2026-06-01T03:00:00Z', outcome: 'missed' }]);
  });
});
