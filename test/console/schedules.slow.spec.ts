import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  JobHandler,
  JobService,
  Locked,
  LockModule,
  LockService,
  OncePerTick,
  type JobContext,
  type LockBackend,
  type LockEvent,
} from 'nestjs-interlock';
import type { ConsoleAction, ConsoleAnswer, ConsoleSummary, RunDetails } from 'nestjs-interlock/console';
import type { JobDetails, JobListRow, ListPage, TickPreview } from '../../lib/console/state.js';
import { WORLDS, type Running } from '../jobs/support/store-servers.js';
import { consoleApp, isAdmin, StaffGuard } from '../support/apps/console-app.js';
import { until } from '../support/until.js';
import { variants } from '../support/variants.js';

const NEW_YEAR = '0 0 1 1 *';
const SECRET = 'secret-<b>token</b>';

@Injectable()
class Reports {
  isBroken = true;
  readonly received: unknown[] = [];

  @JobHandler('report')
  send({ name, data }: JobContext): void {
    if (this.isBroken && name.startsWith('z')) throw new Error(`${name} is broken`);
    this.received.push(data);
  }

  @Cron(NEW_YEAR, { timeZone: 'UTC' })
  @OncePerTick()
  yearly(): void {}

  @Cron(NEW_YEAR)
  @Locked('cleanup')
  async cleanup(): Promise<void> {}
}

async function start(backend?: LockBackend) {
  const imports = [
    ScheduleModule.forRoot(),
    LockModule.forRoot({ backend, prefix: 'interlock', callTimeout: '10s' }),
  ];
  const { app, ask, act } = await consoleApp(
    'Express',
    { guards: [StaffGuard], write: isAdmin },
    { imports, providers: [Reports] },
  );
  const jobs = app.get(JobService);
  const audit: LockEvent[] = [];
  app.get(LockService).events$.subscribe((event) => event.type === 'steered' && audit.push(event));
  await until(
    async () => (await jobs.list()).filter(({ replicas }) => replicas.length > 0).length === 2,
    'the jobs',
  );
  const read = async <T>(path: string, staff = 'admin'): Promise<T> =>
    (await ask(path, { staff })).json() as Promise<T>;
  return {
    jobs,
    audit,
    ask,
    act,
    read,
    reports: app.get(Reports),
    perform: async (action: ConsoleAction) => (await (await act('admin', action)).json()) as ConsoleAnswer,
    async fail(name: string): Promise<string> {
      await jobs.schedule(name, { handler: 'report', cron: NEW_YEAR });
      const id = await jobs.trigger(name);
      await until(async () => (await jobs.run(id))?.outcome === 'failed', 'the failure');
      return id;
    },
  };
}

const namesOf = ({ rows }: ListPage<JobListRow>): string[] => rows.map(({ job }) => job);

describe.each(variants(WORLDS, 1))('the console job list on $name', (world) => {
  let running: Running;
  beforeAll(async () => {
    running = await world.start();
  });
  afterAll(() => running.stop());

  it('searches, filters and pages stored and declared jobs, failures first, and follows their changes', async () => {
    const { jobs, read, fail } = await start(running.connect());
    const list = (query: string) => read<ListPage<JobListRow>>(`/jobs?${query}`, 'reader');
    const totals = async () => (await read<ConsoleSummary>('/state?summary')).jobTotals;
    const names = Array.from({ length: 30 }, (_, nth) => `customer:${nth + 10}`);
    await Promise.all(names.map((name) => jobs.schedule(name, { handler: 'report', cron: NEW_YEAR })));
    await jobs.schedule('orphan', { handler: 'gone', cron: NEW_YEAR });
    await jobs.pause('customer:39');
    const id = await fail('zebra');
    await until(async () => (await totals())?.conditions.failed === 1, 'the count');

    expect(await totals()).toMatchObject({
      count: 34,
      conditions: { unhandled: 1, paused: 1, scheduled: 32 },
    });
    const first = await list('');
    expect(first.rows.slice(0, 2)).toMatchObject([
      {
        job: 'zebra',
        handler: 'report',
        error: 'zebra is broken',
        rerun: id,
        history: [['failed', expect.any(Number)]],
      },
      { job: 'orphan', conditions: ['unhandled'], canTrigger: false },
    ]);
    const second = await list(`offset=${first.next}`);
    expect([...namesOf(first), ...namesOf(second)].slice(2)).toEqual([
      'Reports.cleanup',
      'Reports.yearly',
      ...names,
    ]);
    expect([second.count, second.previous, second.next]).toEqual([34, 0, undefined]);
    expect(await list('offset=900')).toEqual(second);
    expect(namesOf(await list('search=YEAR'))).toEqual(['Reports.yearly']);
    expect(namesOf(await list('search=c*9&condition=scheduled'))).toEqual(['customer:19', 'customer:29']);
    expect((await read<RunDetails>(`/run?id=${encodeURIComponent(id)}`)).stack).toContain('Reports.send');

    await jobs.remove('zebra');
    await jobs.resume('customer:39');
    await until(async () => {
      const { count, conditions } = (await totals()) ?? {};
      return count === 33 && conditions?.paused === undefined;
    }, 'the changes');
  });
});

