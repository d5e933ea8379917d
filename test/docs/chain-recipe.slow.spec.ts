/** The guide's chain of one-off jobs, with a period of 15 minutes instead of 15 days. */
import type { Type } from '@nestjs/common';
import { expect, jest, test } from '@jest/globals';
import { JobHandler, type JobContext } from 'nestjs-interlock';
import type { Instance } from '../models/jobs/cluster.js';
import { at, ClusterFixture, hang, timeOf } from '../jobs/support/cluster-fixture.js';
import { importSnippet } from './import-snippet.js';

const { ReportCycles } = await importSnippet<{
  ReportCycles: Type<{ startAt(customer: string, at: Date): Promise<void> }>;
}>('stored-jobs', 'Repeat every 15 days from a start date', (code) => code.replace('24 * 60 * ', ''));
const DATES = ['03:01:00', '03:16:00', '03:31:00'];
const fixture = new ClusterFixture();

function startInstance(failingDate?: string): Promise<Instance> {
  class Reports {
    @JobHandler('report')
    async send({ tick }: JobContext): Promise<void> {
      fixture.ran.push(timeOf(tick));
      if (timeOf(tick) === failingDate) throw new Error('out of paper');
    }
  }
  return fixture.start(() => [ReportCycles, Reports]);
}

async function startChain(failingDate?: string): Promise<Instance> {
  const instance = await startInstance(failingDate);
  await fixture.cluster.finish(instance.app.get(ReportCycles).startAt('42', new Date(at('03:01:00'))));
  return instance;
}

test('the chain continues after a report has failed in every attempt', async () => {
  await startChain('03:01:00');
  await fixture.until('03:32:00');
  expect(fixture.ran).toEqual(['03:01:00', '03:01:00', '03:01:00', ...DATES]);
  expect(fixture.alerts).toMatchObject([{ handler: 'report', outcome: 'failed' }]);
});

test.each(['an error', 'a crash'])(
  'the chain survives %s between its two steps, and repeats no report',
  async (fault) => {
    const instance = await startChain();
    const next = jest.spyOn(instance.app.get(ReportCycles), 'startAt');
    next.mockImplementationOnce(() =>
      fault === 'a crash' ? hang() : Promise.reject(new Error('no response')),
    );
    await fixture.until('03:01:10');
    expect(next).toHaveBeenCalledTimes(1);
    if (fault === 'a crash') instance.crash();
    await startInstance();
    await fixture.until('03:32:00');
    expect([fixture.ran, fixture.reported]).toEqual([DATES, []]);
  },
);

test('the chain catches up after downtime, and keeps its dates', async () => {
  await fixture.cluster.stop(await startChain());
  await fixture.until('03:25:00');
  await startInstance();
  await fixture.until('03:32:00');
  expect([fixture.ran, fixture.reported]).toEqual([DATES, []]);
});

test('the chain ends when its job is removed', async () => {
  const { jobs } = await startChain();
  await fixture.until('03:02:00');
  await fixture.cluster.finish(jobs.remove('cycle:42'));
  await fixture.until('03:17:00');
  expect(fixture.ran).toEqual(['03:01:00']);
});
