import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { once } from 'node:events';
import { Test } from '@nestjs/testing';
import {
  JobHandler,
  JobService,
  LeaderOnly,
  Locked,
  LockModule,
  OnJobFailed,
  type JobContext,
  type JobRecord,
  type ScheduleOptions,
} from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { MemoryScheduleStore } from '../../../lib/jobs/stored/stores/memory/memory-schedule-store.js';
import { BackendError } from '../../../lib/spi/backend-error.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { Gate } from '../../support/gate.js';
import { jobsOf, runHistory } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';

const DAILY = { handler: 'report', cron: '0 3 * * *', timeZone: 'UTC' };
const at = (time: string): string => `2026-06-01T${time}Z`;
const fixture = new JobFixture();
let work: (run: JobContext) => unknown;
let admin: LeaderApp;
let jobs: JobService;

class Alerts {
  @OnJobFailed()
  alert(record: JobRecord): void {
    fixture.alerts.push(record);
  }
}

class Reports extends Alerts {
  @JobHandler('report', { concurrency: 2 })
  async send(run: JobContext): Promise<unknown> {
    fixture.handler(run);
    return work(run);
  }
}

const alerts = (): string[] => fixture.alerts.map(({ job, outcome }) => `${job} ${outcome}`);
const names = async (filter = {}): Promise<string[]> =>
  (await jobs.schedules(filter)).jobs.map(({ job }) => job);

beforeEach(async () => {
  work = () => undefined;
  admin = await fixture.apps.start(Alerts);
  jobs = jobsOf(admin);
});

