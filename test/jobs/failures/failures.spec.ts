import { describe, expect, it } from '@jest/globals';
import type { JobService } from 'nestjs-interlock';
import { OutputState } from '../../../lib/jobs/records/state/output-state.js';
import { Gate } from '../../support/gate.js';
import { jobsOf, runHistory } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';

const fixture = new JobFixture();
const RUN = 'load@2026-06-01T03:00:00Z';

/** Work that fails the first `times` times. */
function failing(times = Infinity): () => void {
  let calls = 0;
  return function parseInvoiceRow() {
    if (calls++ < times) throw new TypeError('fetch failed', { cause: new Error('certificate has expired') });
  };
}

async function runLoad(
  options: Parameters<JobFixture['job']>[2],
  ...others: ReturnType<JobFixture['job']>[]
) {
  const replica = await fixture.apps.start(fixture.job('load', '0 3 * * *', options), ...others);
  await fixture.until('03:00:00');
  await fixture.apps.fire('load', replica);
  return { replica, jobs: jobsOf(replica) };
}

describe('the error of a run', () => {
  it('reaches the log, the listener and the record with its stack and cause', async () => {
    await runLoad({ work: failing(), retry: { times: 1, backoff: '1s' } });
    await fixture.apps.pass(2_000);
    const stack = expect.stringMatching(/parseInvoiceRow.*Caused by: Error: certificate has expired/s);
    const error = 'fetch failed: certificate has expired';
    expect(fixture.logged).toContainEqual(stack);
    expect(fixture.alerts).toMatchObject([{ error, stack }]);
    expect(await jobsOf(await fixture.apps.start()).run(RUN)).toMatchObject({ error, stack });
  });

  const circular = new Error('loop');
  circular.cause = circular;
  it.each([
    ['AggregateError: refused', new AggregateError([new Error('refused')], '')],
    ['no such customer', { message: 'no such customer', token: 'secret' }],
    ['loop', circular],
  ])('is recorded as "%s"', async (error, thrown: unknown) => {
    const { jobs } = await runLoad({
      work: () => {
        throw thrown;
      },
    });
    expect(await jobs.runs('load')).toMatchObject([{ error }]);
  });

  it('is passed to @OnJobFailed where no records are kept', async () => {
    fixture.apps.records = false;
    await runLoad({ work: failing() });
    expect(fixture.alerts).toMatchObject([{ id: RUN, outcome: 'failed' }]);
    expect(fixture.logged).toContainEqual(expect.stringContaining('@OnJobFailed is called only for'));
  });
});

describe('the log of a run', () => {
  it('is readable during the run, and keeps the latest lines', async () => {
    const gate = new Gate();
    const work = async ({ current }: JobService): Promise<void> => {
      current?.log('started é\n');
      await gate.opened;
      for (let row = 1; row <= 500; row++) current?.log(`row ${row}`);
    };
    const { jobs } = await runLoad({ work });
    await fixture.apps.pass(4_000);
    expect(await jobs.run(RUN)).toMatchObject({ log: [{ message: 'started é\n' }], droppedLines: 0 });
    gate.open();
    await fixture.apps.pass(0);
    const run = await jobs.run(RUN);
    expect([run?.log.length, run?.log.at(-1)?.message, run?.droppedLines]).toEqual([100, 'row 500', 401]);
  });

  it('is bounded per job, and kept longer for failures', () => {
    const state = new OutputState(undefined);
    state.apply(0, { type: 'output', id: 'failed', lines: [], stack: 'trace' });
    for (let run = 0; run < 50; run++)
      state.apply(0, { type: 'output', id: `${run}`, lines: [[0, 0, 'x'.repeat(8_000)]] });
    expect(state.snapshot.length).toBeLessThanOrEqual(100_000);
    expect([state.of('failed')?.stack, state.of('49')?.id]).toEqual(['trace', '49']);
  });
});

