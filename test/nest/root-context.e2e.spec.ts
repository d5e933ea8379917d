/** The async context that background work inherits. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { afterEach, expect, it } from '@jest/globals';
import type { INestApplication, Type } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { JobHandler, JobService, Locked, LockModule, LockService, memory, OnElected } from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { until } from '../support/until.js';

const HANDLERS = ['elected', 'signal', 'consumer', 'stored job', 'registered job'];
const storage = new AsyncLocalStorage<string>();
const apps: INestApplication[] = [];

class Handlers {
  /** The store that each handler has seen. */
  readonly stores: Record<string, string | undefined> = {};

  note(handler: string): void {
    this.stores[handler] = storage.getStore();
  }

  @OnElected()
  elected(): void {
    this.note('elected');
  }

  @OnSignal('changed')
  changed(): void {
    this.note('signal');
  }

  @OnSignal('entered')
  enter(): void {
    storage.enterWith('signal handler');
  }

  @Consumes('mail')
  send(): void {
    this.note('consumer');
  }

  @JobHandler('export')
  export(): void {
    this.note('stored job');
  }
}

async function create(provider: Type = Handlers): Promise<INestApplication> {
  const module = await Test.createTestingModule({
    imports: [
      LockModule.forRoot({ backend: memory() }),
      ScheduleModule.forRoot(),
      QueueModule.forRoot(),
      SignalModule.forRoot(),
    ],
    providers: [provider],
  }).compile();
  const app = module.createNestApplication({ logger: false });
  apps.push(app);
  return app;
}

/** Causes the work of each handler from a request, and returns the stores that they see. */
function storesOf(app: INestApplication): Promise<object> {
  const [handlers, jobs] = [app.get(Handlers), app.get(JobService)];
  return storage.run('request', async () => {
    await app.get(SignalService).broadcast('changed');
    await app.get(QueueService).push('mail', 'hello');
    await jobs.schedule('export:1', { handler: 'export', at: new Date() });
    await jobs.register('sync', { cron: '0 3 1 1 *' }, () => handlers.note('registered job'));
    await jobs.trigger('sync');
    await until(() => HANDLERS.every((name) => name in handlers.stores), 'every handler has run');
    return handlers.stores;
  });
}

const allWith = (store: string) => Object.fromEntries(HANDLERS.map((name) => [name, store]));

afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
});

it('handlers get a store that is open around the whole bootstrap', async () => {
  const app = await storage.run('bootstrap', async () => (await create()).init());
  expect(await storesOf(app)).toEqual(allWith('bootstrap'));
});

it('handlers get the store of their own initialization, and not that of the creation', async () => {
  const [first, second] = await storage.run(
    'creation',
    async () => [await create(), await create()] as const,
  );
  await storage.run('first', () => first.init());
  await storage.run('second', () => second.init());
  expect([await storesOf(first), await storesOf(second)]).toEqual([allWith('first'), allWith('second')]);
});

it('handlers wait for a lock under which the application initializes', async () => {
  const steps: string[] = [];
  class Reader {
    @OnElected() @Locked('schema') async elected(): Promise<void> {
      steps.push('read');
    }
    @OnSignal('changed') @Locked('schema') async changed(): Promise<void> {
      steps.push('read');
    }
  }
  const app = await create(Reader);
  const locks = app.get(LockService);
  await locks.using('schema', async () => {
    await app.init();
    await app.get(SignalService).broadcast('changed');
    await until(() => locks.gauges.waiting + steps.length >= 2, 'both handlers are called');
    steps.push('migrated');
  });
  await until(() => steps.length === 3, 'both handlers have run');
  expect(steps).toEqual(['migrated', 'read', 'read']);
});

it('a store that one handler enters does not reach the others', async () => {
  const app = await storage.run('bootstrap', async () => (await create()).init());
  await app.get(SignalService).broadcast('entered');
  expect(await storesOf(app)).toEqual(allWith('bootstrap'));
});
