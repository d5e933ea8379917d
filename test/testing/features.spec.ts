import { afterEach, describe, expect, it } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockTimeoutError, LockUnavailableError } from 'nestjs-interlock';
import { BarrierService, CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import { LockDriver, LockTestingModule } from 'nestjs-interlock/testing';

const TIMEOUT_MS = 10_000;

let app: TestingModule;
afterEach(() => app.close());

async function boot(locks: DynamicModule) {
  const imports = [locks, QueueModule.forRoot(), SignalModule.forRoot(), LatchModule.forRoot()];
  app = await Test.createTestingModule({ imports }).compile();
  app.useLogger(false);
  await app.init();
  return {
    queues: app.get(QueueService),
    signals: app.get(SignalService),
    latches: app.get(LatchService),
    barriers: app.get(BarrierService),
    counters: app.get(CounterService),
  };
}

it.each(['passThrough', 'driven'] as const)(
  '%s() purges a large queue without advancing time',
  async (kind) => {
    const { queues } = await boot(LockTestingModule[kind]());
    await queues.pushAll(
      'q',
      Array.from({ length: 2_500 }, () => ({ data: 1 })),
    );
    expect(await queues.purge('q')).toBe(2_500);
  },
  TIMEOUT_MS,
);

describe('passThrough()', () => {
  it(
    'lets waits for messages, signals, latches and barriers time out',
    async () => {
      const { queues, signals, latches, barriers } = await boot(LockTestingModule.passThrough());
      expect(await queues.take('q', { wait: 20 })).toBeNull();
      expect(await signals.tryWait('s', { timeout: 20 })).toBeNull();
      await expect(latches.wait('l', { timeout: 20 })).rejects.toThrow(LockTimeoutError);
      await expect(barriers.wait('b', { parties: 2, timeout: 20 })).rejects.toThrow(LockTimeoutError);
    },
    TIMEOUT_MS,
  );

  it(
    'delivers a delayed message',
    async () => {
      const { queues } = await boot(LockTestingModule.passThrough());
      await queues.push('q', 'later', { delay: 20 });
      expect(await queues.pop('q', { wait: '1m' })).toMatchObject({ data: 'later' });
    },
    TIMEOUT_MS,
  );
});

it.each(['refusing', 'silent'] as const)('a %s outage fails every feature until it ends', async (outage) => {
  const { queues, signals, latches, counters } = await boot(LockTestingModule.driven());
  const driver = app.get(LockDriver);
  const callAll = () => [
    queues.push('q', 1),
    signals.broadcast('s'),
    latches.open('l', { count: 1 }),
    counters.add('c'),
  ];

  driver.goDown(outage);
  const results = Promise.allSettled(callAll());
  await driver.advance('40s');
  expect(await results).toEqual(
    Array(4).fill({ status: 'rejected', reason: expect.any(LockUnavailableError) }),
  );

  driver.comeUp();
  expect(await Promise.all(callAll())).toEqual([expect.anything(), 0, true, 1n]);
  expect(await queues.purge('q')).toBe(1);
});

it.each([0, 2, 4, 8])(
  'driven() closes if a silent outage begins %i microtasks after a unicast',
  async (microtasks) => {
    const { signals } = await boot(LockTestingModule.driven());
    const driver = app.get(LockDriver);
    const waiting = signals.wait('go', { timeout: TIMEOUT_MS }).catch(() => undefined);
    await driver.clock.settle();
    signals.unicast('go').catch(() => undefined);
    for (let count = 0; count < microtasks; count++) await Promise.resolve();
    driver.goDown('silent');
    await driver.clock.settle();
    await expect(Promise.all([app.close(), waiting])).resolves.toHaveLength(2);
  },
  TIMEOUT_MS,
);
