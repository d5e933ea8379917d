import { beforeEach, describe, expect, it } from '@jest/globals';
import type { Provider } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { JobHandler, Locked, OncePerTick, OnJobFailed, type JobRecord } from 'nestjs-interlock';
import { LeaderApps } from '../../support/apps/leader-app.js';
import { Gate } from '../../support/gate.js';
import { jobsOf } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';

const fixture = new JobFixture();
const NOW = '2026-06-01T02:59:00Z';
let heard: string[];
let work: () => Promise<void>;

function listenerFor(name: string): Provider {
  class Alerts {
    @OnJobFailed(name)
    page(record: JobRecord): void {
      heard.push(`${name}: ${record.job}`);
      fixture.alerts.push(record);
    }
  }
  return Alerts;
}

class Exports {
  @Cron('0 3 * * *', { name: 'nightly', timeZone: 'UTC' })
  @OncePerTick()
  async run(): Promise<void> {
    throw new Error('export failed');
  }

  @Cron('0 3 * * *', { name: 'cleanup', timeZone: 'UTC' })
  @Locked('cleanup')
  async clean(): Promise<void> {
    throw new Error('cleanup failed');
  }
}

class Reports {
  @JobHandler('report')
  async send(): Promise<void> {
    await work();
    throw new Error('the mail server is down');
  }
}

const warnings = (): string[] => fixture.logged.filter((line) => line.includes('matches no job'));

beforeEach(() => {
  heard = [];
  work = async () => undefined;
});

describe('the name of @OnJobFailed', () => {
  it('matches the job or its timer, whichever guard it has', async () => {
    const { apps } = fixture;
    const app = await apps.start(Exports, ...['nightly', 'Exports.run', 'cleanup'].map(listenerFor));
    await fixture.until('03:00:00');
    for (const timer of ['nightly', 'cleanup']) await apps.tick(timer, app);
    await apps.pass(2_000);
    expect([heard.toSorted(), warnings()]).toEqual([
      ['Exports.run: Exports.run', 'cleanup: Exports.clean', 'nightly: Exports.run'],
      [],
    ]);
  });

  it('matches a handler, and calls the listener once if the job has that name too', async () => {
    const jobs = jobsOf(await fixture.apps.start(Reports, ...['report', 'report:42'].map(listenerFor)));
    await jobs.schedule('report:42', { handler: 'report', at: NOW });
    await jobs.schedule('report', { handler: 'report', at: NOW });
    await fixture.apps.pass(2_000);
    expect([heard.toSorted(), warnings()]).toEqual([
      ['report: report', 'report: report:42', 'report:42: report:42'],
      [],
    ]);
  });

  it('is logged once, with the names that exist, if it matches nothing', async () => {
    await fixture.apps.start(Exports, Reports, listenerFor('nigthly'));
    await fixture.apps.pass(9_000);
    expect(warnings()).toEqual([expect.stringMatching(/"nigthly"\) on Alerts\.page .*"nightly".*"report"/)]);
  });

  it('is logged if its timer has no guard, also without records', async () => {
    class Unguarded {
      @Interval('sync', 3_600_000)
      run(): void {}
    }
    fixture.apps.records = false;
    await fixture.apps.start(Unguarded, listenerFor('sync'));
    await fixture.apps.pass(2_000);
    expect(warnings()).toEqual([expect.stringContaining('@OncePerTick')]);
  });

  it('is logged if only another instance declares the job, once the server responds', async () => {
    const { apps } = fixture;
    await apps.start(Exports);
    const app = await apps.start(listenerFor('Exports.run'));
    apps.cut(app);
    await apps.pass(8_000);
    expect(warnings()).toEqual([]);
    apps.heal(app);
    await apps.pass(15_000);
    expect(warnings()).toHaveLength(1);
  });

  it('is accepted for the stored jobs, registered jobs and handlers of other processes', async () => {
    const jobs = jobsOf(await fixture.apps.start(Reports));
    await jobs.schedule('digest:1', { handler: 'digest', every: '1h' });
    await jobs.register('sync', { cron: '0 4 * * *' }, () => undefined);
    await fixture.apps.start(...['report', 'digest', 'digest:1', 'sync', 'no such job'].map(listenerFor));
    await fixture.apps.pass(2_000);
    expect(warnings()).toEqual([expect.stringContaining('no such job')]);
  });

  it('is accepted for a job whose timers are off in this process', async () => {
    const apps = new LeaderApps();
    const { app } = await apps.start({
      imports: [ScheduleModule.forRoot({ cronJobs: false })],
      providers: [Exports, ...['nightly', 'Exports.run', 'other'].map(listenerFor)],
    });
    await apps.clock.advance(2_000);
    await app.close();
    expect(warnings()).toEqual([expect.stringContaining('("other")')]);
  });
});

describe('the listener of a stored job', () => {
  it('receives the handler, and the data that the failed run had', async () => {
    const gate = new Gate();
    work = () => gate.opened;
    const app = await fixture.apps.start(Reports, listenerFor('report'));
    await jobsOf(app).schedule('a', { handler: 'report', at: NOW, data: { token: 'old' } });
    await fixture.apps.pass(0);
    await jobsOf(app).schedule('a', { handler: 'report', at: NOW, data: { token: 'new' } });
    gate.open();
    await fixture.apps.pass(0);
    const first = fixture.alerts.find(({ data }) => JSON.stringify(data).includes('old'));
    expect(first).toMatchObject({ job: 'a', handler: 'report', data: { token: 'old' } });
    expect(
      JSON.stringify([app.events.filter(({ type }) => type === 'job-failed'), fixture.logged]),
    ).not.toMatch(/token/);
  });

  it('receives them for a job that no instance has the handler of', async () => {
    const jobs = jobsOf(await fixture.apps.start(listenerFor('report')));
    await jobs.schedule('a', { handler: 'report', at: NOW, data: [42] });
    await fixture.apps.pass(20_000);
    expect(fixture.alerts).toMatchObject([{ outcome: 'missed', handler: 'report', data: [42] }]);
  });
});
