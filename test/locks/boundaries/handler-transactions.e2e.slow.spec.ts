/** Each kind of handler has its manual transactions to itself, wherever in it they begin. */
import { once } from 'node:events';
import { Agent, get, type IncomingMessage } from 'node:http';
import { connect, createServer, type AddressInfo } from 'node:net';
import { describe, expect, test } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Param,
  Req,
  Res,
  SetMetadata,
  type INestApplication,
  type INestApplicationContext,
  type ModuleMetadata,
} from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { EventPattern, Transport } from '@nestjs/microservices';
import { Interval, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  detached,
  JobHandler,
  JobService,
  type JobContext,
  LockModule,
  LockService,
  memory,
  OnElected,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService, type Message } from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { currentTransaction } from '../../../lib/core/boundaries/transaction-tracking.js';
import { closeLater, serve } from '../../support/apps/http-app.js';
import { adapterOf, NODE_PLATFORM, type Platform } from '../../support/apps/platforms.js';
import { ManualCounter, PAIRS, type Session, type Work } from '../../support/apps/manual-counter.js';
import { freePort } from '../../support/network/ports.js';
import { until } from '../../support/until.js';

declare const NEST_MAJOR: number;

const YEARLY = '0 0 1 1 *';
/** The tests of Nest 11 install only Express. */
const HAS_FASTIFY = NEST_MAJOR !== 11;

function withLocks(
  { imports = [], providers = [], ...rest }: ModuleMetadata,
  options: Partial<LockModuleOptions> = {},
): ModuleMetadata {
  return {
    ...rest,
    imports: [LockModule.forRoot({ backend: memory(), ...options }), ...imports],
    providers: [ManualCounter, ...providers],
  };
}

async function start(metadata: ModuleMetadata = {}): Promise<INestApplicationContext> {
  return closeLater(await Test.createTestingModule(withLocks(metadata)).compile()).init();
}

async function createOn(platform: Platform, metadata: ModuleMetadata): Promise<INestApplication> {
  const module = await Test.createTestingModule(metadata).compile();
  return closeLater(module.createNestApplication(await adapterOf(platform)));
}

async function expectBothUpdates(app: INestApplicationContext): Promise<void> {
  const counter = app.get(ManualCounter);
  await until(() => counter.finished === 2, 'both have finished');
  expect([counter.value, await app.get(LockService).inspect('counter')]).toEqual([2, null]);
}

@Injectable()
class UsesCounter {
  constructor(@Inject(ManualCounter) protected readonly counter: ManualCounter) {}
}

