/** The `handler-failed` event of jobs. `test/nest/handler-failed.e2e.spec.ts` has the other handlers. */
import { once } from 'node:events';
import { describe, expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import {
  JobHandler,
  LeaderOnly,
  Locked,
  OncePerTick,
  OnJobFailed,
  Sharded,
  type JobRun,
} from 'nestjs-interlock';
import type { Instance } from '../../models/jobs/cluster.js';
import { ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const JOB = 'Job.run';
const AT_THREE = '0 3 * * *';
const fixture = new ClusterFixture();
const error = new Error('no mail server');
const failure = { type: 'handler-failed', kind: 'job', site: JOB, error };

type Work = (run: JobRun) => unknown;
interface Options {
  readonly retry?: { readonly times: number; readonly backoff: string };
}

const fail: Work = () => Promise.reject(error);

/** Starts an instance whose method `Job.run` does the work, and collects its `handler-failed` events. */
async function start(decorators: MethodDecorator[], work: Work, ...providers: (new () => object)[]) {
  const instance = await fixture.start((one) => [
    providerWith(decorators, () => work(one.jobs.current as JobRun)),
    ...providers,
  ]);
  const failures: unknown[] = [];
  instance.locks.events$.subscribe((event) => event.type === 'handler-failed' && failures.push(event));
  return { instance, failures };
}

type Starter = (work: Work, options?: Options) => Promise<{ instance: Instance; failures: unknown[] }>;

const WITH_RETRIES: Record<string, Starter> = {
  '@OncePerTick': (work, options) => start([Cron(AT_THREE), OncePerTick(options)], work),
  register: async (work, options) => {
    const started = await start([], work);
    await started.instance.jobs.register(JOB, { cron: AT_THREE, ...options }, work);
    return started;
  },
  '@JobHandler': async (work, options) => {
    const started = await start([JobHandler('work')], work);
    await started.instance.jobs.schedule(JOB, { handler: 'work', cron: AT_THREE, ...options });
    return started;
  },
};
const KINDS: Record<string, Starter> = {
  ...WITH_RETRIES,
  '@LeaderOnly': (work) => start([Cron(AT_THREE), LeaderOnly()], work),
  '@Locked': (work) => start([Cron(AT_THREE), Locked('key')], work),
  '@Sharded': (work) => start([Cron(AT_THREE), Sharded({ group: 'g', shards: 1 }) as MethodDecorator], work),
  'two decorators': (work) => start([Cron(AT_THREE), LeaderOnly(), Locked('key')], work),
};

describe.each(Object.entries(KINDS))('a job under %s', (_kind, startJob) => {
  it('emits its error once among two instances', async () => {
    const [first, second] = [await startJob(fail), await startJob(fail)];
    await fixture.until('03:00:10');
    expect([...first.failures, ...second.failures]).toEqual([failure]);
    expect([...first.failures, ...second.failures]).toMatchObject([{ error: { stack: error.stack } }]);
  });

  it.each([
    [
      'nothing if it stops with the reason of its signal',
      (signal: AbortSignal): unknown => signal.reason,
      [],
    ],
    ['an error of its own after its signal has aborted', () => error, [failure]],
  ])('emits %s', async (_title, errorOf, expected) => {
    let id = '';
    const { instance, failures } = await startJob(async (run) => {
      ({ id } = run);
      await once(run.signal, 'abort');
      throw errorOf(run.signal);
    });
    await fixture.until('03:00:01');
    await instance.jobs.cancel(id);
    await fixture.until('03:00:20');
    expect(await instance.jobs.runs(JOB)).toMatchObject([{ outcome: 'failed' }]);
    expect(failures).toEqual(expected);
  });
});

it.each(Object.entries(WITH_RETRIES))('a job under %s emits each failed attempt', async (_kind, startJob) => {
  const { failures } = await startJob(fail, { retry: { times: 2, backoff: '1s' } });
  await fixture.until('03:00:30');
  expect(failures).toEqual([failure, failure, failure]);
});

it('a frequent interval emits every failure, although the log summarizes them', async () => {
  let calls = 0;
  const { failures } = await start([Interval(100), LeaderOnly()], () =>
    Promise.reject(new Error(`failure ${++calls}`)),
  );
  await fixture.pass(10_000);
  expect(calls).toBeGreaterThan(50);
  expect(failures).toEqual(
    Array.from({ length: calls }, (_, at) => ({ ...failure, error: new Error(`failure ${at + 1}`) })),
  );
});

it('a decorator above ours that throws in a rescheduled tick emits its error', async () => {
  const failing: MethodDecorator = (_target, _property, descriptor: PropertyDescriptor) => {
    const method = descriptor.value as () => Promise<unknown>;
    descriptor.value = async function (this: unknown) {
      await method.call(this);
      throw error;
    };
  };
  const { instance, failures } = await start([Cron('0 4 * * *'), failing, OncePerTick()], () => undefined);
  await instance.jobs.reschedule(JOB, { cron: AT_THREE });
  await fixture.until('03:00:10');
  expect(failures).toEqual([failure]);
});

it('a failure listener emits its own error', async () => {
  const listenerError = new Error('no pager');
  class Pager {
    @OnJobFailed()
    page(): void {
      throw listenerError;
    }
  }
  const { failures } = await start([Cron(AT_THREE), OncePerTick()], fail, Pager);
  await fixture.until('03:00:10');
  expect(failures).toHaveLength(2);
  expect(failures).toContainEqual({
    ...failure,
    kind: 'failure-listener',
    site: 'Pager.page',
    error: listenerError,
  });
});
