import { describe, expect, test } from '@jest/globals';
import { Post, UseGuards, UseInterceptors, type Provider, type Type } from '@nestjs/common';
import { Cron, Interval, Timeout } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  LeaderGuard,
  LeaderOnly,
  Locked,
  LockInterceptor,
  LockModule,
  lockServiceToken,
  OncePerKey,
  OncePerKeyInterceptor,
  OncePerTick,
  Sharded,
} from 'nestjs-interlock';
import { ClusterFixture } from '../jobs/support/cluster-fixture.js';
import { providerWith } from '../jobs/support/provider-with.js';
import { closeLater } from '../support/apps/http-app.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { EXPRESS, serveHandler } from './once/transports.js';

const jobWith = (decorators: MethodDecorator[], work = (): unknown => 'ran') =>
  providerWith(decorators, work) as Type<{ run(): Promise<unknown> }>;

/** Has a function for every property, like the results of `createMock()` and `mockDeep()`. */
function automaticMock(target: object = {}): object {
  return new Proxy(target, {
    get: (own, name): unknown =>
      name in own || name === 'then' ? Reflect.get(own, name) : automaticMock(() => undefined),
  });
}

describe('a unit test is pointed to LockTestingModule', () => {
  recordLog();

  describe.each([
    ['@Locked', Locked('k')],
    ['@OncePerKey', OncePerKey('k', { within: '1h' })],
    ['@OncePerTick', OncePerTick()],
    ['@LeaderOnly', LeaderOnly()],
    ['@Sharded', Sharded({ group: 'g', shards: 2 }) as MethodDecorator],
  ])('by %s', (_name, decorator) => {
    test.each([
      ['no mocks', undefined],
      ['empty mocks', () => ({})],
      ['automatic mocks', () => automaticMock()],
    ])('with %s', async (_mocks, mocker) => {
      const job = jobWith([decorator]);
      const builder = Test.createTestingModule({ providers: [job] });
      const module = await (mocker ? builder.useMocker(mocker) : builder).compile();
      await expect(module.get(job).run()).rejects.toThrow('LockTestingModule');
    });
  });

  test('if an automatic mock replaces the service of LockModule', async () => {
    const job = jobWith([Locked('k')]);
    const builder = Test.createTestingModule({ imports: [LockModule.forRoot({})], providers: [job] });
    const module = closeLater(
      await builder.overrideProvider(lockServiceToken()).useValue(automaticMock()).compile(),
    );
    await expect((await module.init()).get(job).run()).rejects.toThrow('LockTestingModule');
  });
});

describe('startup', () => {
  const log = recordLog();

  async function warningsOf(provider: Provider): Promise<string[]> {
    const builder = Test.createTestingModule({ imports: [LockModule.forRoot({})], providers: [provider] });
    await closeLater(await builder.compile()).init();
    return log.warn;
  }

  test.each([LockInterceptor, OncePerKeyInterceptor])('explains %p without a key', async (interceptor) => {
    // Newer versions of Nest then refuse to start.
    await Promise.allSettled([serveHandler(EXPRESS, { run: () => 'ran' }, [UseInterceptors(interceptor)])]);
    expect(log.warn).toEqual([expect.stringContaining(`Write ${interceptor.name}.on('`)]);
  });

  test.each([LeaderOnly, Locked, OncePerKey, OncePerTick, Sharded])(
    'explains %p as an enhancer',
    async (decorator) => {
      const { name } = decorator;
      expect(
        await warningsOf(jobWith([Cron('0 3 * * *'), UseGuards(decorator), UseInterceptors(decorator)])),
      ).toEqual(
        ['@UseGuards', '@UseInterceptors'].map(
          (binder) =>
            `Job.run is not protected by ${binder}(${name}), because ${name} is a decorator. Put @${name}() on the method instead.`,
        ),
      );
    },
  );

  test('explains a guard and an interceptor that are swapped', async () => {
    expect(
      await warningsOf(jobWith([Post(), UseGuards(LockInterceptor.on('k')), UseInterceptors(LeaderGuard)])),
    ).toEqual([
      expect.stringMatching(/LockInterceptor.* Use @UseInterceptors/),
      expect.stringMatching(/LeaderGuard.* Use @UseGuards/),
    ]);
  });

  test('is silent about enhancers that are bound correctly', async () => {
    expect(
      await warningsOf(jobWith([Post(), UseInterceptors(LockInterceptor.on('k')), UseGuards(LeaderGuard)])),
    ).toEqual([]);
  });
});

test('an unknown name beside a single parameter is first taken for its property', () => {
  expect(() => jobWith([Locked('seat:<id>')])).toThrow(/write <run.id>.*minifier/);
});

describe('a leader-only route', () => {
  const fixture = new ClusterFixture();

  test.each([
    ['@Cron', Cron('* * * * *')],
    ['@Interval', Interval(10_000)],
    ['@Timeout', Timeout(10_000)],
  ])('with %s skips its ticks on a follower, and refuses other calls', async (_name, schedule) => {
    let runs = 0;
    const job = jobWith([Post(), schedule, LeaderOnly()], () => runs++);
    await fixture.start(() => [job]);
    const follower = await fixture.start(() => [job]);
    await fixture.pass(15_000);
    expect([runs, fixture.logged]).toEqual([1, []]);
    await expect(follower.app.get(job).run()).rejects.toMatchObject({ code: 'NOT_LEADER' });
  });

  test("with onFollower: 'throw' also throws for a tick", async () => {
    const job = jobWith([Post(), Cron('* * * * *'), LeaderOnly('default', { onFollower: 'throw' })]);
    await fixture.start(() => [job]);
    await fixture.start(() => [job]);
    await fixture.pass(15_000);
    expect(fixture.logged).toEqual([expect.stringContaining('NotLeaderError')]);
  });
});
