import { once } from 'node:events';
import { get, type IncomingMessage, type ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, jest, test } from '@jest/globals';
import {
  Controller,
  Get,
  Injectable,
  NotFoundException,
  Res,
  Scope,
  SetMetadata,
  Sse,
  StreamableFile,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type NestInterceptor,
} from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import {
  ClientProxyFactory,
  EventPattern,
  MessagePattern,
  ServerTCP,
  Transport,
} from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { defer, from, lastValueFrom, map, NEVER, of, race, startWith, Subject, take, toArray } from 'rxjs';
import { LockConfigurationError, Locked, LockError, LockModule, LockService } from 'nestjs-interlock';
import { WebSocket } from 'ws';
import { Gate } from '../../support/gate.js';
import { ConcurrencyProbe, turns } from '../../support/apps/guarded-app.js';
import { closeLater, serve } from '../../support/apps/http-app.js';
import { freePort } from '../../support/network/ports.js';
import { until } from '../../support/until.js';

declare const NEST_MAJOR: number;

const HOLD = { holdUntil: 'request' } as const;
const released = (locks: LockService) => until(() => locks.gauges.held === 0, 'the lock is released');

/** An interceptor whose commit lasts until the test ends it. */
class Transaction implements NestInterceptor {
  readonly commits = new ConcurrencyProbe();
  readonly rollbacks: unknown[] = [];

  constructor(private readonly style = 'from') {}

  intercept(_: ExecutionContext, next: CallHandler) {
    const run = () =>
      lastValueFrom(next.handle()).then(
        (value) => this.commits.stay(value),
        (error) => this.rollbacks.push(error),
      );
    if (this.style === 'async') return run().then((value) => of(value));
    return this.style === 'defer' ? defer(run) : from(run());
  }

  async expectCommitUnderLock(locks: LockService): Promise<void> {
    await until(() => this.commits.inside === 1, 'the commit starts');
    await turns();
    const { held } = locks.gauges;
    this.commits.open();
    expect(held).toBe(1);
    await released(locks);
  }
}

describe("holdUntil: 'request' covers the commit", () => {
  test.each(['standalone', 'hybrid', 'hybrid with inheritAppConfig'])('over RPC: %s', async (kind) => {
    const transaction = new Transaction();
    // a hybrid application of Nest 10 binds its handlers before a global interceptor can be added
    const interceptors = NEST_MAJOR === 10 && kind !== 'standalone' ? [transaction] : [];
    @Controller()
    @UseInterceptors(...interceptors)
    class Api {
      @MessagePattern('message') @Locked('k', HOLD) async message(): Promise<number> {
        return 1;
      }
      @EventPattern('event') @Locked('k', HOLD) async event(_data: unknown): Promise<void> {}
    }
    const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot()],
      controllers: [Api],
    }).compile();
    const service =
      kind === 'standalone'
        ? closeLater(module.createNestMicroservice(tcp))
        : closeLater(module.createNestApplication()).connectMicroservice(tcp, {
            inheritAppConfig: kind !== 'hybrid',
            deferInitialization: true,
          });
    await service.useGlobalInterceptors(transaction).listen();
    const client = ClientProxyFactory.create(tcp);
    closeLater({ close: async () => void (await client.close()) });
    const reply = lastValueFrom(client.send('message', {}));
    await transaction.expectCommitUnderLock(module.get(LockService));
    expect(await reply).toBe(1);
    client.emit('event', {});
    await transaction.expectCommitUnderLock(module.get(LockService));
  });

  test('over WebSocket', async () => {
    const transaction = new Transaction();
    @WebSocketGateway()
    class Gateway {
      @SubscribeMessage('pay') @UseInterceptors(transaction) @Locked('k', HOLD) async pay(): Promise<number> {
        return 1;
      }
      @SubscribeMessage('count') count() {
        return of(2, 3);
      }
    }
    const { app, url } = await serve({ imports: [LockModule.forRoot()], providers: [Gateway] }, (app) =>
      app.useWebSocketAdapter(new WsAdapter(app)),
    );
    const replies: string[] = [];
    const socket = new WebSocket(url.replace('http', 'ws')).on('message', (data: Buffer) =>
      replies.push(String(data)),
    );
    closeLater({ close: async () => socket.terminate() });
    await once(socket, 'open');
    socket.send('{"event":"pay"}');
    await transaction.expectCommitUnderLock(app.get(LockService));
    socket.send('{"event":"count"}');
    await until(() => replies.length === 3, 'all replies arrive');
    expect(replies).toEqual(['1', '2', '3']);
  });
});

describe('a timeout outside a global interceptor', () => {
  async function start(inner: NestInterceptor, result?: unknown) {
    const timeout = new Subject<string>();
    const work = new Gate();
    @Controller()
    class Api {
      constructor(private readonly locks: LockService) {}
      @Get() async get(): Promise<unknown> {
        await this.locks.using('k', HOLD, () => work.opened);
        return result;
      }
    }
    const http = await serve({ imports: [LockModule.forRoot()], controllers: [Api] }, (app) =>
      app.useGlobalInterceptors(
        { intercept: (_, next) => race(next.handle(), timeout.pipe(take(1))) },
        inner,
      ),
    );
    const timeOut = async (): Promise<void> => {
      const response = http.get('/');
      await until(() => timeout.observed, 'the request arrives');
      await turns();
      timeout.next('timeout');
      expect((await response).body).toBe('timeout');
      work.open();
    };
    return { timeOut, locks: http.app.get(LockService) };
  }

  test.each(['from', 'defer', 'async'])('keeps the lock until the commit (%s)', async (style) => {
    const transaction = new Transaction(style);
    const { timeOut, locks } = await start(transaction);
    await timeOut();
    await transaction.expectCommitUnderLock(locks);
  });

  test('rejects a lock granted after the timeout if the commit cannot be observed', async () => {
    const transaction = new Transaction();
    const { timeOut, locks } = await start(transaction);
    const lease = await locks.acquire('k');
    await timeOut();
    await lease.release();
    await until(() => transaction.rollbacks.length > 0, 'the transaction rolls back');
    expect([transaction.rollbacks, locks.gauges.held]).toEqual([[expect.any(LockError)], 0]);
  });

  test('still cancels an endless Observable', async () => {
    const { timeOut, locks } = await start({ intercept: (_, next) => next.handle() }, NEVER);
    await timeOut();
    await released(locks);
  });
});

