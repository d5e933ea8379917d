import { describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  JobHandler,
  JobService,
  LockModule,
  LockService,
  OncePerTick,
  type JobContext,
} from 'nestjs-interlock';
import type { ConsoleAction, ConsoleAnswer, LockPage } from 'nestjs-interlock/console';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { ManualClock } from 'nestjs-interlock/testing';
import type { InstanceLists, JobDetails, QueueListRow } from '../../lib/console/state.js';
import { consoleApp } from '../support/apps/console-app.js';
import { until } from '../support/until.js';

const YEARLY = { handler: 'report', cron: '0 0 1 1 *' };
const DECLARED = 'Reports.yearly';
const OUTDATED = { done: false, isOutdated: true };

@Injectable()
class Reports {
  @JobHandler('report')
  send({ data }: JobContext): void {
    if (data === 'broken') throw new Error('broken');
  }

  @Cron(YEARLY.cron)
  @OncePerTick()
  yearly(): void {}
}

async function start(clock?: ManualClock) {
  const imports = [
    ScheduleModule.forRoot(),
    LockModule.forRoot(clock ? { clock } : {}),
    QueueModule.forRoot({ maxDeliveries: 1 }),
  ];
  const { app, ask, act } = await consoleApp(
    'Express',
    { open: true, write: true },
    { imports, providers: clock ? [] : [Reports] },
  );
  const jobs = app.get(JobService);
  const read = async <T>(path: string): Promise<T> => (await ask(path)).json() as Promise<T>;
  if (!clock) {
    await until(async () => (await jobs.list())[0]?.replicas.length === 1, 'the declared job');
    await jobs.schedule('stored', YEARLY);
  }
  return {
    jobs,
    read,
    locks: app.get(LockService),
    queues: app.get(QueueService),
    see: async (job: string) => ({ job, version: (await read<JobDetails>(`/job?name=${job}`)).version! }),
    perform: async (action: ConsoleAction) => (await (await act('bob', action)).json()) as ConsoleAnswer,
  };
}

describe.each(['stored', DECLARED])('an action on the job %s', (job) => {
  it('does not undo a schedule that a colleague has set since', async () => {
    const { jobs, see, perform, read } = await start();
    const seen = await see(job);
    await jobs.reschedule(job, { cron: '30 6 * * *' }, { by: 'anna' });
    for (const action of [
      { type: 'reschedule-job', cron: YEARLY.cron, timeZone: 'Europe/Paris' },
      { type: 'reschedule-job', every: '1h' },
      { type: 'reset-schedule' },
      { type: 'delete-job' },
    ] as const)
      expect(await perform({ ...action, ...seen })).toEqual({
        ...OUTDATED,
        says: expect.stringContaining('its schedule is now "30 6 * * *", set by "anna"'),
      });
    expect(await read(`/job?name=${job}`)).toMatchObject({ pattern: '30 6 * * *' });
    expect(await perform({ type: 'pause-job', ...seen })).toMatchObject({ done: true });

    // its instances have copied the override into the plan by now, which is no change
    const current = await see(job);
    const all = async () => [...(await jobs.list()), ...(await jobs.schedules()).jobs];
    await until(async () => (await all()).some(({ rescheduledBy }) => rescheduledBy), 'the override applies');
    expect(await perform({ type: 'reset-schedule', ...current })).toMatchObject({ done: true });
  });

  it('does not lift a pause that a colleague has set since, also in a selection', async () => {
    const { jobs, see, perform } = await start();
    await jobs.pause(job, { by: 'bob' });
    const seen = await see(job);
    await jobs.resume(job);
    await jobs.pause(job, { by: 'anna' });
    expect(await perform({ type: 'resume-job', ...seen })).toMatchObject(OUTDATED);
    expect(await perform({ type: 'resume-jobs', jobs: [job], versions: [seen.version] })).toMatchObject({
      done: false,
      failures: [expect.stringContaining('"anna" has paused it again')],
    });
    expect(await perform({ type: 'resume-job', ...(await see(job)) })).toMatchObject({ done: true });
  });

  it('does not repeat a run that a colleague has started since, but a run prevents no edit', async () => {
    const { jobs, see, perform } = await start();
    const seen = await see(job);
    const id = await jobs.trigger(job, { by: 'anna' });
    await until(async () => (await jobs.run(id))?.outcome === 'done', 'the run');
    expect(await perform({ type: 'trigger-job', ...seen })).toMatchObject(OUTDATED);
    expect(await jobs.runs(job)).toHaveLength(1);

    expect(await perform({ type: 'reschedule-job', ...seen, every: '1s' })).toMatchObject({ done: true });
    const ticks = async () =>
      (await jobs.runs(job)).filter((run) => run.cause === 'cron' && run.outcome === 'done');
    await until(async () => (await ticks()).length > 0, 'a tick of the interval');
  });
});

