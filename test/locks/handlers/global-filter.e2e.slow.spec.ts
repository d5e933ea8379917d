/** A global `LockExceptionFilter` on messages and gateways. */
import { once } from 'node:events';
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import {
  Catch,
  Controller,
  Logger,
  UseFilters,
  UseInterceptors,
  type ArgumentsHost,
  type INestApplication,
  type Provider,
  type Type,
} from '@nestjs/common';
import { APP_FILTER, HttpAdapterHost } from '@nestjs/core';
import { ClientProxyFactory, EventPattern, Transport } from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import {
  Locked,
  LockExceptionFilter,
  LockInterceptor,
  LockModule,
  LockService,
  LockUnavailableError,
  type LockError,
} from 'nestjs-interlock';
import { WebSocket } from 'ws';
import { closeLater, serve } from '../../support/apps/http-app.js';
import { freePort } from '../../support/network/ports.js';
import { until } from '../../support/until.js';

const GLOBAL = { provide: APP_FILTER, useClass: LockExceptionFilter };

function capture(level: 'warn' | 'error'): string[] {
  const lines: string[] = [];
  jest.spyOn(Logger.prototype, level).mockImplementation((line) => void lines.push(String(line)));
  return lines;
}
afterEach(() => void jest.restoreAllMocks());

test.each([
  ['locked', '"k"'],
  ['intercepted', '"k"'],
  ['outage', 'unreachable'],
])('each dropped event is logged with its cause (%s)', async (pattern, cause) => {
  @Controller()
  class Events {
    @EventPattern('locked') @Locked('k', { wait: 0 }) async locked(_data: unknown): Promise<void> {}

    @EventPattern('intercepted')
    @UseInterceptors(LockInterceptor.on('k', { wait: 0 }))
    intercepted(_data: unknown): void {}

    @EventPattern('outage') outage(_data: unknown): void {
      throw new LockUnavailableError('unreachable');
    }
  }
  const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot()],
    controllers: [Events],
    providers: [GLOBAL],
  }).compile();
  await closeLater(module.createNestMicroservice(tcp)).listen();
  const client = ClientProxyFactory.create(tcp);
  closeLater({ close: async () => void (await client.close()) });
  await using _lease = await module.get(LockService).acquire('k');
  const warnings = capture('warn');
  client.emit(pattern, {});
  client.emit(pattern, {});
  await until(() => warnings.length === 2, 'both events are logged');
  expect(warnings).toEqual(
    Array(2).fill(
      expect.stringMatching(`is retried only if its broker or sender delivers it again: .*${cause}`),
    ),
  );
});

describe('a gateway', () => {
  @WebSocketGateway()
  class Gateway {
    @SubscribeMessage('run') @Locked('k', { wait: 0 }) async run(): Promise<void> {}
  }

  /** Sends a message whose key is busy. */
  async function refuse(
    providers: Provider[],
    prepare?: (app: INestApplication) => unknown,
    gateway: Type = Gateway,
  ) {
    const { app, url } = await serve(
      { imports: [LockModule.forRoot()], providers: [gateway, ...providers] },
      (app) => {
        prepare?.(app);
        app.useWebSocketAdapter(new WsAdapter(app));
      },
    );
    await app.get(LockService).acquire('k');
    const socket = new WebSocket(url.replace('http', 'ws'));
    closeLater({ close: async () => socket.terminate() });
    const reply = new Promise<unknown>((resolve) => {
      socket.once('message', (data: Buffer) => resolve(JSON.parse(String(data))));
    });
    await once(socket, 'open');
    socket.send('{"event":"run"}');
    return { reply };
  }

  test('gets the response of an APP_FILTER, and the refusal is logged', async () => {
    const warnings = capture('warn');
    expect(await (await refuse([GLOBAL])).reply).toMatchObject({
      event: 'exception',
      data: { statusCode: 409 },
    });
    expect(warnings).toEqual([
      expect.stringContaining('is retried only if its broker or sender delivers it again'),
    ]);
  });

  test("gets the refusalOf of a subclass in useGlobalFilters, but not the subclass's catch", async () => {
    class Teapot extends LockExceptionFilter {
      override catch(): never {
        throw new Error('written for HTTP');
      }

      protected override refusalOf(error: LockError) {
        return { ...super.refusalOf(error), statusCode: 418 };
      }
    }
    const { reply } = await refuse([], (app) => app.useGlobalFilters(new Teapot(app.get(HttpAdapterHost))));
    expect(await reply).toMatchObject({ data: { statusCode: 418 } });
  });

  test('prefers its own filter', async () => {
    @Catch()
    class Own {
      catch(_: unknown, host: ArgumentsHost): void {
        host.switchToWs().getClient<WebSocket>().send('"own"');
      }
    }
    @WebSocketGateway()
    @UseFilters(Own)
    class Filtered extends Gateway {}
    expect(await (await refuse([GLOBAL], undefined, Filtered)).reply).toBe('own');
  });

  test('gets the response without a registered filter', async () => {
    capture('warn');
    expect(await (await refuse([])).reply).toMatchObject({ event: 'exception', data: { statusCode: 409 } });
  });
});
