/** A write is stored, its response is lost, and the row changes again before the write is resent. */
import { expect, it, jest } from '@jest/globals';
import { JobHandler, type JobContext, type JobService } from 'nestjs-interlock';
import { BackendError } from 'nestjs-interlock/backend';
import { MemoryScheduleStore } from '../../../lib/jobs/stored/stores/memory/memory-schedule-store.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { at, ClusterFixture, hang, timeOf } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const handler = 'work';
const ONE_OFF = { handler, at: at('03:00:00'), data: 'first' };
const { write } = MemoryScheduleStore.prototype;

function start(work: () => Promise<void> | void = () => undefined): Promise<Instance> {
  return fixture.start(() => [
    providerWith([JobHandler(handler)], async ({ tick, data }: JobContext) => {
      fixture.ran.push(`${timeOf(tick)} ${String(data)}`);
      await work();
    }),
  ]);
}

/** Cuts the instance off as soon as a row that contains `text` is stored. */
function loseResponse(instance: Instance, text: string): void {
  const spy = jest.spyOn(MemoryScheduleStore.prototype, 'write');
  spy.mockImplementation(async function (this: unknown, changes) {
    const results = await write.call(this, changes);
    if (!changes.some(({ row }) => row?.text.includes(text))) return results;
    spy.mockRestore();
    instance.cut('before');
    throw new BackendError('the connection is cut', 'unknown');
  });
}

/** Leaves the start of the job's run unconfirmed while `change` rewrites its row. */
async function loseStart(
  options: object,
  change: (jobs: JobService) => Promise<unknown>,
): Promise<JobService> {
  const [worker, { jobs }] = [await start(), await fixture.start()];
  await jobs.schedule('job', { handler, ...options });
  loseResponse(worker, '"beganMs"');
  await fixture.until('03:00:01');
  await fixture.cluster.finish(change(jobs));
  worker.heal();
  await fixture.until('03:00:06');
  return jobs;
}

async function historyOf(jobs: JobService): Promise<string[]> {
  return (await jobs.runs('job')).map(({ outcome, reason }) => reason ?? outcome).toReversed();
}

const rewrite = async (jobs: JobService): Promise<void> => {
  await jobs.pause('job');
  await jobs.resume('job');
};

it.each([
  ['a one-off job', ONE_OFF],
  ['a recurring job', { cron: '0 * * * * *', overlap: 'skip', data: 'first' }],
])('%s starts once, as soon as its instance learns that its start is stored', async (_, options) => {
  const jobs = await loseStart(options, rewrite);
  expect(fixture.ran).toEqual(['03:00:00 first']);
  await fixture.until('03:00:59');
  expect([fixture.ran.length, await historyOf(jobs), fixture.reported]).toEqual([1, ['done'], []]);
});

it('a one-off job that was given other data meanwhile runs only with that data', async () => {
  const jobs = await loseStart(ONE_OFF, (admin) => admin.schedule('job', { ...ONE_OFF, data: 'second' }));
  expect([fixture.ran, await historyOf(jobs)]).toEqual([['03:00:00 second'], ['replaced', 'done']]);
});

it('a run that was cancelled meanwhile does not start', async () => {
  const jobs = await loseStart(ONE_OFF, async (admin) => admin.cancel((await admin.runs('job'))[0]!.id));
  await fixture.until('03:00:59');
  expect([fixture.ran, await historyOf(jobs), fixture.reported]).toEqual([[], ['cancelled'], []]);
});

it('a job that was removed meanwhile does not start', async () => {
  await loseStart(ONE_OFF, (admin) => admin.remove('job'));
  await fixture.until('03:00:59');
  expect([fixture.ran, fixture.reported]).toEqual([[], []]);
});

it('a run that was taken for crashed meanwhile starts only as its retry', async () => {
  const worker = await start();
  await worker.jobs.schedule('job', { ...ONE_OFF, onCrash: 'retry' });
  loseResponse(worker, '"beganMs"');
  await fixture.until('03:00:01');
  const { jobs } = await start();
  await fixture.until('03:01:00');
  worker.heal();
  await fixture.until('03:02:00');
  expect([fixture.ran.length, await historyOf(jobs)]).toEqual([1, ['crashed', 'done']]);
});

it('a crash is reported once, even if the read that confirms its record fails at first', async () => {
  const crashing = await start(hang);
  await crashing.jobs.schedule('job', ONE_OFF);
  await fixture.until('03:00:01');
  const [worker, { jobs }] = [await start(), await fixture.start()];
  crashing.crash();
  loseResponse(worker, '"died"');
  while (!worker.isCut) await fixture.pass(500);
  await fixture.cluster.finish(rewrite(jobs));
  jest
    .spyOn(MemoryScheduleStore.prototype, 'read')
    .mockRejectedValueOnce(new BackendError('reset', 'unknown'));
  worker.heal();
  await fixture.pass(30_000);
  expect(fixture.reported).toEqual(['job died crashed']);
});

it('the end of a run takes effect once', async () => {
  const [worker, { jobs }] = [await start(() => Promise.reject(new Error('no'))), await fixture.start()];
  await jobs.schedule('job', { ...ONE_OFF, retry: { times: 1, backoff: '10s' } });
  loseResponse(worker, '"failed"');
  await fixture.until('03:00:01');
  await fixture.cluster.finish(rewrite(jobs));
  worker.heal();
  await fixture.until('03:00:59');
  expect([await historyOf(jobs), fixture.reported]).toEqual([['error', 'error'], ['job failed error']]);
});

it('the end of a run is written however often other writes of its row win', async () => {
  let conflicts = 0;
  const { jobs } = await start(() => void (conflicts = 150));
  jest.spyOn(MemoryScheduleStore.prototype, 'write').mockImplementation(async function (
    this: unknown,
    changes,
  ) {
    return conflicts-- > 0 ? changes.map(() => false) : write.call(this, changes);
  });
  await jobs.schedule('job', ONE_OFF);
  await fixture.until('03:00:20');
  expect([fixture.ran.length, await historyOf(jobs)]).toEqual([1, ['done']]);
});
