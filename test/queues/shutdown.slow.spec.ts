import { get } from 'node:http';
import { expect, it, jest } from '@jest/globals';
import { Controller, Get, Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockModule, LockService, LockUnavailableError } from 'nestjs-interlock';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { ManualClock } from 'nestjs-interlock/testing';
import { memory, MemoryServer } from '../../lib/backends/memory/index.js';
import { pause } from '../../lib/common/time/timeouts.js';
import { MemoryQueueStore } from '../../lib/queues/stores/memory/memory-queue-store.js';
import { until } from '../support/until.js';

const importsWith = (shutdownTimeout: number) => [
  LockModule.forRoot({ shutdownTimeout }),
  QueueModule.forRoot(),
];

@Controller()
class Api {
  waiting: Promise<unknown> | undefined;

  constructor(private readonly queues: QueueService) {}

  @Get()
  next() {
    return (this.waiting = this.queues.take('q', { wait: '10m' }));
  }
}

it('shutdown cancels a request that waits for a message', async () => {
  const module = await Test.createTestingModule({ imports: importsWith(50), controllers: [Api] }).compile();
  const app = module.createNestApplication({ logger: false });
  await app.listen(0, '127.0.0.1');
  const api = app.get(Api);
  get(await app.getUrl(), { agent: false }, (response) => response.resume());
  await until(() => api.waiting !== undefined, 'the request waits');
  await app.close();
  await expect(api.waiting).rejects.toThrow(LockUnavailableError);
}, 20_000);

it('a shutdown hook can receive, and waits for at most shutdownTimeout', async () => {
  const results: unknown[] = [];
  @Injectable()
  class Worker {
    constructor(private readonly queues: QueueService) {}

    async onApplicationShutdown() {
      await this.queues.push('q', 1);
      results.push(await this.queues.pop('q'), await this.queues.pop('q', { wait: '10m' }));
    }
  }
  const app = await Test.createTestingModule({ imports: importsWith(50), providers: [Worker] }).compile();
  await app.init();
  await app.close();
  expect(results).toMatchObject([{ data: 1 }, null]);
}, 20_000);

it('shutdown lets a wait within shutdownTimeout finish', async () => {
  @Injectable()
  class Worker {
    waiting: Promise<unknown> | undefined;

    constructor(private readonly queues: QueueService) {}

    async onApplicationShutdown() {
      await Promise.all([this.waiting, this.queues.push('q', 1)]);
    }
  }
  const app = await Test.createTestingModule({ imports: importsWith(60_000), providers: [Worker] }).compile();
  await app.init();
  const waiting = (app.get(Worker).waiting = app.get(QueueService).pop('q', { wait: '1m' }));
  await app.close();
  expect(await waiting).toMatchObject({ data: 1 });
});

it('shutdown returns all unsettled messages, even if that takes longer than callTimeout', async () => {
  const clock = new ManualClock(1_000);
  const server = new MemoryServer({ clock });
  const [closing, staying] = [0, 1].map(
    () => new LockService(memory({ server }), { clock, callTimeout: '1s' }),
  );
  const [queues, other] = [new QueueService(closing!), new QueueService(staying!)];
  await queues.pushAll(
    'q',
    Array.from({ length: 1_000 }, (_, data) => ({ data })),
  );
  for (let batch = 0; batch < 10; batch++) await queues.takeMany('q', { max: 100 });
  const { receive } = MemoryQueueStore.prototype;
  const slow = jest.spyOn(MemoryQueueStore.prototype, 'receive').mockImplementation(async function (
    this: MemoryQueueStore,
    ...args
  ) {
    await pause(clock, 600, new AbortController().signal);
    return receive.apply(this, args);
  });
  const stopped = closing!.stop();
  await clock.advance(5_000);
  await stopped;
  slow.mockRestore();
  expect(await other.inspect('q')).toMatchObject({ waiting: 1_000, inFlight: 0 });
  await staying!.stop();
});
