import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { JobHandler, Locked, OncePerTick, type JobContext, type ScheduleOptions } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { MemoryScheduleStore } from '../../../lib/jobs/stored/stores/memory/memory-schedule-store.js';
import { BackendError } from '../../../lib/spi/backend-error.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { at, ClusterFixture, hang, timeOf } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const RETRY = { retry: { times: 2, backoff: '8s' } };
const fixture = new ClusterFixture();
/** Such as `03:00:00 old #1`: the tick, the data and the attempt. */
let calls: string[];
let work: (run: JobContext, instance: Instance) => unknown;
let admin: Instance;

beforeEach(async () => {
  calls = [];
  work = () => undefined;
  admin = await fixture.start();
});

function start(...guards: MethodDecorator[]): Promise<Instance> {
  return fixture.start((instance) => [
    providerWith([JobHandler('work'), ...guards], (run: JobContext) => {
      calls.push(`${timeOf(run.tick)} ${String(run.data)} #${run.attempt}`);
      return work(run, instance);
    }),
  ]);
}

const schedule = (time: string, data: string, options: Partial<ScheduleOptions> = {}): Promise<void> =>
  admin.jobs.schedule('a', { handler: 'work', at: at(time), data, ...options });
const failIf =
  (data: string, afterMs = 0): typeof work =>
  async (run, instance) => {
    await sleep(instance, afterMs);
    if (run.data === data) throw new Error('the provider is down');
  };

async function stateOf(): Promise<string | undefined> {
  const pages = [await admin.jobs.schedules(), await admin.jobs.schedules({ state: 'finished' })];
  return pages.flatMap(({ jobs }) => jobs)[0]?.state;
}

describe('a one-off job that is postponed', () => {
  it.each<[string, typeof work]>([
    ['has a retry pending', failIf('old')],
    ['fails afterwards', failIf('old', 3_000)],
    [
      'crashes afterwards',
      ({ data }, instance) =>
        data === 'old' &&
        sleep(instance, 3_000)
          .then(() => instance.crash())
          .then(hang),
    ],
  ])('does not run early if its old run %s', async (_what, how) => {
    work = how;
    await start();
    await start();
    await schedule('03:00:00', 'old', RETRY);
    await fixture.until('03:00:01');
    await schedule('03:02:00', 'new', RETRY);
    await fixture.until('03:01:59');
    expect([calls, await stateOf()]).toEqual([['03:00:00 old #1'], 'scheduled']);
    expect((await admin.jobs.runs('a'))[0]).toMatchObject({
      attempt: 2,
      outcome: 'skipped',
      reason: 'replaced',
    });
    await fixture.until('03:02:05');
    expect([calls.slice(1), await stateOf(), fixture.alerts.length]).toEqual([
      ['03:02:00 new #1'],
      'finished',
      1,
    ]);
  });

  it.each<[string, Partial<ScheduleOptions>, Partial<ScheduleOptions>]>([
    ['to a pattern', { at: at('03:00:00') }, { cron: '0 9 * * *' }],
    ['from a pattern', { cron: '0 0 * * * *' }, { at: at('09:00:00') }],
  ])('%s does not run early either', async (_what, before, after) => {
    work = failIf('old');
    await start();
    await admin.jobs.schedule('a', { handler: 'work', data: 'old', ...RETRY, ...before });
    await fixture.until('03:00:01');
    await admin.jobs.schedule('a', { handler: 'work', data: 'new', ...RETRY, ...after });
    await fixture.until('03:00:30');
    expect(calls).toEqual(['03:00:00 old #1']);
  });

  it('does not run early if the start of its old run was not acknowledged', async () => {
    await start();
    await schedule('03:00:00', 'old');
    const { write } = MemoryScheduleStore.prototype;
    jest.spyOn(MemoryScheduleStore.prototype, 'write').mockImplementationOnce(async function (
      this: unknown,
      changes,
    ) {
      await write.call(this, changes);
      await schedule('03:02:00', 'new');
      throw new BackendError('the connection is cut', 'unknown');
    });
    await fixture.until('03:02:05');
    expect([calls, fixture.alerts]).toEqual([['03:02:00 new #1'], []]);
  });

  it('and moved back runs again unless it has succeeded with that data', async () => {
    work = failIf('first');
    await start();
    for (const data of ['first', 'second', 'second']) {
      await schedule('09:00:00', data, RETRY);
      await schedule('02:59:00', data, RETRY);
      await fixture.pass(1_000);
    }
    await fixture.pass(20_000);
    expect([calls, await stateOf()]).toEqual([['02:59:00 first #1', '02:59:00 second #1'], 'finished']);
  });
});

