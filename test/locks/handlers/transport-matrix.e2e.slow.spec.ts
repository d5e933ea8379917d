/** Every way to lock a handler, on every transport but GraphQL, which `test/companions` has. */
import { once } from 'node:events';
import { describe, expect, test } from '@jest/globals';
import { Controller, Get, Scope, type INestApplication, type Type } from '@nestjs/common';
// Nest 11 serves no gateway if @nestjs/microservices is the first to load its core.
import '@nestjs/core';
import { ClientProxyFactory, EventPattern, MessagePattern, Transport } from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { Test, type TestingModule } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { lastValueFrom } from 'rxjs';
import { LockModule, LockService } from 'nestjs-interlock';
import { WebSocket } from 'ws';
import { closeLater } from '../../support/apps/http-app.js';
import { adapterOf, PLATFORMS, type Platform } from '../../support/apps/platforms.js';
import { expectedOf, hostOf, Rival, SHAPES } from '../../support/apps/lock-shapes.js';
import { freePort } from '../../support/network/ports.js';
import { variants } from '../../support/variants.js';

declare const NEST_MAJOR: number;

interface Carrier {
  readonly decorator: MethodDecorator;
  readonly isGateway?: true;
  /** Starts the application and sends one request. */
  send(module: TestingModule): Promise<unknown>;
}

const OPTIONS = { logger: false, forceCloseConnections: true } as const;

async function urlOf(app: INestApplication): Promise<string> {
  await closeLater(app).listen(0, '127.0.0.1');
  return app.getUrl();
}

async function get(app: INestApplication): Promise<void> {
  expect(await (await fetch(await urlOf(app))).text()).toMatch(/^(done|timeout)$/);
}

async function rpcClient(module: TestingModule) {
  const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  await closeLater(module.createNestMicroservice({ ...tcp, logger: false })).listen();
  const client = ClientProxyFactory.create(tcp);
  closeLater({ close: async () => void (await client.close()) });
  return client;
}

const httpCarrier = (platform: Platform): Carrier => ({
  decorator: Get(),
  send: async (module) => get(module.createNestApplication(await adapterOf(platform), OPTIONS)),
});

const CARRIERS: Record<string, Carrier> = {
  ...Object.fromEntries(PLATFORMS.map((platform) => [platform, httpCarrier(platform)])),
  '@MessagePattern': {
    decorator: MessagePattern('run'),
    send: async (module) => lastValueFrom((await rpcClient(module)).send<unknown>('run', {})),
  },
  '@EventPattern': {
    decorator: EventPattern('run'),
    send: async (module) => lastValueFrom((await rpcClient(module)).emit<unknown>('run', {})),
  },
  WebSocket: {
    decorator: SubscribeMessage('run'),
    isGateway: true,
    async send(module) {
      const app = module.createNestApplication(OPTIONS);
      const url = await urlOf(app.useWebSocketAdapter(new WsAdapter(app)));
      const socket = new WebSocket(url.replace('http', 'ws'));
      closeLater({ close: async () => socket.terminate() });
      await once(socket, 'open');
      socket.send('{"event":"run"}');
    },
  },
};

const MODES = [
  { mode: 'with requestScope', options: { requestScope: true }, scope: Scope.DEFAULT },
  { mode: 'by default', options: {}, scope: Scope.DEFAULT },
  { mode: 'request-scoped', options: {}, scope: Scope.REQUEST },
];

describe.each(Object.entries(CARRIERS).map(([name, carrier], index) => ({ name, carrier, index })))(
  '$name',
  ({ carrier, index }) => {
    // Gateways can be request-scoped only from Nest 12 on.
    const modes = MODES.filter(
      ({ scope }) => scope === Scope.DEFAULT || !carrier.isGateway || NEST_MAJOR >= 12,
    );

    describe.each(variants(modes, index % modes.length))('$mode', ({ options, scope }) => {
      test.each(SHAPES)('$name excludes a rival', async (shape) => {
        const rival = new Rival();
        const host: Type = hostOf(shape, rival, scope, [carrier.decorator]);
        (carrier.isGateway ? WebSocketGateway() : Controller({ scope }))(host);
        const module = await Test.createTestingModule({
          imports: [LockModule.forRoot(options)],
          [carrier.isGateway ? 'providers' : 'controllers']: [host],
        }).compile();
        rival.locks = module.get(LockService);
        await carrier.send(module);
        expect(await rival.outcome(shape)).toEqual(expectedOf(shape));
      });
    });
  },
);
