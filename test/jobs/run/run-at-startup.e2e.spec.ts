/** A service that wants its once-per-tick job to run at startup too. */
import { expect, test } from '@jest/globals';
import { Injectable, type Type } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { JobService, LockModule, OncePerTick } from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { until } from '../../support/until.js';

const log = recordLog();

async function compile(provider: Type, isScheduleFirst = true) {
  const modules = [ScheduleModule.forRoot(), { module: class RatesModule {}, providers: [provider] }];
  const imports = [LockModule.forRoot(), ...(isScheduleFirst ? modules : modules.reverse())];
  return Test.createTestingModule({ imports }).compile();
}

test('a call from onModuleInit fails, and names trigger in onApplicationBootstrap', async () => {
  class Rates {
    onModuleInit(): Promise<void> {
      return this.refresh();
    }
    @Cron('0 3 1 6 *') @OncePerTick() async refresh(): Promise<void> {}
  }
  const app = await compile(Rates);
  await expect(app.init()).rejects.toThrow(/onModuleInit.*JobService.trigger\(\) in onApplicationBootstrap/);
  await app.close().catch(() => undefined);
});

test.each([true, false])('that remedy runs the job (ScheduleModule first: %s)', async (isScheduleFirst) => {
  let runs = 0;
  @Injectable()
  class Rates {
    constructor(private readonly jobs: JobService) {}
    async onApplicationBootstrap(): Promise<void> {
      await this.jobs.trigger('Rates.refresh');
    }
    @Cron('0 3 1 6 *') @OncePerTick() async refresh(): Promise<void> {
      runs++;
    }
  }
  await closeLater(await compile(Rates, isScheduleFirst)).init();
  await until(() => runs === 1, 'the run');
  expect(log.warn).toEqual([]);
});