describe('a one-off job that gets new data for the same time', () => {
  it.each<[string, typeof work, string[]]>([
    ['has finished', () => undefined, ['old #1', 'new #1']],
    ['is running', (_run, instance) => sleep(instance, 3_000), ['old #1', 'new #1']],
    ['is running and then fails', failIf('old', 3_000), ['old #1', 'new #1']],
    ['has a retry pending', failIf('old'), ['old #1', 'new #2']],
  ])('runs once with that data if it %s', async (_what, how, expected) => {
    work = how;
    await start();
    await schedule('03:00:00', 'old', RETRY);
    await fixture.until('03:00:01');
    await schedule('03:00:00', 'new', RETRY);
    await fixture.until('03:00:30');
    expect([calls, await stateOf()]).toEqual([expected.map((call) => `03:00:00 ${call}`), 'finished']);
    expect((await admin.jobs.runs('a'))[0]?.tick).toEqual(new Date(at('03:00:00')));
  });

  it('does not run again for other options, or after an override is reset', async () => {
    await start();
    await schedule('03:00:00', 'old');
    await fixture.until('03:00:01');
    await schedule('03:00:00', 'old', RETRY);
    await admin.jobs.reschedule('a', { cron: '0 9 * * *' });
    await admin.jobs.reschedule('a', null);
    await fixture.pass(10_000);
    expect([calls.length, await stateOf()]).toEqual([1, 'finished']);
  });
});

describe('a one-off job', () => {
  it.each(['skip', 'queue'] as const)("with overlap: '%s' waits for its earlier run", async (overlap) => {
    work = (_run, instance) => sleep(instance, 25_000);
    await start();
    await start();
    await schedule('03:00:00', 'old', { overlap });
    await fixture.until('03:00:01');
    await schedule('03:00:02', 'new', { overlap });
    await fixture.until('03:00:24');
    expect(calls).toHaveLength(1);
    await fixture.until('03:00:26');
    expect([calls[1], fixture.alerts]).toEqual(['03:00:02 new #1', []]);
  });

  it('is reported after five minutes behind a run that hangs', async () => {
    work = hang;
    await start();
    await schedule('03:00:00', 'old', { overlap: 'queue' });
    await fixture.until('03:00:01');
    await schedule('03:00:02', 'new', { overlap: 'queue' });
    await fixture.until('03:05:15');
    expect(fixture.reported).toEqual(['a skipped blocked']);
  });

  it('keeps a retry that is due during a pause', async () => {
    work = ({ attempt }) => attempt === 1 && Promise.reject(new Error('the provider is down'));
    await start();
    await schedule('03:00:00', 'old', RETRY);
    await fixture.until('03:00:01');
    await admin.jobs.pause('a');
    await fixture.until('03:00:30');
    await admin.jobs.resume('a');
    await fixture.pass(1_000);
    expect([calls, await stateOf()]).toEqual([['03:00:00 old #1', '03:00:00 old #2'], 'finished']);
  });

  it.each([
    [{}, [], ['a skipped guard'], 'failed'],
    [RETRY, ['03:00:00 old #2'], [], 'finished'],
  ])(
    'that a busy lock skips, with %j, is retried or reported',
    async (options, expected, reported, state) => {
      await start(Locked('key', { wait: 0, onBusy: 'skip' }));
      const lease = await admin.locks.acquire('key');
      await schedule('03:00:00', 'old', options);
      await fixture.until('03:00:05');
      await lease.release();
      await fixture.until('03:00:20');
      expect([calls, fixture.reported, await stateOf()]).toEqual([expected, reported, state]);
    },
  );

  it.each([
    ['@Locked', [Locked('key')]],
    ['@OncePerTick', [OncePerTick(), Locked('key', { wait: 0, onBusy: 'skip' })]],
  ])('under @Cron and %s is reported if a busy lock skips it', async (_kind, guards) => {
    await using _held = await admin.locks.acquire('key');
    for (const _ of [1, 2])
      await fixture.start(() => [providerWith([Cron(new Date(at('03:00:00'))), ...guards], () => undefined)]);
    await fixture.until('03:00:40');
    expect(fixture.reported).toEqual(['Job.run skipped guard']);
  });

  it('is reported if it fails before its cancellation, which prevents the retry, has reached it', async () => {
    work = failIf('old', 200);
    await start();
    await schedule('03:00:01', 'old', RETRY);
    await fixture.until('03:00:01.100');
    await admin.jobs.cancel('a@2026-06-01T03:00:01Z');
    await fixture.until('03:00:20');
    expect([calls.length, fixture.reported]).toEqual([1, ['a failed error']]);
  });

  it('that is removed and created again during its run is not ended by that run', async () => {
    work = (run, instance) =>
      run.data === 'old' ? sleep(instance, 3_000) : failIf('new', 5_000)(run, instance);
    await start();
    await schedule('03:00:00', 'old');
    await fixture.until('03:00:01');
    await admin.jobs.remove('a');
    await schedule('03:00:00', 'new');
    await fixture.until('03:00:30');
    expect([calls.length, fixture.reported, await stateOf()]).toEqual([2, ['a failed error'], 'failed']);
  });
});
