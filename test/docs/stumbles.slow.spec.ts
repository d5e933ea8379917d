/** Checks the stumbles that the guide to switching libraries lists, and their remedies. */
import { describe, expect, jest, test } from '@jest/globals';
import { Controller, Injectable, Logger, Post, UseGuards, UseInterceptors } from '@nestjs/common';
import { Interval } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  currentLease,
  Locked,
  LockConfigurationError,
  LockInterceptor,
  LockModule,
  LockTimeoutError,
  LockUnavailableError,
  OncePerTick,
  OnElected,
} from 'nestjs-interlock';
import { LockDriver, LockTestingModule, provideLocks } from 'nestjs-interlock/testing';
import { ClusterFixture } from '../jobs/support/cluster-fixture.js';
import { variants } from '../support/variants.js';

@Injectable()
class Worker {
  readonly start = jest.fn<() => Promise<void>>();

  @Locked('sync')
  async sync(): Promise<void> {}

  @OnElected()
  lead(): Promise<void> {
    return this.start();
  }
}

test.each([
  { options: {}, isHeld: true },
  { options: { renew: false }, isHeld: false },
])('a lease that is never released expires only without renewal: %j', async ({ options, isHeld }) => {
  const driver = new LockDriver();
  const warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
  await driver.locks.acquire('sync', { ttl: '5s', ...options });

  await driver.advance('1m');

  const next = await driver.locks.tryAcquire('sync');
  expect(next === null).toBe(isHeld);
  await Promise.all([driver.locks.stop(), driver.advance('1m')]);
  warn.mockRestore();
});

test('a guard runs before the lock is acquired', async () => {
  const isLocked: Record<string, boolean> = {};
  const note = (place: string): boolean => ((isLocked[place] = currentLease() !== undefined), true);
  @Controller()
  class Quota {
    @Post()
    @UseGuards({ canActivate: () => note('guard') })
    @UseInterceptors(LockInterceptor.on('quota'))
    async use(): Promise<void> {
      note('handler');
    }
  }
  const imports = [LockModule.forRoot()];
  const module = await Test.createTestingModule({ imports, controllers: [Quota] }).compile();
  const app = module.createNestApplication();
  try {
    await app.listen(0, '127.0.0.1');
    await fetch(await app.getUrl(), { method: 'POST' });
  } finally {
    await app.close();
  }

  expect(isLocked).toEqual({ guard: false, handler: true });
});

test('a root module without LockModule starts, refuses locked calls and elects nothing', async () => {
  const app = await (await Test.createTestingModule({ providers: [Worker] }).compile()).init();

  await expect(app.get(Worker).sync()).rejects.toThrow(LockConfigurationError);
  await app.close();
  expect(app.get(Worker).start).not.toHaveBeenCalled();
});

test('a method that never throws rejects when its key is busy or the server is down', async () => {
  const driver = new LockDriver();
  const worker = provideLocks(new Worker(), driver.locks);

  await driver.occupy('sync');
  await Promise.all([expect(worker.sync()).rejects.toThrow(LockTimeoutError), driver.advance('6s')]);
  driver.goDown();
  await Promise.all([expect(worker.sync()).rejects.toThrow(LockUnavailableError), driver.advance('6s')]);

  driver.comeUp();
  await driver.locks.stop();
});

test.each([
  { throws: true, calls: 2 },
  { throws: false, calls: 1 },
])('@OnElected is called again only if it throws: %j', async ({ throws, calls }) => {
  const imports = [LockTestingModule.driven()];
  const app = await Test.createTestingModule({ imports, providers: [Worker] }).compile();
  app.useLogger(false);
  const { start } = app.get(Worker);
  if (throws) start.mockRejectedValueOnce(new Error('disconnected'));
  await app.init();

  await app.get(LockDriver).advance('1m');
  await app.close();

  expect(start).toHaveBeenCalledTimes(calls);
});

describe('from 02:59:50 UTC', () => {
  const fixture = new ClusterFixture();

  test.each([
    ...variants([
      { periodMs: 3_600_000, first: '2026-06-01T03:00:00' },
      { periodMs: 86_400_000, first: '2026-06-02T00:00:00' },
    ]),
  ])('an interval of $periodMs ms under @OncePerTick first runs at $first', async ({ periodMs, first }) => {
    const runs: string[] = [];
    class Cleanup {
      @Interval(periodMs)
      @OncePerTick()
      async run(): Promise<void> {
        runs.push(new Date().toISOString());
      }
    }
    await fixture.start(() => [Cleanup]);

    await fixture.cluster.passUntil(Date.parse(`${first}Z`) + 60_000);

    expect(runs).toEqual([expect.stringContaining(first)]);
  });
});
