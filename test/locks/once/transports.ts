/** Serves one handler on a transport, and calls it as that transport's client does. */
import { once } from 'node:events';
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { Controller, Post, type INestApplication, type ModuleMetadata, type Type } from '@nestjs/common';
// Nest 11 serves no gateway if @nestjs/microservices is the first to load its core.
import '@nestjs/core';
import { ClientProxyFactory, EventPattern, MessagePattern, Transport } from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { Test, type TestingModule } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { lastValueFrom, Observable } from 'rxjs';
import { LockModule, LockService, memory, MemoryServer, type LockModuleOptions } from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { WebSocket } from 'ws';
import { closeLater } from '../../support/apps/http-app.js';
import { adapterOf, PLATFORMS } from '../../support/apps/platforms.js';
import { freePort } from '../../support/network/ports.js';

export interface Client {
  /** Resolves with whether the client saw a success; undefined on a transport that need not reply. */
  send(): Promise<boolean | undefined>;
  /** Resolves when the server has noticed. */
  disconnect?(): Promise<unknown>;
}

export interface Carrier {
  readonly name: string;
  readonly decorator: MethodDecorator;
  declare(host: Type): ModuleMetadata;
  connect(module: TestingModule): Promise<Client>;
}

export interface Handler {
  readonly run: (...args: never[]) => unknown;
  readonly parameters?: readonly ParameterDecorator[] | undefined;
  readonly isObservable?: boolean | undefined;
}

/** @param decorators applied in this order, so interceptors are listed outermost first */
export async function serveHandler(
  carrier: Carrier,
  { run, parameters = [], isObservable }: Handler,
  decorators: readonly MethodDecorator[],
  options: LockModuleOptions = {},
) {
  const calls = { count: 0 };
  class Host {
    run(...args: never[]): unknown {
      calls.count++;
      return run(...args);
    }
  }
  const { prototype } = Host;
  Reflect.defineMetadata('design:type', Function, prototype, 'run');
  Reflect.defineMetadata('design:returntype', isObservable ? Observable : Promise, prototype, 'run');
  parameters.forEach((decorate, index) => decorate(prototype, 'run', index));
  const descriptor = Object.getOwnPropertyDescriptor(prototype, 'run') as PropertyDescriptor;
  for (const decorate of [...decorators, carrier.decorator]) decorate(prototype, 'run', descriptor);
  Object.defineProperty(prototype, 'run', descriptor);
  const clock = new ManualClock();
  const backend = memory({ server: new MemoryServer({ clock }) });
  const { imports = [], ...metadata } = carrier.declare(Host);
  const module = await Test.createTestingModule({
    ...metadata,
    imports: [LockModule.forRoot({ backend, clock, ...options }), ...imports],
  }).compile();
  return {
    calls,
    clock,
    host: module.get(Host),
    locks: module.get(LockService),
    client: await carrier.connect(module),
  };
}

const OPTIONS = { logger: false, forceCloseConnections: true } as const;

function controller(host: Type): ModuleMetadata {
  Controller()(host);
  return { controllers: [host] };
}

/** `closed` resolves when the server has seen its latest connection close. */
async function listen(app: INestApplication) {
  await closeLater(app).listen(0, '127.0.0.1');
  const server = { url: await app.getUrl(), closed: Promise.resolve() };
  (app.getHttpServer() as NodeJS.EventEmitter).on('connection', (socket: NodeJS.EventEmitter) => {
    server.closed = new Promise((resolve) => {
      socket.once('close', () => setImmediate(resolve));
    });
  });
  return server;
}

export async function httpClient(app: INestApplication, method = 'POST', readsBody = true): Promise<Client> {
  const server = await listen(app);
  let latest: ReturnType<typeof request>;
  return {
    send: () =>
      new Promise((resolve) => {
        const fail = (): void => resolve(false);
        latest = request(server.url, { method, agent: false }, (response) => {
          if (!readsBody) resolve(true);
          else text(response).then(() => resolve(Number(response.statusCode) < 400), fail);
        });
        latest.on('error', fail).end();
      }),
    disconnect: () => (latest.destroy(), server.closed),
  };
}

async function rpcClient(module: TestingModule) {
  const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  await closeLater(module.createNestMicroservice({ ...tcp, logger: false })).listen();
  const client = ClientProxyFactory.create(tcp);
  closeLater({ close: async () => void (await client.close()) });
  return client;
}

export const EXPRESS: Carrier = {
  name: 'Express',
  decorator: Post(),
  declare: controller,
  connect: (module) => httpClient(module.createNestApplication(OPTIONS)),
};

export const HTTP = PLATFORMS.map((name): Carrier => ({
  ...EXPRESS,
  name,
  connect: async (module) => httpClient(module.createNestApplication(await adapterOf(name), OPTIONS)),
}));

export const MESSAGE: Carrier = {
  name: '@MessagePattern',
  decorator: MessagePattern('run'),
  declare: controller,
  async connect(module) {
    const client = await rpcClient(module);
    return {
      send: () =>
        lastValueFrom(client.send<unknown>('run', {})).then(
          () => true,
          () => false,
        ),
    };
  },
};

export const EVENT: Carrier = {
  name: '@EventPattern',
  decorator: EventPattern('run'),
  declare: controller,
  async connect(module) {
    const client = await rpcClient(module);
    return { send: async () => void (await lastValueFrom(client.emit<unknown>('run', {}))) };
  },
};

export const GATEWAY: Carrier = {
  name: 'a gateway',
  decorator: SubscribeMessage('run'),
  declare: (host) => (WebSocketGateway()(host), { providers: [host] }),
  async connect(module) {
    const app = module.createNestApplication(OPTIONS);
    const server = await listen(app.useWebSocketAdapter(new WsAdapter(app)));
    let latest: WebSocket;
    return {
      async send() {
        const socket = (latest = new WebSocket(server.url.replace('http', 'ws')));
        closeLater({ close: async () => socket.terminate() });
        await once(socket, 'open');
        socket.send('{"event":"run"}');
        return undefined;
      },
      disconnect: () => (latest.terminate(), server.closed),
    };
  },
};
