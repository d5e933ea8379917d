import { get } from 'node:http';
import { expect, it } from '@jest/globals';
import { Controller, Get, Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockModule, LockUnavailableError } from 'nestjs-interlock';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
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