describe('an action on a stored job', () => {
  it('lets only one of several simultaneous edits through', async () => {
    const { see, perform } = await start();
    const seen = await see('stored');
    const edits = [{ cron: '1 1 * * *' }, { every: '2h' }, { cron: '3 3 * * *' }, { every: '4h' }];
    const answers = await Promise.all(
      edits.map((edit) => perform({ type: 'reschedule-job', ...seen, ...edit })),
    );
    expect(answers.filter(({ done }) => done)).toHaveLength(1);
  });

  it('neither deletes nor runs it with a payload that has changed since', async () => {
    const { jobs, see, perform } = await start();
    const seen = await see('stored');
    await jobs.schedule('stored', { ...YEARLY, data: 2 });
    for (const type of ['delete-job', 'trigger-job'] as const)
      expect(await perform({ type, ...seen })).toMatchObject(OUTDATED);
    expect(await jobs.runs('stored')).toEqual([]);
  });

  it('does not start an extra run beside a retry that has become pending since', async () => {
    const { jobs, see, perform } = await start();
    await jobs.schedule('stored', { ...YEARLY, data: 'broken', retry: { times: 1, backoff: '1h' } });
    const seen = await see('stored');
    await jobs.reschedule('stored', { cron: '* * * * * *' });
    await until(async () => (await jobs.runs('stored'))[0]?.outcome === 'failed', 'the failure');
    expect(await perform({ type: 'trigger-job', ...seen })).toMatchObject(OUTDATED);
    expect(await perform({ type: 'trigger-job', ...(await see('stored')) })).toMatchObject({ done: true });
  });

  it('does not rerun a tick that a colleague has rerun since', async () => {
    const { jobs, perform, read } = await start();
    await jobs.schedule('stored', { ...YEARLY, data: 'broken' });
    const failed = (id: string) => until(async () => (await jobs.run(id))?.outcome === 'failed', id);
    const run = await jobs.trigger('stored');
    await failed(run);
    const second = await jobs.rerun(run);
    await failed(second);
    expect(await perform({ type: 'rerun-tick', run, ifLast: true })).toMatchObject(OUTDATED);
    const { runs } = await read<JobDetails>('/job?name=stored');
    expect(runs.rows.at(-1)).toMatchObject({ id: run, lastAttempt: second });
    expect(await perform({ type: 'rerun-tick', run: second, ifLast: true })).toMatchObject({ done: true });
  });

  it('moves a one-off job until the application gives it another time', async () => {
    const { jobs, perform } = await start();
    const [first, moved, later] = ['2090', '2091', '2092'].map((year) => `${year}-01-01T00:00:00.000Z`);
    const timeAfter = async (at: string | undefined) => {
      await jobs.schedule('trial', { handler: 'report', at });
      return (await jobs.schedules({ prefix: 'trial' })).jobs[0]?.nextTick?.toISOString();
    };
    await timeAfter(first);
    await perform({ type: 'reschedule-job', job: 'trial', at: moved! });
    expect([await timeAfter(first), await timeAfter(later)]).toEqual([moved, later]);
    expect(await perform({ type: 'reschedule-job', job: DECLARED, at: moved! })).toMatchObject({
      says: expect.stringContaining('is declared in code'),
    });
  });
});

describe('a release', () => {
  it('leaves the next holder and the next leader alone', async () => {
    const { locks, read, perform } = await start(new ManualClock());
    const keys = ['city:Zürich', 'leader:prices'];
    const before = await Promise.all(keys.map((key) => locks.acquire(key)));
    const [lock] = (await read<LockPage>('/locks?pattern=city:Zürich')).rows;
    const [leader] = (await read<InstanceLists>('/instances')).leaders.rows;
    for (const lease of before) await lease.release();
    const after = await Promise.all(keys.map((key) => locks.acquire(key)));
    const fence = lock!.holders[0]!.fence;
    expect(await perform({ type: 'release-lock', key: lock!.key, fence })).toMatchObject(OUTDATED);
    expect(await perform({ type: 'resign-leader', group: 'prices', fence: leader!.fence! })).toMatchObject(
      OUTDATED,
    );
    for (const lease of after) {
      expect((await locks.inspect(lease.key))?.holders).toMatchObject([{ fence: lease.fence }]);
      await lease.release();
    }
  });

  it('frees one holder of a shared lock, which a search finds before the next scan', async () => {
    const { locks, read, perform } = await start(new ManualClock());
    await read('/state?summary');
    const shared = { mode: 'shared', reentrant: false } as const;
    const [first, second] = [
      await locks.acquire('user:a|b', shared),
      await locks.acquire('user:a|b', shared),
    ];
    const { rows, count } = await read<LockPage>('/locks?pattern=user:a|b');
    expect(count).toBe(1);
    const action = { type: 'release-lock', key: rows[0]!.key, fence: String(first.fence) } as const;
    expect(await perform(action)).toMatchObject({ done: true });
    expect((await locks.inspect('user:a|b'))?.holders).toMatchObject([{ fence: second.fence }]);
    await second.release();
  });
});

it('a redrive moves only the dead letters that the operator saw', async () => {
  const clock = new ManualClock();
  const { queues, read, perform } = await start(clock);
  const bury = async (data: string): Promise<string> => {
    const { id } = await queues.push('mail', data);
    await (await queues.take('mail'))?.nack();
    return id;
  };
  const deleted = await bury('seen');
  for (let nth = 0; nth < 104; nth++) await bury('seen');
  const { dead: max, countedMs: untilMs } = await read<QueueListRow>('/queue?name=mail');
  await clock.advance(5_000);
  await queues.deleteDead('mail', deleted);
  await bury('unseen');

  const action = { type: 'redrive-queue', queue: 'mail', max, untilMs } as const;
  expect(await perform(action)).toMatchObject({ done: true, says: expect.stringContaining('Moved 104 ') });
  expect(await perform(action)).toMatchObject(OUTDATED);
  expect((await queues.listDead('mail')).messages).toMatchObject([{ data: 'unseen' }]);
});
