/** Calls of a leader-only job between the start of the scheduler and the result of the first election. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, expect, it, jest } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LeaderOnly, LeaderService, LockModule, LockService, memory } from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { Gate } from '../support/gate.js';
import { until } from '../support/until.js';

class Prices {
  @Cron('* * * * * *')
  @LeaderOnly()
  async update(): Promise<void> {}
}

afterEach(() => {
  jest.restoreAllMocks();
});

/** Returns the warnings of an application whose elections have not started when `act` ends. */
async function warningsAfter(act: (prices: Prices, skips: readonly unknown[]) => Promise<void>) {
  jest.spyOn(LeaderService.prototype, 'onApplicationBootstrap').mockImplementation(() => undefined);
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend: memory() }), ScheduleModule.forRoot()],
    providers: [Prices],
  }).compile();
  const warnings: string[] = [];
  app.useLogger({ log() {}, error() {}, warn: (message: string) => warnings.push(message) });
  const skips: unknown[] = [];
  app.get(LockService).events$.subscribe((event) => event.type === 'skipped' && skips.push(event));
  try {
    await act((await app.init()).get(Prices), skips);
    return warnings.filter((warning) => warning.includes('first election'));
  } finally {
    await app.close();
  }
}

it('warns of a direct call', async () => {
  expect(await warningsAfter((prices) => prices.update())).toEqual([
    expect.stringContaining('Use @OnElected for startup work'),
  ]);
});

it('does not warn of a tick', async () => {
  expect(await warningsAfter((_, skips) => until(() => skips.length > 0, 'a tick is skipped'))).toEqual([]);
});

it('runs a job that is called during the first election, once that is won', async () => {
  class Rates {
    @Cron('0 0 1 1 *')
    @LeaderOnly()
    async update(): Promise<string> {
      return 'ran';
    }
  }
  const [backend, election] = [memory(), new Gate()];
  const claim = backend.claim.bind(backend);
  jest.spyOn(backend, 'claim').mockImplementation((one) => election.opened.then(() => claim(one)));
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend }), ScheduleModule.forRoot()],
    providers: [Rates],
  }).compile();
  try {
    const call = (await app.init()).get(Rates).update();
    await nextTurn();
    election.open();
    expect(await call).toBe('ran');
  } finally {
    await app.close();
  }
});

it('does not make a call in onModuleInit wait for an election', async () => {
  let isDone = false;
  class EagerPrices {
    @LeaderOnly()
    async update(): Promise<void> {}

    async onModuleInit(): Promise<void> {
      await this.update();
      isDone = true;
    }
  }
  const clock = new ManualClock();
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend: memory({ clock }), clock })],
    providers: [EagerPrices],
  }).compile();
  const started = app.init();
  await until(() => isDone, 'the hook ends although the clock stands still');
  await (await started).close();
});