describe.each(PAIRS)('%s', (_, first, second) => {
  test.each(['emit', 'emitAsync'] as const)('in the listeners of %s', async (method) => {
    class Listeners extends UsesCounter {
      @OnEvent('paid')
      one(): Promise<void> {
        return this.counter[first]();
      }

      @OnEvent('paid')
      two(): Promise<void> {
        return this.counter[second]();
      }
    }
    const app = await start({ imports: [EventEmitterModule.forRoot()], providers: [Listeners] });
    await app.get(EventEmitter2)[method]('paid');
    await expectBothUpdates(app);
  });

  test('in the ticks of @Interval', async () => {
    const ticks = [first, second];
    class Jobs extends UsesCounter {
      @Interval(1)
      async tick(): Promise<void> {
        const work = ticks.shift();
        if (work) await this.counter[work]();
      }
    }
    await expectBothUpdates(await start({ imports: [ScheduleModule.forRoot()], providers: [Jobs] }));
  });

  test('in the hooks of a leader', async () => {
    class Leader extends UsesCounter {
      @OnElected()
      one(): Promise<void> {
        return this.counter[first]();
      }

      @OnElected()
      two(): Promise<void> {
        return this.counter[second]();
      }
    }
    await expectBothUpdates(await start({ providers: [Leader] }));
  });

  test('in the messages of a queue', async () => {
    class Consumer extends UsesCounter {
      @Consumes('work', { concurrency: 2 })
      handle({ data }: Message<Work>): Promise<void> {
        return this.counter[data]();
      }
    }
    const app = await start({ imports: [QueueModule.forRoot()], providers: [Consumer] });
    await Promise.all([first, second].map((work) => app.get(QueueService).push('work', work)));
    await expectBothUpdates(app);
  });

  test('in stored jobs', async () => {
    class Jobs extends UsesCounter {
      @JobHandler('work')
      handle({ data }: JobContext<Work>): Promise<void> {
        return this.counter[data]();
      }
    }
    const app = await start({ providers: [Jobs] });
    const jobs = app.get(JobService);
    await jobs.schedule('one', { handler: 'work', cron: YEARLY, data: first });
    await jobs.schedule('two', { handler: 'work', cron: YEARLY, data: second });
    await Promise.all([jobs.trigger('one'), jobs.trigger('two')]);
    await expectBothUpdates(app);
  });

  test.each([
    'bull:module_queue_process',
    Symbol.for('SQS_CONSUMER_METHOD'),
    'PG_BOSS_JOB_METADATA',
    Symbol.for('TASK_HANDLER_METADATA'),
  ])('in methods with the metadata %p', async (mark) => {
    class Worker extends UsesCounter {
      @SetMetadata(mark, 'options')
      handle(work: Work): Promise<void> {
        return this.counter[work]();
      }
    }
    const app = await start({ providers: [Worker] });
    const handle = Reflect.get(Worker.prototype, 'handle');
    expect([handle.length, Reflect.getMetadata(mark, handle)]).toEqual([1, 'options']);
    await Promise.all([first, second].map((work) => app.get(Worker).handle(work)));
    await expectBothUpdates(app);
  });

  test('in the scopes of a hand-written loop', async () => {
    const app = await start();
    await Promise.all(
      [first, second].map((work) => app.get(LockService).scope(() => app.get(ManualCounter)[work]())),
    );
    await expectBothUpdates(app);
  });

  test('in HTTP requests', async () => {
    @Controller()
    class Api extends UsesCounter {
      @Get(':work')
      run(@Param('work') work: Work): Promise<void> {
        return this.counter[work]();
      }
    }
    const http = await serve(withLocks({ controllers: [Api] }));
    await Promise.all([first, second].map((work) => http.get(`/${work}`)));
    await expectBothUpdates(http.app);
  });

  test('in microservice messages that arrive together', async () => {
    @Controller()
    class Events extends UsesCounter {
      @EventPattern('one')
      one(_data: unknown): Promise<void> {
        return this.counter[first]();
      }

      @EventPattern('two')
      two(_data: unknown): Promise<void> {
        return this.counter[second]();
      }
    }
    const address = { host: '127.0.0.1', port: await freePort() };
    const module = await Test.createTestingModule(withLocks({ controllers: [Events] })).compile();
    const app = closeLater(module.createNestMicroservice({ transport: Transport.TCP, options: address }));
    await app.listen();
    const packets = ['one', 'two'].map((pattern) => JSON.stringify({ pattern, data: 1 }));
    connect(address).end(packets.map((packet) => `${packet.length}#${packet}`).join(''));
    await expectBothUpdates(app);
  });
});

describe('a transaction that is stored on the request before its handler', () => {
  type Request = IncomingMessage & { runner?: { manager: Session }; raw?: Request };

  type Response = { locals: Pick<Request, 'runner'> };
  type Case = readonly [place: string, holder: string, platform: Platform];

  test.each<Case>([
    ...(['Express', ...NODE_PLATFORM] as const).flatMap((platform): Case[] => [
      ['a guard', 'the request', platform],
      ['middleware', 'the request', platform],
      ['a guard', 'res.locals', platform],
      ['middleware', 'res.locals', platform],
    ]),
    ...(HAS_FASTIFY ? [['middleware', 'the request', 'Fastify'] as const] : []),
  ])('keeps its lock if %s puts it in %s on %s', async (place, holder, platform) => {
    const holderOf = (request: Request, response: Response) =>
      holder === 'res.locals' ? response.locals : (request.raw ?? request);
    const begin = async (request: Request, response: Response): Promise<true> => {
      const session = await app.get(ManualCounter).beginInHelper();
      session.transaction.client = session;
      holderOf(request, response).runner = { manager: session };
      return true;
    };
    @Controller()
    class Api extends UsesCounter {
      @Get()
      async run(@Req() request: Request, @Res({ passthrough: true }) response: Response): Promise<void> {
        const session = holderOf(request, response).runner!.manager;
        await this.counter.add(session);
        await this.counter.add(session);
        await this.counter.commit(session);
      }
    }
    const app: INestApplication = await createOn(platform, withLocks({ controllers: [Api] }));
    if (place === 'middleware')
      app.use(
        (request: Request, response: Response, next: () => void) =>
          void begin(request, response).then(() => next()),
      );
    else app.useGlobalGuards({ canActivate: (context) => begin(...context.getArgs<[Request, Response]>()) });
    await app.listen(0, '127.0.0.1');
    const url = await app.getUrl();
    await Promise.all([1, 2, 3].map(() => fetch(url).then((response) => response.text())));
    expect([app.get(ManualCounter).value, await app.get(LockService).inspect('counter')]).toEqual([6, null]);
  });
});

