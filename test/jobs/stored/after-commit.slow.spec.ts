import { beforeEach, describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import {
  JobHandler,
  JobService,
  LockConfigurationError,
  trackTransaction,
  type JobContext,
} from 'nestjs-interlock';
import { LockTestingModule } from 'nestjs-interlock/testing';
import { activeTransactions } from '../../../lib/core/boundaries/transaction-tracking.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { jobsOf } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';

const fixture = new JobFixture();
const NOW = { handler: 'report', at: '2026-06-01T02:59:00Z' };
const DAILY = { handler: 'report', cron: '0 9 * * *', timeZone: 'UTC' };
const JOIN = { transaction: true };
const connection = {};
let app: LeaderApp;
let jobs: JobService;

class Reports {
  @JobHandler('report')
  async send(run: JobContext): Promise<void> {
    fixture.ran.push(run.name);
  }
}

function commit<T>(work: (client: object) => Promise<T>, client = {}): Promise<T> {
  return trackTransaction({ connection, transaction: (run) => run(client) }, work);
}

async function rollBack(work: (client: object) => Promise<unknown>): Promise<void> {
  const failing = commit(async (client) => {
    await work(client);
    throw new Error('declined');
  });
  await expect(failing).rejects.toThrow('declined');
}

/** Advances the clock until the promise has settled. */
async function passing<T>(promise: Promise<T>): Promise<T> {
  const settled = Promise.allSettled([promise]);
  while (!(await Promise.race([settled, fixture.apps.pass(500)])));
  return promise;
}

const states = async (): Promise<string[]> =>
  (await jobs.schedules()).jobs.map(({ job, state, pattern }) => `${job} ${state} ${pattern}`);
const lines = (text: string): string[] => fixture.logged.filter((line) => line.includes(text));

beforeEach(async () => {
  app = await fixture.apps.start(Reports);
  jobs = jobsOf(app);
  await jobs.schedule('billing', DAILY);
});

describe('a change in a transaction on another server', () => {
  const changeAll = async (transaction: object | boolean): Promise<string> => {
    await jobs.schedule('welcome', { ...NOW, transaction });
    await jobs.remove('billing', { transaction });
    await jobs.schedule('a', { ...DAILY, transaction });
    await jobs.reschedule('a', { cron: '0 10 * * *' }, { transaction });
    await jobs.pause('a', { transaction });
    await jobs.resume('paused', { transaction });
    return jobs.trigger('a', { transaction, by: 'ada' });
  };
  const BEFORE = ['billing scheduled 0 9 * * *', 'paused paused 0 9 * * *'];

  beforeEach(async () => {
    await jobs.schedule('paused', DAILY);
    await jobs.pause('paused');
  });

  it.each([
    ['true', () => true],
    ['its object', (client: object) => client],
    ['a repository of it', (client: object) => ({ manager: client })],
  ])('is made with the commit and not before, given %s', async (_, optionOf) => {
    const id = await commit(async (client) => {
      const triggered = await changeAll(optionOf(client));
      await fixture.apps.pass(5_000);
      expect([await states(), fixture.ran]).toEqual([BEFORE, []]);
      return triggered;
    });
    await fixture.apps.pass(0);
    expect(await states()).toEqual(['a paused 0 10 * * *', 'paused scheduled 0 9 * * *']);
    expect([fixture.ran.toSorted(), fixture.logged]).toEqual([['a', 'welcome'], []]);
    expect(await jobs.run(id)).toMatchObject({ outcome: 'done', by: 'ada' });
  });

  it('is dropped by a rollback', async () => {
    await rollBack(() => changeAll(true));
    await fixture.apps.pass(5_000);
    expect([await states(), fixture.ran, fixture.logged]).toEqual([BEFORE, [], []]);
  });
});

describe('the transaction option', () => {
  it('follows a savepoint that is rolled back', async () => {
    await commit(async () => {
      await jobs.schedule('kept', { ...NOW, ...JOIN });
      const savepoint = activeTransactions()[0]?.savepoint();
      await jobs.schedule('undone', { ...NOW, ...JOIN });
      await savepoint?.end('rolled-back');
    });
    await fixture.apps.pass(0);
    expect(fixture.ran).toEqual(['kept']);
  });

  it('keeps the order of calls that are not awaited', async () => {
    const calls: Promise<void>[] = [];
    await commit(async () => {
      calls.push(
        jobs.remove('billing', JOIN),
        jobs.schedule('billing', { ...DAILY, cron: '0 8 * * *', ...JOIN }),
      );
      calls.push(jobs.schedule('a', { ...DAILY, ...JOIN }), jobs.remove('a', JOIN), jobs.remove('a', JOIN));
    });
    await Promise.all(calls);
    expect([await states(), fixture.logged]).toEqual([['billing scheduled 0 8 * * *'], []]);
  });

  it('applies to a registered job', async () => {
    await jobs.register('sync', { cron: '0 9 * * *' }, () => undefined);
    await rollBack(() => jobs.remove('sync', JOIN));
    expect(await jobs.list()).toHaveLength(1);
    await commit(() => jobs.remove('sync', JOIN));
    expect(await jobs.list()).toEqual([]);
  });

  it('fails while the caller can still roll back, for a bad argument or an unknown job', async () => {
    await commit(async () => {
      await expect(jobs.remove('other', JOIN)).rejects.toMatchObject({ code: 'JOB_NOT_FOUND' });
      await expect(jobs.pause('billing', { ...JOIN, by: '' })).rejects.toThrow('by is');
      await expect(jobs.reschedule('billing', { cron: '61 * * * *' }, JOIN)).rejects.toThrow('is invalid');
      await expect(jobs.schedule('a', { ...DAILY, cron: '0 10 * * ? *', ...JOIN })).rejects.toThrow('AWS');
    });
    expect([await states(), fixture.logged]).toEqual([['billing scheduled 0 9 * * *'], []]);
  });

  it.each([
    [true, 'no tracked transaction'],
    [{ query: async () => undefined }, 'it is not tracked'],
    ['yes', 'expected true, false'],
    [null, 'expected true, false'],
  ])('refuses %j outside a tracked transaction', async (transaction, message) => {
    const refusal = jobs.remove('billing', { transaction: transaction as object });
    await expect(refusal).rejects.toThrow(LockConfigurationError);
    await expect(refusal).rejects.toThrow(message);
    expect(await states()).toHaveLength(1);
  });

  it('logs a change whose commit was not confirmed, and does not make it', async () => {
    const transaction = async <T>(run: (client: object) => Promise<T>): Promise<T> => {
      await run({});
      throw new Error('connection lost');
    };
    await expect(
      trackTransaction({ connection, transaction }, () => jobs.remove('billing', JOIN)),
    ).rejects.toThrow('lost');
    expect(await states()).toHaveLength(1);
    expect(fixture.logged).toEqual([expect.stringMatching(/Did not remove the job "billing".* unknown/)]);
  });
});

describe('a committed change while the lock server is unreachable', () => {
  beforeEach(async () => {
    const committing = commit(async () => {
      await jobs.schedule('a', { ...DAILY, ...JOIN });
      fixture.apps.cut(app, 'records');
      return 'committed';
    });
    expect(await passing(committing)).toBe('committed');
  });

  it('is written when the server returns', async () => {
    await fixture.apps.pass(20_000);
    fixture.apps.heal(app);
    await fixture.apps.pass(15_000);
    expect(await states()).toContain('a scheduled 0 9 * * *');
  });

  it('does not undo a later call', async () => {
    fixture.apps.heal(app);
    await passing(jobs.remove('a'));
    await fixture.apps.pass(15_000);
    expect(await states()).toEqual(['billing scheduled 0 9 * * *']);
  });

  it('is logged as lost at shutdown', async () => {
    await fixture.apps.stop(app);
    expect(lines('although its transaction has committed')).toEqual([
      expect.stringContaining('schedule the job "a"'),
    ]);
  });

  it('is logged as lost after ten minutes', async () => {
    await fixture.apps.leapTo('2026-06-01T03:11:00Z');
    await fixture.apps.pass(15_000);
    expect(lines('although its transaction has committed')).toHaveLength(1);
  });
});

describe('a call inside a transaction without the option', () => {
  it('takes effect at once, and warns once for each method', async () => {
    await rollBack(async () => {
      for (const name of ['a', 'b']) await jobs.schedule(name, DAILY);
      for (const method of ['pause', 'resume', 'trigger', 'remove'] as const) await jobs[method]('a');
      await jobs.reschedule('b', null);
    });
    expect(await states()).toEqual(['b scheduled 0 9 * * *', 'billing scheduled 0 9 * * *']);
    expect(fixture.logged.map((line) => /JobService\.(\w+).*inside a transaction/.exec(line)?.[1])).toEqual([
      'schedule',
      'pause',
      'resume',
      'trigger',
      'remove',
      'reschedule',
    ]);
  });

  it('does not warn with transaction: false', async () => {
    await rollBack(() => jobs.remove('billing', { transaction: false }));
    expect([await states(), fixture.logged]).toEqual([[], []]);
  });
});

it('pass-through locks follow a tracked transaction, and accept a mocked one', async () => {
  const module = await Test.createTestingModule({ imports: [LockTestingModule.passThrough()] }).compile();
  await module.init();
  jobs = module.get(JobService);
  await rollBack(() => jobs.schedule('undone', { ...DAILY, ...JOIN }));
  await commit(async () => {
    await jobs.schedule('removed', { ...DAILY, ...JOIN });
    await jobs.remove('removed', JOIN);
  });
  await jobs.schedule('a', { ...DAILY, ...JOIN });
  await jobs.schedule('b', { ...DAILY, transaction: {} });
  expect(await states()).toEqual(['a scheduled 0 9 * * *', 'b scheduled 0 9 * * *']);
  await module.close();
});