describe('managing schedules in the console', () => {
  const creation = {
    type: 'create-job',
    job: 'weekly',
    handler: 'report',
    cron: '0 9 ? * MON#2',
    timeZone: 'Asia/Tokyo',
    data: JSON.stringify({ token: SECRET }),
  } as const;

  it('creates a job once, for a known handler, and shows its payload only with write access', async () => {
    const { perform, read, ask, jobs, audit, reports } = await start();
    expect(await read('/handlers')).toEqual(['report']);
    const answers = await Promise.all([perform(creation), perform(creation)]);
    expect(answers.filter(({ done }) => done)).toHaveLength(1);
    for (const change of [{ data: '1' }, { job: 'Reports.yearly' }, { job: 'other', handler: 'typo' }])
      expect(await perform({ ...creation, ...change })).toEqual({
        done: false,
        says: expect.stringContaining('not created'),
      });
    expect((await jobs.schedules()).jobs).toMatchObject([
      { job: 'weekly', pattern: creation.cron, timeZone: 'Asia/Tokyo', data: { token: SECRET } },
    ]);
    expect(audit).toContainEqual(
      expect.objectContaining({ by: 'admin', action: 'create-job', subject: 'weekly', done: true }),
    );
    expect(namesOf(await read('/jobs?search=week'))).toEqual(['weekly']);

    expect(await read('/payload?job=weekly')).toEqual({ data: creation.data });
    for (const path of ['/payload?job=weekly', '/handlers', '/ticks?every=1h'])
      expect([path, (await ask(path, { staff: 'reader' })).status]).toEqual([path, 403]);
    const visible = await Promise.all(
      ['/job?name=weekly', '/jobs', '/state'].map((path) => read(path, 'reader')),
    );
    expect(JSON.stringify([visible, audit])).not.toMatch(/secret|payloadVersion/);

    const { run = '' } = await perform({ type: 'trigger-job', job: 'weekly' });
    await until(async () => (await jobs.run(run))?.outcome === 'done', 'the run');
    expect(reports.received).toEqual([{ token: SECRET }]);
    expect(await perform({ type: 'delete-job', job: 'weekly' })).toMatchObject({ done: true });
    expect((await ask('/job?name=weekly', { staff: 'admin' })).status).toBe(404);
  });

  it.each(['stored', 'Reports.yearly'])('previews, overrides and resets the schedule of %s', async (job) => {
    const { perform, read, jobs } = await start();
    await jobs.schedule('stored', { handler: 'report', cron: NEW_YEAR, timeZone: 'UTC' });
    const details = () => read<JobDetails>(`/job?name=${job}`);
    const inForce = async () =>
      [...(await jobs.list()), ...(await jobs.schedules()).jobs].find((one) => one.job === job);
    const reset = { type: 'reset-schedule', job } as const;
    expect(await perform(reset)).toMatchObject({
      done: false,
      says: expect.stringContaining('not overridden'),
    });

    const schedule = { cron: '30 9 29 2 *', timeZone: 'Asia/Tokyo' };
    const { ticks } = await read<TickPreview>(`/ticks?${new URLSearchParams(schedule).toString()}`);
    expect(ticks.map((ms) => new Date(ms).toISOString().slice(5, 16))).toEqual(Array(5).fill('02-29T00:30'));
    expect(await perform({ type: 'reschedule-job', job, ...schedule })).toMatchObject({ done: true });
    const overridden = {
      pattern: schedule.cron,
      zone: 'Asia/Tokyo',
      nextTicks: ticks,
      override: { by: 'admin', original: { pattern: NEW_YEAR, timeZone: 'UTC' } },
    };
    expect(await details()).toMatchObject(overridden);
    await until(async () => (await inForce())?.nextTick?.getTime() === ticks[0], 'the override applies');
    expect(await details()).toMatchObject(overridden);

    expect(await perform(reset)).toMatchObject({ done: true });
    await until(async () => (await inForce())?.pattern === NEW_YEAR, 'the reset applies');
    expect((await details()).override).toBeUndefined();
  });

  it('refuses or warns of a pattern of another scheduler, and gives its equivalent', async () => {
    const { act, perform, read, jobs } = await start();
    const [aws, quartz] = ['0 10 * * ? *', '0 30 7 ? * 2'];
    const warned = { done: true, says: expect.stringContaining('write "0 30 7 ? * MON"') };
    const change = { type: 'reschedule-job', job: 'weekly' } as const;
    expect(await perform({ ...creation, cron: quartz })).toMatchObject(warned);
    expect(await perform({ ...change, cron: quartz })).toMatchObject(warned);

    const preview = await read<TickPreview>(`/ticks?cron=${encodeURIComponent(aws)}`);
    expect(preview).toEqual({ ticks: [], problem: expect.stringContaining('write "0 10 * * *"') });
    for (const action of [{ ...creation, job: 'daily' }, change])
      expect(await (await act('admin', { ...action, cron: aws })).text()).toContain('0 10 * * *');
    expect((await jobs.schedules()).jobs).toMatchObject([{ job: 'weekly', pattern: quartz }]);
  });

  it('pauses, resumes and reruns a selection, audits each item, and reports those without effect', async () => {
    const { perform, jobs, audit, fail, reports } = await start();
    const runs = await Promise.all([fail('z1'), fail('z2')]);
    await jobs.pause('z2', { by: 'ann' });
    expect(await perform({ type: 'pause-jobs', jobs: ['z1', 'z1', 'z2', 'Reports.yearly', 'none'] })).toEqual(
      {
        done: false,
        says: 'Paused 2 of 4 jobs.',
        failures: ['"z2" was already paused by "ann".', expect.stringContaining('"none"')],
      },
    );
    expect(audit).toHaveLength(4);
    expect(audit).toContainEqual(
      expect.objectContaining({ by: 'admin', action: 'pause-job', subject: 'z1', done: true }),
    );
    expect((await jobs.schedules({ state: 'paused' })).jobs).toMatchObject([
      { pausedBy: 'admin' },
      { pausedBy: 'ann' },
    ]);
    expect(await perform({ type: 'resume-jobs', jobs: ['z1', 'z2'] })).toEqual({
      done: true,
      says: 'Resumed 2 jobs.',
    });

    // a repeated request for one target succeeds, as scripts expect
    for (const action of [
      { type: 'resume-job', job: 'z1' },
      { type: 'pause-job', job: 'Reports.yearly' },
      { type: 'resume-queue', queue: 'mail' },
    ] as const)
      expect(await perform(action)).toMatchObject({ done: true, isUnchanged: true });

    reports.isBroken = false;
    expect(await perform({ type: 'rerun-ticks', runs: [...runs, 'nonsense'] })).toEqual({
      done: false,
      says: 'Requested a rerun of 2 of 3 runs.',
      failures: [expect.stringContaining('is not a run id')],
    });
    await until(() => reports.received.length === 2, 'both reruns');
  });

  it('refuses unauthorized, cross-site and invalid requests, and changes nothing', async () => {
    const { act, ask, read, jobs, audit } = await start();
    const job = 'Reports.yearly';
    const before = await jobs.list();
    const actions: ConsoleAction[] = [
      creation,
      { type: 'reschedule-job', job, cron: '0 9 * * *' },
      { type: 'reset-schedule', job },
      { type: 'pause-jobs', jobs: [job] },
      { type: 'resume-jobs', jobs: [job] },
      { type: 'rerun-ticks', runs: ['a'] },
    ];
    for (const action of actions) {
      const crossSite = { 'x-interlock-console': '1', 'sec-fetch-site': 'cross-site' };
      const responses = [
        await act('reader', action),
        await act('admin', action, {}),
        await act('admin', action, crossSite),
      ];
      expect(responses.map(({ status }) => status)).toEqual([403, 403, 403]);
    }
    for (const [action, message] of [
      [{ ...creation, data: `{${SECRET}` }, /^The payload is not valid JSON; write a value such as [^<]+$/],
      [{ ...creation, data: JSON.stringify('x'.repeat(17_000)) }, /over the limit/],
      [{ ...creation, every: '1h' }, /exactly one of/],
      [{ ...creation, cron: 5 }, /needs a cron/],
      [{ ...creation, timeZone: 'Mars/Olympus' }, /is invalid/],
      [{ type: 'reschedule-job', job, cron: '0 0 30 2 *' }, /never due/],
      [{ type: 'reschedule-job', job: 'Reports.cleanup', cron: NEW_YEAR }, /cannot be rescheduled/],
      [{ type: 'pause-jobs', jobs: [] }, /1 to 100 strings/],
      [{ type: 'pause-jobs', jobs: Array(101).fill(job) }, /1 to 100 strings/],
      [{ type: 'pause-jobs', jobs: [job, 7] }, /1 to 100 strings/],
    ] as const) {
      const response = await act('admin', action);
      expect([response.status, await response.json()]).toEqual([
        400,
        { done: false, says: expect.stringMatching(message) },
      ]);
    }
    for (const path of ['/jobs?offset=-1', '/jobs?condition=odd', `/jobs?search=${'a'.repeat(501)}`])
      expect((await ask(path, { staff: 'admin' })).status).toBe(400);
    expect(await read('/ticks?cron=61 * * * *')).toEqual({
      ticks: [],
      problem: expect.stringContaining('is invalid'),
    });
    expect(await read('/job?name=Reports.cleanup')).toMatchObject({ canReschedule: false, canDelete: false });
    expect([await jobs.list(), (await jobs.schedules()).jobs, audit]).toEqual([before, [], []]);
  });
});