describe('rerun', () => {
  it('repeats the same tick until it succeeds, merging concurrent requests', async () => {
    const { replica, jobs } = await runLoad({ work: failing(2) });
    for (const attempt of [2, 3]) {
      expect(await Promise.all([jobs.rerun(RUN), jobs.rerun(RUN)])).toEqual([
        `${RUN}#${attempt}`,
        `${RUN}#${attempt}`,
      ]);
      await fixture.apps.pass(4_000);
    }
    expect(new Set(fixture.ran)).toEqual(new Set(['load 03:00:00']));
    expect(await runHistory(replica, 'load')).toEqual([
      '03:00:00 cron 1 failed',
      '03:00:00 manual 2 failed',
      '03:00:00 manual 3 done',
    ]);
    await expect(jobs.rerun(RUN)).rejects.toThrow('already succeeded');
  });

  it('resolves a missed tick, which a late timer then does not run again', async () => {
    const replica = await fixture.apps.start(fixture.job('load', '0 3 * * *'));
    await fixture.until('03:00:30');
    const resolvedBy = await jobsOf(replica).rerun(RUN);
    await fixture.apps.pass(4_000);
    expect(await jobsOf(replica).run(RUN)).toMatchObject({ outcome: 'missed', resolvedBy });
    await fixture.apps.fire('load', replica);
    expect(fixture.ran).toEqual(['load 03:00:00']);
  });

  it('is refused while a retry is listed as pending', async () => {
    const { jobs } = await runLoad({ work: failing(), retry: { times: 1, backoff: '1m' } });
    expect(await jobs.list()).toMatchObject([
      { pending: [{ id: `${RUN}#2`, cause: 'retry', dueAt: new Date('2026-06-01T03:01:00Z') }] },
    ]);
    await expect(jobs.rerun(RUN)).rejects.toMatchObject({ code: 'JOB_RERUN_REFUSED' });
  });
});

describe('a dependent job', () => {
  it.each(['trigger', 'rerun'] as const)(
    'is reported when skipped, and runs again after a repair with %s',
    async (repair) => {
      const { replica, jobs } = await runLoad(
        { work: failing(1) },
        fixture.job('report', '* * * * *', { after: 'load' }),
      );
      await fixture.apps.fire('report', replica);
      await fixture.apps.pass(5_000);
      await jobs[repair](repair === 'rerun' ? RUN : 'load');
      await fixture.until('03:01:00');
      await fixture.apps.fire('report', replica);
      await fixture.apps.pass(5_000);
      expect(await runHistory(replica, 'report')).toEqual([
        '03:00:00 after 1 skipped',
        '03:01:00 after 1 done',
      ]);
      expect(fixture.alerts).toMatchObject([{ job: 'load' }, { job: 'report', outcome: 'skipped' }]);
    },
  );

  it('warns once about an unknown dependency, and reports its ticks', async () => {
    const replica = await fixture.apps.start(fixture.job('report', '* * * * *', { after: 'renamed' }));
    for (const time of ['03:00:00', '03:01:00']) {
      await fixture.until(time);
      await fixture.apps.fire('report', replica);
    }
    expect(fixture.logged.filter((line) => line.includes('no live instance has that job'))).toHaveLength(1);
    expect(fixture.alerts).toMatchObject([{ error: expect.stringContaining('waiting for renamed') }]);
  });
});

describe('a job that was removed from the code', () => {
  it('warns when triggered, and can be deleted with its pending run', async () => {
    const { apps } = fixture;
    const { replica } = await runLoad({ work: failing() });
    const jobs = jobsOf(await apps.start());
    await expect(jobs.remove('load')).rejects.toMatchObject({ code: 'JOB_IN_USE' });
    await apps.stop(replica);
    await jobs.trigger('load');
    expect(fixture.logged).toContainEqual(expect.stringContaining('pending until one starts'));
    await jobs.remove('load');
    expect(await jobs.list()).toEqual([]);
    const rolledBack = await apps.start(fixture.job('load', '0 3 * * *'));
    await apps.pass(5_000);
    expect(await runHistory(rolledBack, 'load')).toEqual([]);
  });
});
