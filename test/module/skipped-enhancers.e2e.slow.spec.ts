import { describe, expect, it } from '@jest/globals';
import { Get, UseGuards, UseInterceptors, type Provider } from '@nestjs/common';
import { OnEvent } from '@nestjs/event-emitter';
import { Cron, Interval, Timeout } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  JobHandler,
  LeaderGuard,
  LeaderOnly,
  LockInterceptor,
  LockModule,
  OncePerKeyInterceptor,
  OnElected,
  OnJobFailed,
} from 'nestjs-interlock';
import { providerWith } from '../jobs/support/provider-with.js';
import { recordLog } from '../support/apps/log-recorder.js';

const lines = recordLog();
const nightly = Cron('0 3 * * *');
const methodWith = (...decorators: MethodDecorator[]): Provider => providerWith(decorators, () => undefined);

async function warningsOf(provider: Provider): Promise<readonly string[]> {
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({})],
    providers: [provider],
  }).compile();
  await module.init();
  await module.close();
  return lines.warn;
}

describe('startup warns of', () => {
  it.each<[string, string, MethodDecorator]>([
    ['LeaderGuard', '@LeaderOnly', UseGuards(LeaderGuard)],
    ['LeaderGuard', '@LeaderOnly', UseGuards(LeaderGuard.of('reports'))],
    ['LockInterceptor', '@Locked', UseInterceptors(LockInterceptor.on('key'))],
    [
      'OncePerKeyInterceptor',
      '@OncePerKey',
      UseInterceptors(OncePerKeyInterceptor.on('key', { within: '1h' })),
    ],
  ])('%s on a cron job, and names %s', async (name, decorator, enhancer) => {
    expect(await warningsOf(methodWith(nightly, enhancer))).toEqual([
      `Job.run is not protected by its ${name}, because Nest's scheduler calls it without guards and interceptors. Use ${decorator} on the method instead.`,
    ]);
  });

  it.each<[string, MethodDecorator]>([
    ["Nest's scheduler", Interval(1_000)],
    ["Nest's scheduler", Timeout(1_000)],
    ['@OnEvent', OnEvent('paid')],
    ['@JobHandler', JobHandler('work')],
    ['@OnJobFailed', OnJobFailed()],
    ['@OnElected', OnElected()],
  ])('an enhancer on a method that %s calls', async (caller, decorator) => {
    const provider = methodWith(UseInterceptors(LockInterceptor.on('key')), decorator);
    expect(await warningsOf(provider)).toEqual([expect.stringContaining(`because ${caller} calls it`)]);
  });

  it('an enhancer on a lifecycle hook, and on the class of a job', async () => {
    @UseGuards(LeaderGuard)
    class Reports {
      @nightly
      send(): void {}

      @UseInterceptors(LockInterceptor.on('migration'))
      onModuleInit(): void {}
    }
    expect(await warningsOf(Reports)).toEqual([
      expect.stringMatching(/^Reports.send .* LeaderGuard/),
      expect.stringMatching(/^Reports.onModuleInit .* LockInterceptor/),
    ]);
  });
});

describe('startup does not warn of', () => {
  @UseGuards(LeaderGuard)
  class Routes {
    @Get()
    list(): void {}

    @nightly
    clearLocalCache(): void {}
  }

  it.each<[string, Provider]>([
    ['a route', methodWith(Get(), UseGuards(LeaderGuard))],
    ['a job that also has the decorator', methodWith(Get(), nightly, UseGuards(LeaderGuard), LeaderOnly())],
    ['another guard', methodWith(nightly, UseGuards({ canActivate: () => true }))],
    ['a method that another library may call with enhancers', methodWith(UseGuards(LeaderGuard))],
    ['the guard of a class that has routes', Routes],
  ])('%s', async (_what, provider) => {
    expect(await warningsOf(provider)).toEqual([]);
  });
});
