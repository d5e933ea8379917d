/** The jobs of BullMQ and the handlers of @nestjs/cqrs have their manual transactions to themselves. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import { Inject, Injectable, type INestApplicationContext, type ModuleMetadata } from '@nestjs/common';
import { CommandHandler, CqrsModule, EventBus, EventsHandler, Saga } from '@nestjs/cqrs';
import { Test } from '@nestjs/testing';
import { Queue, Worker, type Job } from 'bullmq';
import { LockModule, memory } from 'nestjs-interlock';
import { mergeMap, type Observable } from 'rxjs';
import { closeLater } from '../../support/apps/http-app.js';
import { ManualCounter, PAIRS, type Work } from '../../support/apps/manual-counter.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';

let server: RedisServer;
const connection = () => ({ host: '127.0.0.1', port: server.port });

beforeAll(async () => {
  server = await RedisServer.start();
});
afterAll(() => server.stop());

async function start({ imports = [], providers = [] }: ModuleMetadata): Promise<INestApplicationContext> {
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend: memory() }), ...imports],
    providers: [ManualCounter, ...providers],
  }).compile();
  return closeLater(module).init();
}

async function expectBothUpdates(app: INestApplicationContext): Promise<void> {
  await until(() => app.get(ManualCounter).finished === 2, 'both have finished');
  expect(app.get(ManualCounter).value).toBe(2);
}

async function enqueue(name: string, works: readonly Work[]): Promise<void> {
  const queue = new Queue(name, { connection: connection() });
  await queue.addBulk(works.map((data) => ({ name: 'work', data })));
  await queue.close();
}

// First, because @nestjs/bullmq would reveal the same class.
test('a Worker that a provider creates keeps the lock of a helper', async () => {
  @Injectable()
  class Mails {
    private workers: Worker[] = [];

    constructor(@Inject(ManualCounter) private readonly counter: ManualCounter) {}

    onModuleInit(): void {
      const options = { connection: connection(), concurrency: 2 };
      this.workers = [new Worker<Work>('own', ({ data }) => this.counter[data](), options)];
    }

    async onModuleDestroy(): Promise<void> {
      await this.workers[0]?.close();
    }
  }
  const app = await start({ providers: [Mails] });
  await enqueue('own', ['inHelper', 'inHelper']);
  await expectBothUpdates(app);
});

describe.each(PAIRS)('%s', (_, first, second) => {
  test('in the jobs of a @Processor', async () => {
    @Processor(first, { concurrency: 2 })
    class Mails extends WorkerHost {
      @Inject(ManualCounter) private readonly counter!: ManualCounter;

      process({ data }: Job<Work>): Promise<void> {
        return this.counter[data]();
      }
    }
    await enqueue(first, [first, second]);
    const imports = [
      BullModule.forRoot({ connection: connection() }),
      BullModule.registerQueue({ name: first }),
    ];
    await expectBothUpdates(await start({ imports, providers: [Mails] }));
  });

  test('in event handlers', async () => {
    class Paid {}
    const providers = [first, second].map((work) => {
      @EventsHandler(Paid)
      class Handler {
        constructor(@Inject(ManualCounter) private readonly counter: ManualCounter) {}

        handle(): Promise<void> {
          return this.counter[work]();
        }
      }
      return Handler;
    });
    const app = await start({ imports: [CqrsModule.forRoot()], providers });
    app.get(EventBus).publish(new Paid());
    await expectBothUpdates(app);
  });

  test('in the commands of a saga', async () => {
    class Add {
      constructor(readonly work: Work) {}
    }
    @CommandHandler(Add)
    class Handler {
      constructor(@Inject(ManualCounter) private readonly counter: ManualCounter) {}

      @Saga()
      saga = (events: Observable<object>): Observable<Add> =>
        events.pipe(mergeMap(() => [new Add(first), new Add(second)]));

      execute({ work }: Add): Promise<void> {
        return this.counter[work]();
      }
    }
    const app = await start({ imports: [CqrsModule.forRoot()], providers: [Handler] });
    app.get(EventBus).publish(new (class Paid {})());
    await expectBothUpdates(app);
  });
});

test('a manual transaction does not reach the next subscriber of the event bus', async () => {
  const app = await start({ imports: [CqrsModule.forRoot()] });
  app.get(EventBus).subscribe(() => void app.get(ManualCounter).atOnce());
  app.get(EventBus).subscribe(() => void app.get(ManualCounter).plain());
  app.get(EventBus).publish(new (class Paid {})());
  await expectBothUpdates(app);
});
