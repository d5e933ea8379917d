import { get } from 'node:http';
import { expect, it } from '@jest/globals';
import { Controller, Get, Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockModule, LockTimeoutError, LockUnavailableError } from 'nestjs-interlock';
import { BarrierService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { failure } from '../support/failure.js';
import { until } from '../support/until.js';

const imports = [LockModule.forRoot({ shutdownTimeout: 50 }), LatchModule.forRoot()];

@Controller()
class Api {
  waiting: Promise<unknown> | undefined;

  constructor(
    private readonly latches: LatchService,
    private readonly barriers: BarrierService,
  ) {}

  @Get('latch')
  latch() {
    return (this.waiting = this.latches.wait('x', { timeout: '10m' }));
  }

  @Get('barrier')
  barrier() {
    return (this.waiting = this.barriers.wait('x', { parties: 2, timeout: '10m' }));
  }
}

it.each(['latch', 'barrier'])(
  'shutdown cancels a request that waits for a %s',
  async (path) => {
    const module = await Test.createTestingModule({ imports, controllers: [Api] }).compile();
    const app = module.createNestApplication({ logger: false });
    await app.listen(0, '127.0.0.1');
    const api = app.get(Api);
    get(`${await app.getUrl()}/${path}`, { agent: false }, (response) => response.resume());
    await until(() => api.waiting !== undefined, 'the request waits');
    await app.close();
    await expect(api.waiting).rejects.toThrow(LockUnavailableError);
  },
  20_000,
);

it('a shutdown hook can count down and wait, for at most shutdownTimeout', async () => {
  const results: unknown[] = [];
  @Injectable()
  class Worker {
    constructor(private readonly latches: LatchService) {}

    async onApplicationShutdown() {
      await this.latches.open('done', { count: 1 });
      results.push(await this.latches.countDown('done'), await this.latches.wait('done'));
      results.push(await failure(this.latches.wait('never', { timeout: '10m' })));
    }
  }
  const app = await Test.createTestingModule({ imports, providers: [Worker] }).compile();
  await app.init();
  await app.close();
  expect(results).toEqual([0, undefined, expect.any(LockTimeoutError)]);
}, 20_000);
