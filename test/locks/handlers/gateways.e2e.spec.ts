/** From `@nestjs/websockets` 12.7 on, Nest calls a gateway handler that has no interceptor past the request hook. */
// Under Jest, Nest 11.2.16 serves no gateway if another of its packages is the first to load the core.
import { NestApplication, NestApplicationContext, NestFactory } from '@nestjs/core';
import { once } from 'node:events';
import { describe, expect, test } from '@jest/globals';
import { UseInterceptors, type INestApplication } from '@nestjs/common';
import { WsAdapter } from '@nestjs/platform-ws';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { Locked, LockModule, LockService } from 'nestjs-interlock';
import { WebSocket } from 'ws';
import { enclosingRequestScopes } from '../../../lib/core/boundaries/request-scope.js';
import { PATCHES } from '../../../lib/nest/patching/patches.js';
import { closeLater, serve } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';

declare const NEST_MAJOR: number;

const log = recordLog();
const imports = [LockModule.forRoot()];
const useWs = (app: INestApplication) => app.useWebSocketAdapter(new WsAdapter(app));

@WebSocketGateway()
class SeatGateway {
  constructor(private readonly locks: LockService) {}

  @SubscribeMessage('buy') async buy(): Promise<object> {
    await this.reserve();
    return { isHeld: (await this.locks.inspect('seat')) !== null, scopes: enclosingRequestScopes().length };
  }

  @Locked('seat', { holdUntil: 'request' }) async reserve(): Promise<void> {}
}

@UseInterceptors({ intercept: (_, next) => next.handle() })
@WebSocketGateway()
class InterceptedGateway extends SeatGateway {}

// This test comes first, because the patch lasts for the process.
test('an application without a gateway is not patched', async () => {
  const member = (): unknown => Reflect.get(NestApplicationContext.prototype, 'selectContextModule');
  const original = member();
  await serve({ imports });
  expect(member()).toBe(original);
  await serve({ imports, providers: [SeatGateway] }, useWs);
  expect(member()).not.toBe(original);
});

test.each([SeatGateway, InterceptedGateway])(
  "a handler of %p has one scope, which keeps a lock with holdUntil: 'request' until it ends",
  async (gateway) => {
    const { app, url } = await serve({ imports, providers: [gateway] }, useWs);
    const socket = new WebSocket(url.replace('http', 'ws'));
    closeLater({ close: async () => socket.terminate() });
    await once(socket, 'open');
    socket.send('{"event":"buy"}');
    const reply: unknown = JSON.parse(String((await once(socket, 'message'))[0]));
    expect(reply).toEqual({ isHeld: true, scopes: 1 });
    expect([await app.get(LockService).inspect('seat'), log.warn]).toEqual([null, []]);
  },
);

test('a standalone context with a gateway starts without a warning', async () => {
  const providers = [SeatGateway];
  closeLater(await NestFactory.createApplicationContext({ module: class App {}, imports, providers }));
  expect(log.warn).toEqual([]);
});

// Older versions call every handler through the request hook.
if (NEST_MAJOR >= 12)
  describe('startup warns', () => {
    /** Runs `start` while a prototype chain lacks a method. */
    async function without(host: object, member: string, start: () => unknown): Promise<void> {
      let owner = host;
      while (!Object.hasOwn(owner, member)) owner = Object.getPrototypeOf(owner) as object;
      const descriptor = Object.getOwnPropertyDescriptor(owner, member)!;
      Reflect.set(PATCHES.gateways, 'hasWarned', false);
      Reflect.deleteProperty(owner, member);
      try {
        await start();
      } finally {
        Object.defineProperty(owner, member, descriptor);
      }
    }
    const compile = () => Test.createTestingModule({ imports, providers: [SeatGateway] }).compile();
    const warningOf = (member: string): unknown[] => [
      expect.stringMatching(`^LockModule cannot wrap ${member} of Nest, .* so a gateway handler without`),
    ];

    test('if Nest lacks selectContextModule', async () => {
      await without(NestApplicationContext.prototype, 'selectContextModule', compile);
      expect(log.warn).toEqual(warningOf('selectContextModule'));
    });

    test('if Nest lacks loadSocketModule', async () => {
      const module = await compile();
      await without(NestApplication.prototype, 'loadSocketModule', () => module.createNestApplication());
      expect(log.warn).toEqual(warningOf('loadSocketModule'));
    });

    test('if Nest lacks getContextCreator', async () => {
      const app = (await compile()).createNestApplication();
      const { SocketModule } = await import('@nestjs/websockets/socket-module.js');
      await without(SocketModule.prototype, 'getContextCreator', () => app.init().catch(() => undefined));
      expect(log.warn).toEqual(warningOf('getContextCreator'));
    });

    test.each([
      ['@nestjs/websockets/context/ws-context-creator.js', 'WsContextCreator'],
      ['@nestjs/websockets/context/ws-proxy.js', 'WsProxy'],
    ])('if %s lacks create', async (path, name) => {
      const app = useWs((await compile()).createNestApplication());
      const { prototype } = Reflect.get((await import(path)) as object, name) as { prototype: object };
      await without(prototype, 'create', () => app.init().catch(() => undefined));
      expect(log.warn).toEqual(warningOf('create'));
    });
  });