describe('a manual transaction does not reach', () => {
  test.each(['emit', 'emitAsync'] as const)('the next plain listener of %s', async (method) => {
    const app = await start({ imports: [EventEmitterModule.forRoot()] });
    const [events, counter] = [app.get(EventEmitter2), app.get(ManualCounter)];
    const listeners = [() => void counter.atOnce(), () => void counter.plain()];
    for (const listener of listeners) events.on('paid', listener);
    await events[method]('paid');
    await expectBothUpdates(app);
    expect([events.listeners('paid'), Reflect.get(events, 'event')]).toEqual([listeners, 'paid']);
  });

  test.each(['emit', 'emitAsync'] as const)('the caller of %s', async (method) => {
    const app = await start({ imports: [EventEmitterModule.forRoot()] });
    const [events, counter] = [app.get(EventEmitter2), app.get(ManualCounter)];
    events.on('paid', () => void counter.atOnce());
    await Promise.all([events[method]('paid'), counter.plain()]);
    await expectBothUpdates(app);
  });

  test('the messages, signals and jobs that it starts', async () => {
    const seen = new Map<string, boolean>();
    const note = async (name: string): Promise<void> =>
      void seen.set(name, currentTransaction() !== undefined);
    class Handlers {
      @Consumes('work')
      consume(): Promise<void> {
        return note('message');
      }

      @OnSignal('work')
      receive(): Promise<void> {
        return note('signal');
      }

      @JobHandler('work')
      run(): Promise<void> {
        return note('stored job');
      }
    }
    const imports = [QueueModule.forRoot(), SignalModule.forRoot(), ScheduleModule.forRoot()];
    const app = await start({ imports, providers: [Handlers] });
    const jobs = app.get(JobService);
    await app.get(LockService).scope(async () => {
      const session = app.get(ManualCounter).begin();
      await app.get(QueueService).push('work', 1);
      await app.get(SignalService).broadcast('work', 1);
      await jobs.schedule('stored', { handler: 'work', cron: YEARLY });
      await jobs.register('registered', { cron: YEARLY }, () => note('triggered job'));
      await jobs.register('ticking', { cron: '* * * * * *' }, () => note('tick'));
      await Promise.all([jobs.trigger('stored'), jobs.trigger('registered')]);
      await until(() => seen.size === 5, 'all have run');
      await app.get(ManualCounter).commit(session);
    });
    expect([...seen].filter(([, isInside]) => isInside)).toEqual([]);
  });

  test('the caller of detached()', async () => {
    const app = await start();
    await Promise.all([detached(() => app.get(ManualCounter).atOnce()), app.get(ManualCounter).plain()]);
    await expectBothUpdates(app);
  });

  test('the next tick of setInterval', async () => {
    const app = await start();
    const ticks: Work[] = ['atOnce', 'plain'];
    const timer = setInterval(() => {
      const work = ticks.shift();
      if (work) void app.get(ManualCounter)[work]();
      else clearInterval(timer);
    }, 1);
    await expectBothUpdates(app);
  });

  test('the next data of a socket', async () => {
    const app = await start();
    const server = createServer((socket) =>
      socket.on('data', (work) => {
        void app.get(ManualCounter)[String(work) as Work]();
        socket.write('started');
      }),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
    try {
      client.write('atOnce');
      await once(client, 'data');
      client.write('plain');
      await expectBothUpdates(app);
    } finally {
      client.end();
      server.close();
    }
  });

  test('a pipelined request, even without request scopes', async () => {
    @Controller()
    class Api extends UsesCounter {
      @Get('one')
      one(): Promise<void> {
        return this.counter.atOnce();
      }

      @Get('two')
      two(): Promise<void> {
        return this.counter.plain();
      }
    }
    const metadata = withLocks({ controllers: [Api] }, { requestScope: false });
    const app = await createOn(HAS_FASTIFY ? 'Fastify' : 'Express', metadata);
    await app.listen(0, '127.0.0.1');
    const client = connect(Number(new URL(await app.getUrl()).port), '127.0.0.1');
    try {
      client.write(['one', 'two'].map((path) => `GET /${path} HTTP/1.1\r\nHost: test\r\n\r\n`).join(''));
      await expectBothUpdates(app);
    } finally {
      client.destroy();
    }
  });

  test('the next request on a keep-alive connection', async () => {
    const http = await serve(withLocks({}), (app) =>
      app.use(({ url = '' }: IncomingMessage, response: { end(): void }) => {
        void app.get(ManualCounter)[url.slice(1) as Work]();
        response.end();
      }),
    );
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    try {
      const requests = ['atOnce', 'plain'].map((work) =>
        get(`${http.url}/${work}`, { agent }, (response) => response.resume()),
      );
      await expectBothUpdates(http.app);
      expect(requests[1]?.socket).toBe(requests[0]?.socket);
    } finally {
      agent.destroy();
    }
  });
});
