/** Every failed attempt is followed by another attempt or by exactly one report. */
import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { JobHandler, Locked, OncePerTick, type JobRetry, type JobService } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { at, ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const JOB = 'Job.run';
const NIGHTLY = { cron: '0 3 * * *', timeZone: 'UTC' };
const RETRY = { times: 2, backoff: '10s' };
const fixture = new ClusterFixture();

type Kind = 'declared' | 'registered' | 'stored' | 'one-off';
type Change = (jobs: JobService) => Promise<unknown>;

/** Starts an instance whose job runs at 03:00:00, and fails 2 s into each attempt. */
async function start(kind: Kind, retry: JobRetry = RETRY, ...guards: MethodDecorator[]): Promise<Instance> {
  const work = async (one: Instance): Promise<never> => {
    fixture.note(one.jobs.current);
    await sleep(one, 2_000);
    throw new Error('card declined');
  };
  const decorators =
    kind === 'declared'
      ? [Cron(NIGHTLY.cron, { timeZone: 'UTC' }), OncePerTick({ retry })]
      : [JobHandler('work')];
  const one = await fixture.start((self) => [providerWith([...decorators, ...guards], () => work(self))]);
  const time = kind === 'stored' ? NIGHTLY : { at: at('03:00:00') };
  if (kind === 'registered') await one.jobs.register(JOB, { ...NIGHTLY, retry }, () => work(one));
  else if (kind !== 'declared')
    await one.jobs.schedule(JOB, { handler: 'work', data: 'June', retry, ...time });
  return one;
}

/** A process without jobs or listeners, like the CLI. */
const startConsole = async (): Promise<JobService> => (await fixture.cluster.start('console', () => [])).jobs;

const CHANGES = {
  remove: (jobs) => jobs.remove(JOB),
  schedule: (jobs) => jobs.schedule(JOB, { handler: 'work', data: 'July', retry: RETRY, at: at('23:00:00') }),
  reschedule: (jobs) => jobs.reschedule(JOB, { cron: '0 23 * * *' }),
  cancel: (jobs) => Promise.all([1, 2].map(() => jobs.cancel(`${JOB}@2026-06-01T03:00:00Z#2`))),
  resume: async (jobs) => {
    await jobs.pause(JOB);
    await fixture.pass(10_000);
    await jobs.resume(JOB);
  },
} satisfies Record<string, Change>;
const TIMES = { run: '03:00:01', backoff: '03:00:05' };

describe('a failed attempt whose retry is dropped', () => {
  it.each<[Kind, keyof typeof CHANGES, keyof typeof TIMES]>([
    ['one-off', 'schedule', 'run'],
    ['one-off', 'schedule', 'backoff'],
    ['one-off', 'reschedule', 'backoff'],
    ['one-off', 'remove', 'run'],
    ['stored', 'remove', 'backoff'],
    ['stored', 'cancel', 'backoff'],
    ['stored', 'resume', 'backoff'],
    ['registered', 'remove', 'run'],
    ['registered', 'remove', 'backoff'],
    ['declared', 'cancel', 'backoff'],
    ['declared', 'resume', 'backoff'],
  ])('is reported once for a %s job, after %s during its %s', async (kind, change, time) => {
    await start(kind);
    await start(kind);
    const jobs = await startConsole();
    await fixture.until(TIMES[time]);
    const changing: Promise<unknown> = CHANGES[change](jobs);
    await (change === 'resume' ? changing : fixture.cluster.finish(changing));
    await fixture.until('03:00:45');
    const stored = (kind === 'stored' || kind === 'one-off') && { handler: 'work', data: 'June' };
    const stack = expect.stringContaining('card declined');
    expect(fixture.ran).toHaveLength(1);
    expect(fixture.alerts).toMatchObject([
      { job: JOB, attempt: 1, outcome: 'failed', error: 'card declined', stack, ...stored },
    ]);
  });

  it('is reported by the next instance if none is live', async () => {
    const one = await start('stored');
    await fixture.until(TIMES.backoff);
    await fixture.cluster.stop(one);
    await (await startConsole()).remove(JOB);
    await start('stored');
    await start('stored');
    await fixture.pass(20_000);
    expect(fixture.reported).toEqual([`${JOB} failed error`]);
  });

  it('is reported if it crashed after its time was replaced', async () => {
    const one = await start('one-off');
    await fixture.until(TIMES.run);
    await CHANGES.schedule((await start('one-off')).jobs);
    one.crash();
    await fixture.pass(45_000);
    expect(fixture.reported).toEqual([`${JOB} died crashed`]);
  });

  it('is logged if too many reports are waiting', async () => {
    const one = await start('stored');
    const names = Array.from({ length: 35 }, (_, nth) => `large:${nth}`);
    const options = { handler: 'work', at: Date.now(), data: 'x'.repeat(16_000), retry: RETRY };
    for (const name of names) await one.jobs.schedule(name, options);
    await fixture.pass(9_000);
    const jobs = await startConsole();
    for (const name of names) await jobs.remove(name);
    await fixture.pass(4_000);
    const logged = fixture.logged.filter((line) => /will not be retried.*card declined/.test(line));
    expect([logged.length > 0, logged.length + fixture.alerts.length]).toEqual([true, 35]);
  });
});

it.each<Kind>(['declared', 'stored'])(
  'a retry of a %s job that a guard skips counts as a failed attempt',
  async (kind) => {
    const { locks } = await start(kind, RETRY, Locked('key', { wait: 0, onBusy: 'skip' }));
    await fixture.until(TIMES.backoff);
    await using _held = await locks.acquire('key');
    await fixture.until('03:00:40');
    expect(fixture.alerts).toMatchObject([{ attempt: 3, outcome: 'skipped', reason: 'guard' }]);
  },
);

it('a retry of a job that has left the code is reported once, and runs if the job returns', async () => {
  const one = await start('declared');
  await fixture.until(TIMES.backoff);
  await fixture.start();
  await fixture.cluster.stop(one);
  await fixture.until('03:00:40');
  await fixture.start();
  await fixture.until('03:01:00');
  await start('declared', { times: 2, backoff: '1h' });
  await fixture.pass(5_000);
  expect(fixture.alerts).toMatchObject([
    { attempt: 2, reason: 'not-registered', error: expect.stringContaining('card declined') },
  ]);
  expect(fixture.ran).toHaveLength(2);
});