describe('a stored job', () => {
  it('runs each tick once, with its latest data, on instances that start later', async () => {
    const { apps } = fixture;
    const seen: unknown[] = [];
    work = ({ name, data, attempt, log }) => (log('sent'), seen.push({ name, data, attempt }));
    await jobs.schedule('a', { ...DAILY, cron: '0,30 0 3 * * *', data: { to: 'old' } });
    const old = await apps.start(Reports);
    await apps.start(Reports);
    await fixture.until('03:00:10');
    await jobs.schedule('a', { ...DAILY, cron: '0,30 0 3 * * *', data: { to: 'größer' } });
    await apps.stop(old);
    await fixture.until('03:01:00');
    expect([fixture.ran, alerts()]).toEqual([['a 03:00:00', 'a 03:00:30'], []]);
    expect(seen).toEqual(['old', 'größer'].map((to) => ({ name: 'a', data: { to }, attempt: 1 })));
    expect(await jobs.run(`a@${at('03:00:30')}`)).toMatchObject({
      outcome: 'done',
      result: 2,
      log: [{ message: 'sent' }],
    });
  });

  it('is not written again, or shifted, by an identical call', async () => {
    await fixture.apps.start(Reports);
    await jobs.schedule('a', { handler: 'report', every: '20s' });
    await fixture.apps.pass(10_000);
    const write = jest.spyOn(MemoryScheduleStore.prototype, 'write');
    await jobs.schedule('a', { every: 20_000, handler: 'report' });
    expect(write).not.toHaveBeenCalled();
    await fixture.until('03:00:31');
    expect(fixture.ran).toEqual(['a 03:00:10', 'a 03:00:30']);
  });

  it('starts without a poll when another process makes it due', async () => {
    await fixture.apps.start(Reports);
    await jobs.schedule('a', { handler: 'report', at: at('02:00:00') });
    await fixture.apps.pass(0);
    expect(fixture.ran).toEqual(['a 02:00:00']);
  });

  it.each([
    ['0 0 L * *', '2026-06-30T00:00'],
    ['0 9 ? * MON#2', '2026-06-08T09:00'],
    ['0 9 6W * *', '2026-06-05T09:00'],
    ['0 0 9 * * 5L', '2026-06-26T09:00'],
    ['0 9 1 jul wed', '2026-07-01T09:00'],
    ['@weekends', '2026-06-06T00:00'],
  ])('accepts %s, as register does', async (cron, next) => {
    await jobs.schedule('a', { ...DAILY, cron });
    await jobs.register('b', { cron, timeZone: 'UTC' }, fixture.handler);
    const found = [...(await jobs.schedules()).jobs, ...(await jobs.list())];
    expect(found.map(({ nextTick }) => nextTick)).toEqual([new Date(`${next}Z`), new Date(`${next}Z`)]);
  });

  it.each<[object, RegExp]>([
    [{ cron: '61 * * * *' }, /is invalid \(.*minute/],
    [{ cron: '0 0 30 2 *' }, /never due/],
    [{ timeZone: 'Mars/Olympus' }, /is invalid \(.*time zone/],
    [{ every: '1m' }, /has cron and every; give exactly one/],
    [{ cron: undefined }, /has no schedule/],
    [{ cron: undefined, timeZone: undefined, at: new Date(NaN) }, /^at of a is/],
    [{ cron: undefined, timeZone: undefined, at: '2026-02-30T00:00Z' }, /^at of a is/],
    [{ cron: undefined, timeZone: undefined, at: '2026-06-01 09:00' }, /^at of a is/],
    [{ cron: undefined, timeZone: undefined, at: 1_780_000_000 }, /Unix milliseconds/],
    [{ data: { tags: new Set() } }, /"data.tags" is a Set/],
    [{ data: 'x'.repeat(20_000) }, /over the limit of 16384/],
    [{ handler: 'two words' }, /^handler of a is/],
    [{ payload: 1 }, /payload/],
  ])('stays as it is if %p is refused', async (options, message) => {
    await jobs.schedule('a', DAILY);
    const before = await jobs.schedules();
    await expect(jobs.schedule('a', { ...DAILY, ...options })).rejects.toThrow(message);
    expect(await jobs.schedules()).toEqual(before);
  });

  it('can be paused, triggered, rescheduled and removed by name', async () => {
    await fixture.apps.start(Reports);
    await jobs.schedule('a', DAILY);
    await jobs.pause('a');
    await fixture.until('03:00:05');
    await jobs.trigger('a');
    await jobs.resume('a');
    await jobs.reschedule('a', { cron: '*/10 * * * * *' }, { by: 'anna' });
    await jobs.schedule('a', { ...DAILY, data: 1 });
    await fixture.until('03:00:15');
    expect((await jobs.schedules()).jobs).toMatchObject([
      { pattern: '*/10 * * * * *', rescheduledBy: 'anna', data: 1 },
    ]);
    await jobs.reschedule('a', null);
    await fixture.until('03:00:25');
    expect(await runHistory(admin, 'a')).toEqual(['03:00:05 manual 1 done', '03:00:10 cron 1 done']);
    await jobs.remove('a');
    await expect(jobs.runs('a')).rejects.toMatchObject({ code: 'JOB_NOT_FOUND' });
  });

  it('is retried, reported after its last attempt, and can be rerun', async () => {
    await fixture.apps.start(Reports);
    work = ({ attempt }) => attempt < 3 && Promise.reject(new Error('no mail server'));
    await jobs.schedule('a', { ...DAILY, retry: { times: 1, backoff: '2s' } });
    await fixture.until('03:00:05');
    expect(fixture.alerts).toMatchObject([
      { attempt: 2, error: 'no mail server', stack: expect.any(String) },
    ]);
    expect(await names({ state: 'failed' })).toEqual(['a']);
    await jobs.rerun(`a@${at('03:00:00')}`);
    await fixture.apps.pass(0);
    expect([fixture.ran, await names({ state: 'failed' })]).toEqual([Array(3).fill('a 03:00:00'), []]);
  });

  it.each([
    ['cancel', {}, 'done'],
    ['atMost', { atMost: '3s' }, 'timed-out'],
  ] as const)('is signalled by %s', async (how, options, outcome) => {
    await fixture.apps.start(Reports);
    work = ({ signal }) => once(signal, 'abort');
    await jobs.schedule('a', { ...DAILY, ...options });
    await fixture.until('03:00:01');
    if (how === 'cancel') await jobs.cancel(`a@${at('03:00:00')}`);
    await fixture.until('03:00:06');
    expect(await runHistory(admin, 'a')).toEqual([`03:00:00 cron 1 ${outcome}`]);
  });

  it.each([
    ['allow', ['running', 'running']],
    ['skip', ['running', 'skipped']],
    ['queue', ['running']],
  ] as const)("follows overlap: '%s' across instances", async (overlap, during) => {
    const gate = new Gate();
    work = () => gate.opened;
    for (const _ of [1, 2]) await fixture.apps.start(Reports);
    await jobs.schedule('a', { ...DAILY, cron: '0,5 0 3 * * *', overlap });
    await fixture.until('03:00:40');
    expect((await jobs.runs('a')).map(({ outcome }) => outcome).reverse()).toEqual(during);
    gate.open();
    await fixture.apps.pass(0);
    expect([fixture.ran.length, alerts()]).toEqual([overlap === 'skip' ? 1 : 2, []]);
  });

  it.each([
    ['last', ['03:20:00'], 'No instance ran it or the one before it, starting at 2026-06-01T03:00:00Z.'],
    ['all', ['03:00:00', '03:10:00', '03:20:00'], undefined],
    ['skip', [], 'No instance ran it or the 2 ticks before it, starting at 2026-06-01T03:00:00Z.'],
  ] as const)("follows misfire: '%s' after downtime", async (misfire, ran, error) => {
    await jobs.schedule('a', { ...DAILY, cron: '*/10 3 * * *', misfire });
    await fixture.apps.stop(admin);
    await fixture.apps.leapTo(at('03:27:00'));
    await fixture.apps.start(Reports);
    await fixture.apps.pass(1_000);
    expect([fixture.ran, fixture.alerts[0]?.error]).toEqual([
      ran.map((time) => `a ${time}`),
      error && expect.stringContaining(error),
    ]);
  });

  it('still runs the tick that was due when its schedule changed', async () => {
    await jobs.schedule('a', DAILY);
    await fixture.until('03:00:05');
    await jobs.schedule('a', { ...DAILY, cron: '3,8 0 3 * * *' });
    await fixture.apps.start(Reports);
    await fixture.until('03:00:10');
    expect(fixture.ran).toEqual(['a 03:00:00', 'a 03:00:08']);
  });
});

describe('a one-off job', () => {
  it('is reported once while it has no handler, then runs, and is deleted a day later', async () => {
    const { apps } = fixture;
    const options = { handler: 'report', at: new Date(at('03:00:00')) };
    await jobs.schedule('a', options);
    await fixture.until('03:01:00');
    expect(fixture.alerts).toMatchObject([
      { job: 'a', outcome: 'missed', error: expect.stringContaining('"report"') },
    ]);
    await apps.leapTo(at('09:00:00'));
    await apps.start(Reports);
    await jobs.schedule('a', options);
    await apps.pass(5_000);
    expect([fixture.ran, await names(), await names({ state: 'finished' })]).toEqual([
      ['a 03:00:00'],
      [],
      ['a'],
    ]);
    await apps.leapTo('2026-06-02T09:01:00Z');
    await apps.pass(10_000);
    expect([await names({ state: 'finished' }), alerts()]).toEqual([[], ['a missed']]);
  });

  it('does not run twice when the report of its missing handler is rerun', async () => {
    const { apps } = fixture;
    await jobs.schedule('a', DAILY);
    await fixture.until('03:01:00');
    await apps.start(Reports);
    await apps.pass(5_000);
    const refusal: unknown = await jobs.rerun(fixture.alerts[0]?.id ?? '').catch((error: unknown) => error);
    await apps.pass(5_000);
    expect([fixture.ran, refusal]).toMatchObject([['a 03:00:00'], { code: 'JOB_RERUN_REFUSED' }]);
  });

  it('does not run at a time from which it was postponed', async () => {
    await jobs.schedule('a', { handler: 'report', at: at('02:59:00') });
    await jobs.schedule('a', { handler: 'report', at: at('03:00:00') });
    await fixture.apps.start(Reports);
    await fixture.until('03:00:05');
    expect(fixture.ran).toEqual(['a 03:00:00']);
  });
});

describe('a run whose instance ends', () => {
  it.each<[string, Partial<ScheduleOptions>, number, string[]]>([
    ['crash', {}, 1, ['a died']],
    ['shutdown', {}, 1, ['a failed']],
    ['crash', { onCrash: 'retry' }, 2, []],
    ['shutdown', { retry: { times: 1 } }, 2, []],
  ])('by a %s, with %j, has %i attempts', async (end, options, attempts, expected) => {
    const { apps } = fixture;
    work = ({ attempt }) => attempt === 1 && new Gate().opened;
    const one = await apps.start(Reports);
    await jobs.schedule('a', { ...DAILY, ...options });
    await fixture.until('03:00:01');
    if (end === 'crash') apps.cut(one);
    else await apps.stop(one);
    await apps.start(Reports);
    await fixture.until('03:01:00');
    expect([fixture.ran.length, alerts()]).toEqual([attempts, expected]);
  });
});

it("a partitioned run that throws at its signal is not reported if onCrash: 'retry' repeats it", async () => {
  const { apps } = fixture;
  work = async ({ attempt, signal }) => {
    if (attempt === 1) await once(signal, 'abort');
    signal.throwIfAborted();
  };
  const one = await apps.start(Reports);
  await jobs.schedule('a', { ...DAILY, onCrash: 'retry' });
  await fixture.until('03:00:01');
  apps.cut(one);
  await apps.start(Reports);
  await fixture.until('03:00:40');
  apps.heal(one);
  await fixture.until('03:01:20');
  expect([fixture.ran.length, alerts()]).toEqual([2, []]);
});

it('a burst waits for free slots, and a deployment during it loses nothing', async () => {
  const { apps } = fixture;
  let inside = 0;
  let most = 0;
  work = async () => {
    most = Math.max(most, ++inside);
    await sleep(admin.clock, 1_000);
    inside--;
  };
  await Promise.all(Array.from({ length: 120 }, (_, nth) => jobs.schedule(`job:${nth}`, DAILY)));
  const old = [await apps.start(Reports), await apps.start(Reports)];
  await fixture.until('03:00:03');
  for (const replica of old) {
    await apps.stop(replica);
    await apps.start(Reports);
  }
  await fixture.until('03:01:00');
  expect([fixture.ran.length, new Set(fixture.ran).size, most, alerts()]).toEqual([120, 120, 4, []]);
});

it.each([1, 2])('a lost response to write %i of a run causes neither a loss nor a repeat', async (lost) => {
  await fixture.apps.start(Reports);
  await jobs.schedule('a', DAILY);
  const { write } = MemoryScheduleStore.prototype;
  let count = 0;
  jest.spyOn(MemoryScheduleStore.prototype, 'write').mockImplementation(async function (
    this: unknown,
    changes,
  ) {
    const results = await write.call(this, changes);
    if (++count === lost) throw new BackendError('the connection is cut', 'unknown');
    return results;
  });
  await fixture.until('03:00:40');
  expect([fixture.ran.length, await runHistory(admin, 'a')]).toEqual([1, ['03:00:00 cron 1 done']]);
});

it.each(['read', 'write'] as const)(
  'a job whose %s the server denies fails only its own caller',
  async (method) => {
    await jobs.schedule('first', DAILY);
    const original = MemoryScheduleStore.prototype[method];
    jest.spyOn(MemoryScheduleStore.prototype, method).mockImplementation(async function (
      this: unknown,
      items: unknown,
    ) {
      if (JSON.stringify(items).includes('refused')) throw new BackendError('it is refused', 'denied');
      return Reflect.apply(original, this, [items]) as Promise<never>;
    });
    const results = await Promise.allSettled(['a', 'refused', 'b'].map((name) => jobs.schedule(name, DAILY)));
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
  },
);

it('schedules are listed in pages, by prefix, handler and state', async () => {
  for (const name of ['a:1', 'a:2', 'a:3', 'b:1']) await jobs.schedule(name, DAILY);
  await jobs.schedule('a:4', { ...DAILY, handler: 'sync' });
  await jobs.pause('a:2');
  const first = await jobs.schedules({ prefix: 'a:', limit: 3 });
  expect([first.jobs.length, await names({ prefix: 'a:', after: first.next })]).toEqual([3, ['a:4']]);
  expect([await names({ handler: 'sync' }), await names({ state: 'paused' }), await jobs.list()]).toEqual([
    ['a:4'],
    ['a:2'],
    [],
  ]);
});

describe('a handler', () => {
  it('takes jobs only on the leader under @LeaderOnly, and is skipped by a busy @Locked', async () => {
    class Guarded {
      @JobHandler('report')
      @LeaderOnly()
      @Locked('customer:<run.data>', { wait: 0, onBusy: 'skip' })
      async send(run: JobContext): Promise<void> {
        fixture.handler(run);
      }
    }
    await fixture.apps.start(Guarded);
    await fixture.apps.start(Guarded);
    await using _held = await admin.locks.acquire('customer:0');
    for (let data = 0; data < 30; data++) await jobs.schedule(`job:${data}`, { ...DAILY, data });
    await fixture.until('03:00:10');
    expect([fixture.ran.length, await runHistory(admin, 'job:0')]).toEqual([29, ['03:00:00 cron 1 skipped']]);
  });

  it('is reported if its lock service does not exist', async () => {
    class Lost {
      @JobHandler('report', { locks: 'billing' })
      run(): void {}
    }
    await fixture.apps.start(Lost);
    expect(fixture.logged).toContainEqual(
      expect.stringContaining(
        'Lost.run will never be called: @JobHandler needs LockModule.forRoot({ name: "billing" })',
      ),
    );
  });

  it('needs no ScheduleModule', async () => {
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot()],
      providers: [Reports],
    }).compile();
    const ran = new Gate();
    work = () => ran.open();
    await module.init();
    await module.get(JobService).schedule('a', { ...DAILY, timeZone: 'Asia/Tokyo' });
    await module.get(JobService).trigger('a');
    await ran.opened;
    await module.close();
    expect(fixture.ran).toHaveLength(1);
  });

  it('is refused at startup if its name is taken, or no records are kept', async () => {
    class Twin {
      @JobHandler('report')
      run(): void {}
    }
    await expect(fixture.apps.start(Reports, Twin)).rejects.toThrow(
      'Reports.send and Twin.run are both the job handler "report"',
    );
    fixture.apps.records = false;
    await expect(fixture.apps.start(Twin)).rejects.toThrow(
      'Twin.run is a job handler, which requires job records',
    );
  });
});