describe('LockModule leaves ordinary handlers unchanged', () => {
  test('a custom transport receives plain results, and Observables with all their values', async () => {
    const probe = new ConcurrencyProbe();
    @Controller()
    class Api {
      @EventPattern('event') event(_data: unknown) {
        return probe.visit(1);
      }
      @MessagePattern('count') count() {
        return of(1, 2, 3);
      }
    }
    const strategy = new ServerTCP({});
    await serve(
      { imports: [LockModule.forRoot()], controllers: [Api] },
      (app) => void app.connectMicroservice({ strategy }),
    );
    await strategy.getHandlerByPattern('event')?.({});
    expect([probe.visits, probe.inside]).toEqual([[1], 0]);
    const values = strategy.transformToObservable(strategy.getHandlerByPattern('count')?.({}));
    expect(await lastValueFrom(values.pipe(toArray()))).toEqual([1, 2, 3]);
  });

  test.each([Scope.DEFAULT, Scope.REQUEST])('HTTP responses, methods and spies (scope %s)', async (scope) => {
    @Injectable({ scope })
    class Label implements NestInterceptor {
      intercept(context: ExecutionContext, next: CallHandler) {
        return next
          .handle()
          .pipe(map((value: unknown) => [value, new Reflector().get<string>('label', context.getHandler())]));
      }
    }
    class Base {
      @Get('inherited') @SetMetadata('label', 'a') @UseInterceptors(Label) inherited() {
        return 1;
      }
    }
    @Controller({ scope })
    class Api extends Base {
      @Get('res') res(@Res() response: ServerResponse) {
        setImmediate(() => response.end('raw'));
      }
      @Get('file') file() {
        return new StreamableFile(Buffer.from('file'));
      }
      @Get('error') error() {
        throw new NotFoundException();
      }
      @Sse('events') events() {
        return of({ data: 'a' }, { data: 'b' });
      }
      @Sse('missing') async missing() {
        await sleep(20);
        throw new NotFoundException();
      }
    }
    const spy = jest.spyOn(Label.prototype, 'intercept');
    const methods = () =>
      [Base, Api, Label].map(({ prototype }) => Object.getOwnPropertyDescriptors(prototype));
    const responses = async (withLocks: boolean) => {
      const http = await serve({ imports: withLocks ? [LockModule.forRoot()] : [], controllers: [Api] });
      const paths = ['/inherited', '/res', '/file', '/error', '/events', '/missing'];
      return (await Promise.all(paths.map((path) => http.get(path)))).map(({ status, body }) => [
        status,
        body,
      ]);
    };
    const before = [await responses(false), methods()];
    expect([await responses(true), methods()]).toEqual(before);
    expect(spy).toHaveBeenCalledTimes(2);
  });
});

describe('the request scope', () => {
  test('follows the option of each application in a process', async () => {
    @Controller()
    class Api {
      @Get() @Locked('k', HOLD) async get(): Promise<void> {}
    }
    const on = await serve({ imports: [LockModule.forRoot()], controllers: [Api] });
    const off = await serve({ imports: [LockModule.forRoot({ requestScope: false })], controllers: [Api] });
    expect([(await on.get('/')).status, (await off.get('/')).status]).toEqual([200, 500]);
  });

  test('ends when an SSE client disconnects, also for work that inherited it', async () => {
    const later = new Gate();
    let inherited: Promise<unknown> | undefined;
    @Controller({ scope: Scope.REQUEST })
    class Api {
      constructor(private readonly locks: LockService) {}
      @Sse() async events() {
        await this.locks.using('k', HOLD, () => 1);
        inherited = later.opened.then(() => this.locks.using('k', HOLD, () => 1));
        return NEVER.pipe(startWith({ data: 'a' }));
      }
    }
    const { app, url } = await serve({ imports: [LockModule.forRoot()], controllers: [Api] });
    const [response] = (await once(get(url), 'response')) as [IncomingMessage];
    await turns();
    const { held } = app.get(LockService).gauges;
    response.destroy();
    expect(held).toBe(1);
    await released(app.get(LockService));
    later.open();
    await expect(inherited).rejects.toThrow(LockConfigurationError);
  });

  test('ends when the transport never subscribes to the result', async () => {
    @Controller()
    class Api {
      constructor(private readonly locks: LockService) {}
      @MessagePattern('message') message() {
        return this.locks.using('k', HOLD, () => NEVER);
      }
    }
    const strategy = new ServerTCP({});
    const { app } = await serve(
      { imports: [LockModule.forRoot()], controllers: [Api] },
      (app) => void app.connectMicroservice({ strategy }),
    );
    await strategy.getHandlerByPattern('message')?.({});
    expect(app.get(LockService).gauges.held).toBe(1);
    await released(app.get(LockService));
  });
});
