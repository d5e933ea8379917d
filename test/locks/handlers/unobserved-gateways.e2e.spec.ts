/** From 12.8 on, `@nestjs/websockets` bypasses the request hook for a handler that has no interceptor. */
// Under Jest, Nest 11.2.16 serves no gateway if another of its packages is the first to load the core.
import { APP_INTERCEPTOR, ModuleRef, NestFactory } from '@nestjs/core';
import { once } from 'node:events';
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import {
  Module,
  Scope,
  type CallHandler,
  type INestApplication,
  type Provider,
  type Type,
} from '@nestjs/common';
import { WsAdapter } from '@nestjs/platform-ws';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { LeaderOnly, Locked, LockModule, OncePerKey } from 'nestjs-interlock';
import { Observable, of } from 'rxjs';
import { WebSocket } from 'ws';
import { passThroughInterceptor } from '../../support/apps/gateways.js';
import { closeLater } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';

const MANIFEST = '@nestjs/websockets/package.json';
const log = recordLog();
const HOLD = { holdUntil: 'request' } as const;

@WebSocketGateway()
class SeatGateway {
  @SubscribeMessage('reserve') @Locked('seat', HOLD) async reserve(): Promise<string> {
    return 'reserved';
  }
}

@WebSocketGateway()
class InterceptedHandler {
  @SubscribeMessage('reserve')
  @passThroughInterceptor
  @Locked('seat', HOLD)
  async reserve(): Promise<string> {
    return 'reserved';
  }
}

@passThroughInterceptor
@WebSocketGateway()
class InterceptedGateway extends SeatGateway {}

class PassThrough {
  intercept(_: unknown, next: CallHandler) {
    return next.handle();
  }
}

async function start(
  providers: Provider[],
  options: Parameters<typeof LockModule.forRoot>[0][] = [{}],
  configure?: (app: INestApplication) => unknown,
): Promise<INestApplication> {
  const module = await Test.createTestingModule({
    imports: options.map((one) => LockModule.forRoot(one)),
    providers,
  }).compile();
  const app = closeLater(module.createNestApplication({ logger: false, forceCloseConnections: true }));
  configure?.(app);
  await app.useWebSocketAdapter(new WsAdapter(app)).listen(0, '127.0.0.1');
  return app;
}

async function replyOf(gateway: Type): Promise<unknown> {
  const socket = new WebSocket((await (await start([gateway])).getUrl()).replace('http', 'ws'));
  closeLater({ close: async () => socket.terminate() });
  await once(socket, 'open');
  socket.send('{"event":"reserve"}');
  return JSON.parse(String((await once(socket, 'message'))[0]));
}

describe('on the installed Nest', () => {
  test('a handler without an interceptor gets a warning if, and only if, its request is not observed', async () => {
    expect([await replyOf(SeatGateway), log.warn]).toEqual(
      log.warn.length === 0
        ? ['reserved', []]
        : [
            expect.objectContaining({ event: 'exception' }),
            [expect.stringContaining('Could not observe SeatGateway.reserve,')],
          ],
    );
  });

  test('a handler that follows the advice is observed', async () => {
    expect([await replyOf(InterceptedHandler), log.warn]).toEqual(['reserved', []]);
  });
});

describe('the startup warning', () => {
  let versionOf: () => string;
  beforeEach(() => {
    versionOf = () => '12.8.0';
    // Jest keeps the first result of the factory.
    jest.doMock(MANIFEST, () => ({
      get version() {
        return versionOf();
      },
    }));
  });
  afterEach(() => void jest.dontMock(MANIFEST));

  test.each(['12.8.0', '12.10.1', '13.0.0-next.1'])(
    'names the handler and the remedy on %s',
    async (version) => {
      versionOf = () => version;
      await start([SeatGateway]);
      expect(log.warn).toEqual([
        expect.stringMatching(
          `^Could not observe SeatGateway.reserve, because @nestjs/websockets ${version} .* Its holdUntil: 'request' fails. Add @UseInterceptors`,
        ),
      ]);
    },
  );

  test('appears once for each handler that needs the hook, also with an alias and two lock modules', async () => {
    @WebSocketGateway()
    class MailGateway {
      @SubscribeMessage('send')
      @Locked('mail')
      @OncePerKey('mail', { within: '1h' })
      async send(): Promise<void> {}

      @SubscribeMessage('fetch') @Locked('mail') fetch(): Observable<string> {
        return of('mail');
      }

      @SubscribeMessage('save') @Locked('mail') async save(): Promise<void> {}
    }
    await start(
      [MailGateway, { provide: 'alias', useExisting: MailGateway }],
      [{ strict: true }, { strict: true, name: 'other', prefix: 'other' }],
    );
    expect(log.warn).toEqual([
      expect.stringMatching(/^Could not observe MailGateway.send,.* @OncePerKey records it as done\. Add/),
      expect.stringMatching(/^Could not observe MailGateway.fetch,.* remote work may continue\. Add/),
    ]);
  });

  @WebSocketGateway()
  class ChatGateway {
    constructor(readonly modules: ModuleRef) {}

    @SubscribeMessage('say') @Locked('room') async say(): Promise<void> {}

    @SubscribeMessage('watch') @LeaderOnly() watch(): Observable<string> {
      return of('news');
    }

    @OncePerKey('digest', { within: '1h' }) async sendDigest(): Promise<void> {}
  }

  class UnservedHandlers {
    @SubscribeMessage('reserve') @Locked('seat', HOLD) async reserve(): Promise<void> {}
  }

  test.each<[string, () => Promise<unknown>]>([
    ['an interceptor on the handler', () => start([InterceptedHandler])],
    ['an interceptor on the class', () => start([InterceptedGateway])],
    [
      'a global interceptor',
      () => start([SeatGateway], [{}], (app) => app.useGlobalInterceptors(new PassThrough())),
    ],
    [
      'a request-scoped global interceptor',
      () => start([SeatGateway, { provide: APP_INTERCEPTOR, useClass: PassThrough, scope: Scope.REQUEST }]),
    ],
    ['handlers that do not need the hook', () => start([ChatGateway])],
    ['a class that is no gateway', () => start([UnservedHandlers])],
    ['requestScope: false', () => start([SeatGateway], [{ requestScope: false }])],
    [
      'a standalone application, which serves no gateway',
      async () => {
        @Module({ imports: [LockModule.forRoot()], providers: [SeatGateway] })
        class Worker {}
        closeLater(await NestFactory.createApplicationContext(Worker, { logger: false }));
      },
    ],
  ])('stays silent with %s', async (_, run) => {
    await run();
    expect(log.warn).toEqual([]);
  });

  test.each(['12.6.3', '11.10.0'])('stays silent on %s', async (version) => {
    versionOf = () => version;
    await start([SeatGateway]);
    expect(log.warn).toEqual([]);
  });

  test('does not fail the start if the version cannot be read, as in a bundle', async () => {
    versionOf = () => {
      throw new Error(`Cannot find module '${MANIFEST}'`);
    };
    await start([SeatGateway]);
    expect(log.warn).toEqual([]);
  });
});
