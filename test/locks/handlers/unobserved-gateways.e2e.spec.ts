/** From 12.8 on, `@nestjs/websockets` bypasses the request hook for a handler that has no interceptor. */
// Under Jest, Nest 11.2.16 serves no gateway if another of its packages is the first to load the core.
import '@nestjs/core';
import { once } from 'node:events';
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import {
  Injectable,
  Module,
  Scope,
  type CallHandler,
  type INestApplication,
  type Provider,
  type Type,
} from '@nestjs/common';
import { APP_INTERCEPTOR, NestFactory } from '@nestjs/core';
import { WsAdapter } from '@nestjs/platform-ws';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { Locked, LockModule, OncePerKey, type LockModuleOptions } from 'nestjs-interlock';
import { WebSocket } from 'ws';
import { passThroughInterceptor } from '../../support/apps/gateways.js';
import { closeLater } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';

const MANIFEST = '@nestjs/websockets/package.json';
const log = recordLog();

@Injectable()
class Seats {
  @Locked('seat', { holdUntil: 'request' }) async reserve(): Promise<string> {
    return 'reserved';
  }
}

@WebSocketGateway()
class SeatGateway {
  constructor(private readonly seats: Seats) {}

  @SubscribeMessage('reserve') reserve(): Promise<string> {
    return this.seats.reserve().catch((error: Error) => error.name);
  }

  @SubscribeMessage('ping') @passThroughInterceptor ping(): void {}

  handleConnection(): void {}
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
  options: LockModuleOptions[] = [{}],
  configure?: (app: INestApplication) => unknown,
): Promise<INestApplication> {
  const module = await Test.createTestingModule({
    imports: options.map((one) => LockModule.forRoot(one)),
    providers: [Seats, ...providers],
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
  test('a gateway without an interceptor gets a warning if, and only if, its request is not observed', async () => {
    expect([await replyOf(SeatGateway), log.warn]).toEqual(
      log.warn.length === 0
        ? ['reserved', []]
        : ['LockConfigurationError', [expect.stringContaining('Could not observe SeatGateway.reserve,')]],
    );
  });

  test('a gateway that follows the advice is observed', async () => {
    expect([await replyOf(InterceptedGateway), log.warn]).toEqual(['reserved', []]);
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
    'names the handlers and the remedy on %s',
    async (version) => {
      versionOf = () => version;
      await start([SeatGateway]);
      expect(log.warn).toEqual([
        expect.stringMatching(
          `^Could not observe SeatGateway.reserve, because @nestjs/websockets ${version} .* Add @UseInterceptors.* to SeatGateway.$`,
        ),
      ]);
    },
  );

  test('appears once for a gateway that guards its own handler, with strict and two lock modules', async () => {
    @WebSocketGateway()
    class MailGateway {
      @SubscribeMessage('send') @OncePerKey('mail', { within: '1h' }) async send(): Promise<void> {}
    }
    await start([MailGateway], [{ strict: true }, { strict: true, name: 'other', prefix: 'other' }]);
    expect(log.warn).toEqual([expect.stringContaining('Could not observe MailGateway.send,')]);
  });

  @WebSocketGateway()
  class ChatGateway {
    @SubscribeMessage('say') say(): void {}
  }

  test.each<[string, () => Promise<unknown>]>([
    ['an interceptor on the class', () => start([InterceptedGateway])],
    [
      'a global interceptor',
      () => start([SeatGateway], [{}], (app) => app.useGlobalInterceptors(new PassThrough())),
    ],
    [
      'a request-scoped global interceptor',
      () => start([SeatGateway, { provide: APP_INTERCEPTOR, useClass: PassThrough, scope: Scope.REQUEST }]),
    ],
    ['a gateway that reaches no lock', () => start([ChatGateway])],
    ['an application without a gateway', () => start([])],
    ['requestScope: false', () => start([SeatGateway], [{ requestScope: false }])],
    [
      'a standalone application, which serves no gateway',
      async () => {
        @Module({ imports: [LockModule.forRoot()], providers: [Seats, SeatGateway] })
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
