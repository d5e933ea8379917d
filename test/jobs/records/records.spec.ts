import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockModule, memory, OncePerTick, OnJobFailed, type JobRecord } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { turns } from '../../support/apps/guarded-app.js';
import { JobApps, jobsOf, runHistory } from '../support/job-apps.js';

let apps: JobApps;
let ran: string[];
let gate: Gate;

beforeEach(() => {
  apps = new JobApps('2026-06-01T11:59:00Z');
  ran = [];
  gate = new Gate();
});
afterEach(() => apps[Symbol.asyncDispose]());

@Injectable()
class Reports {
  @Cron('0 * * * *', { name: 'hourly' })
  @OncePerTick()
  async hourly(): Promise<void> {
    ran.push('hourly');
  }

  @Cron('0 * * * *', { name: 'slow' })
  @OncePerTick()
  async slow(): Promise<void> {
    ran.push('slow');
    await gate.opened;
  }

  @Cron('0 * * * *', { name: 'failing' })
  @OncePerTick()
  async failing(): Promise<void> {
    throw new Error('no paper');
  }
}

describe('job records', () => {
  it('contain one run per tick, with its instance and outcome', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    await apps.passUntil('2026-06-01T12:00:00Z');
    await apps.fire('hourly', one, two);
    await apps.fire('failing', two, one);
    expect(ran).toEqual(['hourly']);
    const [run] = await jobsOf(two).runs('Reports.hourly');
    expect(run).toMatchObject({
      id: 'Reports.hourly@2026-06-01T12:00:00Z',
      job: 'Reports.hourly',
      tick: new Date('2026-06-01T12:00:00Z'),
      cause: 'cron',
      attempt: 1,
      outcome: 'done',
      error: undefined,
    });
    expect(run?.replica).toMatch(/^replica-1~[\da-f]{10}$/);
    expect(await jobsOf(one).runs('Reports.failing')).toMatchObject([
      { outcome: 'failed', error: 'no paper', replica: expect.stringMatching(/^replica-2~/) },
    ]);
  });

  it('list all jobs with their replicas and next tick', async () => {
    const one = await apps.start(Reports);
    await apps.start(Reports);
    await apps.passUntil('2026-06-01T12:00:00Z');
    await apps.fire('hourly', one);
    const jobs = await jobsOf(one).list();
    expect(jobs.map(({ job }) => job)).toEqual(['Reports.failing', 'Reports.hourly', 'Reports.slow']);
    expect(jobs[1]).toMatchObject({
      pattern: '0 * * * *',
      nextTick: new Date('2026-06-01T13:00:00Z'),
      paused: false,
      replicas: [expect.stringMatching(/^replica-1~/), expect.stringMatching(/^replica-2~/)],
      last: { outcome: 'done' },
    });
  });

  it('show a run as running while its instance is live', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    await apps.passUntil('2026-06-01T12:00:00Z');
    await apps.fire('slow', one);
    await apps.pass(60_000);
    expect(await runHistory(two, 'Reports.slow')).toEqual(['12:00:00 cron 1 running']);
    gate.open();
    await turns(10);
    expect(await runHistory(two, 'Reports.slow')).toEqual(['12:00:00 cron 1 done']);
  });

  it('show a run that exceeds atMost as timed-out, and notify only the listeners of that job', async () => {
    const reported: string[] = [];
    class Limited {
      @Cron('0 * * * *', { name: 'limited' })
      @OncePerTick({ atMost: '5s' })
      async limited(): Promise<void> {
        await gate.opened;
      }

      @OnJobFailed('Limited.limited')
      ofThis({ outcome }: JobRecord): void {
        reported.push(outcome);
      }

      @OnJobFailed('Reports.failing')
      ofAnother(): void {
        reported.push('another');
      }
    }
    const one = await apps.start(Limited, Reports);
    await apps.passUntil('2026-06-01T12:00:00Z');
    await apps.fire('limited', one);
    await apps.pass(6_000);
    gate.open();
    await turns(10);
    expect(await runHistory(one, 'Limited.limited')).toEqual(['12:00:00 cron 1 timed-out']);
    expect(reported).toEqual(['timed-out']);
  });

  it.each([
    { settings: { records: false }, why: 'LockModule has records: false' },
    {
      settings: { backend: Object.assign(memory(), { link: undefined }) },
      why: 'the backend "memory" does not store them',
    },
  ])('fail the startup of a job that requires them if $why', async ({ settings, why }) => {
    class Retried {
      @Cron('0 * * * *')
      @OncePerTick({ retry: { times: 1 } })
      async report(): Promise<void> {}
    }
    const imports = [LockModule.forRoot(settings), ScheduleModule.forRoot()];
    const module = await Test.createTestingModule({ imports, providers: [Retried] }).compile();
    const app = module.createNestApplication({ logger: false });
    await expect(app.init()).rejects.toThrow(
      `Retried.report has the option retry, which requires job records, but ${why}`,
    );
    await app.close();
  });

  it('are not created for an invalid time zone, which fails startup', async () => {
    class Elsewhere {
      @Cron('0 * * * *', { timeZone: 'Europe/Atlantis' })
      @OncePerTick()
      async report(): Promise<void> {}
    }
    await expect(apps.start(Elsewhere)).rejects.toThrow(/time ?zone/i);
  });
});
