/** Guarded code that returns its work as a function, as with a `TaskEither` of fp-ts. */
import { describe, expect, jest, test } from '@jest/globals';
import { Controller, Post, UseInterceptors, type Type } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  JobService,
  LeaderOnly,
  LeaderService,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  OncePerKey,
  OncePerTick,
} from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { ConcurrencyProbe } from '../../support/apps/guarded-app.js';
import { serve } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { until } from '../../support/until.js';
import { providerWith } from '../../jobs/support/provider-with.js';

const log = recordLog();
const imports = () => [LockModule.forRoot(), ScheduleModule.forRoot(), QueueModule.forRoot()];
const start = async (...providers: Type[]) => (await serve({ imports: imports(), providers })).app;
const warningOf = (site: string) => expect.stringMatching(`^The result of ${site} is a function.*this\\.run`);

/** Each method is reported once per process, so each test has a class name of its own. */
const classWith = (name: string, decorators: MethodDecorator[], work: () => unknown) =>
  providerWith(decorators, work, name) as Type<{ run(): Promise<unknown> }>;

describe('a returned function is reported once, and passed on uncalled', () => {
  let calls = 0;
  const once = OncePerKey(() => `k${calls++}`, { within: '1h' }) as MethodDecorator;

  test.each([
    ['Locked', [Locked('k')]],
    ['OncePerKey', [once]],
    ['LeaderOnly', [LeaderOnly()]],
    ['Stacked', [LeaderOnly(), once, Locked('k')]],
  ])('%s', async (name, decorators) => {
    let runs = 0;
    const task = async (): Promise<number> => ++runs;
    const Tasks = classWith(name, decorators, () => task);
    const app = await start(Tasks);
    await app.get(LeaderService).waitForLeadership();
    expect([await app.get(Tasks).run(), await app.get(Tasks).run()]).toEqual([task, task]);
    expect([runs, log.warn]).toEqual([0, [warningOf(`${name}.run`)]]);
  });
});

test('the function of a job or a consumer, which nothing calls, is reported', async () => {
  const Nightly = classWith('Nightly', [Cron('0 3 1 6 *'), OncePerTick()], () => () => 1);
  const app = await start(
    Nightly,
    classWith('Mails', [Consumes('q')], () => () => 1),
  );
  await app.get(JobService).trigger('Nightly.run');
  await app.get(QueueService).push('q', 1);
  await until(() => log.warn.length === 2, 'both warnings');
  expect(log.warn.toSorted()).toEqual([warningOf('Mails.run'), warningOf('Nightly.run')]);
});

test("the function of a route is reported, unless holdUntil: 'request' keeps the lock for it", async () => {
  @Controller()
  class Teams {
    @Post('intercepted') @UseInterceptors(LockInterceptor.on('a')) intercepted(): unknown {
      return () => 1;
    }
    @Post('held') async held(): Promise<number> {
      return (await this.task())();
    }
    @Locked('b', { holdUntil: 'request' }) async task(): Promise<() => number> {
      return () => 1;
    }
  }
  const { post } = await serve({ imports: imports(), controllers: [Teams] });
  expect([(await post('/held')).body, log.warn]).toEqual([1, []]);
  await post('/intercepted');
  expect(log.warn).toEqual([warningOf('Teams.intercepted')]);
});

test('the function of a callback is reported, but not that of a singleFlight loader', async () => {
  const locks = (await start()).get(LockService);
  const load = () => () => 1;
  await locks.singleFlight('template', { cached: () => undefined }, load);
  expect(log.warn).toEqual([]);
  await locks.using('k', load);
  await locks.using('k', load);
  await locks.once('k', { within: '1h' }, load);
  expect(log.warn).toEqual([
    expect.stringContaining('using() or wrap() for "k" returned a function'),
    warningOf('a callback'),
  ]);
});

test.each([
  ['a class', class Model {}],
  ['a callable client', Object.assign(() => 1, { get: jest.fn() })],
  ['an object with a function', { unsubscribe: () => 1 }],
])('%s is not reported', async (name, value) => {
  const Factory = classWith(name, [LeaderOnly(), Locked('k')], () => value);
  const app = await start(Factory);
  await app.get(LeaderService).waitForLeadership();
  expect(await app.get(Factory).run()).toBe(value);
  await app.get(LockService).using('k', () => value);
  expect(log.warn).toEqual([]);
});

test('the recipe of the warning runs the task under the lock, without a warning', async () => {
  const probe = new ConcurrencyProbe();
  class Owners {
    leave(user: string): () => Promise<string> {
      return () => this.run(user);
    }
    @Locked('team') private run(user: string): Promise<string> {
      return probe.visit(user);
    }
  }
  const owners = (await start(Owners)).get(Owners);
  expect(await Promise.all([owners.leave('a')(), owners.leave('b')()])).toEqual(['a', 'b']);
  expect([probe.peak, log.warn]).toEqual([1, []]);
});
