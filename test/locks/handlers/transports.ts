/** HTTP, gateways and microservices. Each client is the one that users of the transport have. */
import { once } from 'node:events';
import { request, type ServerResponse } from 'node:http';
import { constants, type Http2ServerResponse } from 'node:http2';
import {
  Body,
  Controller,
  Post,
  Sse,
  type INestApplication,
  type ModuleMetadata,
  type Type,
} from '@nestjs/common';
import {
  ClientProxyFactory,
  EventPattern,
  MessagePattern,
  Payload,
  Transport as Kind,
  type ClientOptions,
  type MicroserviceOptions,
} from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { MessageBody, SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { endWith, lastValueFrom, materialize, toArray } from 'rxjs';
import { WebSocket } from 'ws';
import { Gate } from '../../support/gate.js';
import { adapterOf, IS_NEWEST_NEST, requestOnHttp2, type Platform } from '../../support/apps/platforms.js';
import { freePort } from '../../support/network/ports.js';
import { INPUT, type Call, type Feature, type Server, type Transport } from './transport.js';

const OPTIONS = { logger: false, forceCloseConnections: true } as const;

const HTTP: readonly Feature[] = [
  'results',
  'empty',
  'http',
  ...(IS_NEWEST_NEST ? (['streamed results'] as const) : []),
];

export function controller(host: Type): ModuleMetadata {
  Controller()(host);
  return { controllers: [host] };
}

function httpCall(url: string, method: string): Call {
  const [begun, outcome] = [new Gate(), new Gate<unknown>()];
  const headers = { 'content-type': 'application/json' };
  const sent = request(url, { method, headers, agent: false }, (response) => {
    const { date: _date, ...stable } = response.headers;
    let body = '';
    response.on('error', () => undefined);
    response.on('data', (chunk) => {
      body += String(chunk);
      // Server-sent events start with an empty line.
      if (body.trim()) begun.open();
    });
    response.on('close', () =>
      outcome.open({ status: response.statusCode, body, isComplete: response.complete, headers: stable }),
    );
  });
  sent
    .on('error', () => outcome.open('no response'))
    .end(method === 'POST' ? JSON.stringify(INPUT) : undefined);
  return { outcome: outcome.opened, begun: begun.opened, leave: () => sent.destroy() };
}

function http2Call(url: string, method: string): Call {
  const sent = requestOnHttp2(url, { ':method': method, 'content-type': 'application/json' });
  const [begun, outcome] = [new Gate(), new Gate<unknown>()];
  let headers: object | undefined;
  let body = '';
  sent.on('response', ({ date: _date, ...stable }) => (headers = stable));
  sent.on('data', (chunk) => {
    body += String(chunk);
    begun.open();
  });
  sent.on('close', () => outcome.open(headers ? { headers, body, code: sent.rstCode } : 'no response'));
  sent.on('error', () => undefined).end(JSON.stringify(INPUT));
  return { outcome: outcome.opened, begun: begun.opened, leave: () => sent.close(constants.NGHTTP2_CANCEL) };
}

async function serveHttp(app: INestApplication, method = 'POST', call = httpCall): Promise<Server> {
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();
  return { call: (route) => call(`${url}/${route}`, method), close: () => app.close() };
}

export const EXPRESS: Transport = {
  name: 'Express',
  features: [...HTTP, 'express'],
  input: Body(),
  route: Post,
  declare: controller,
  start: (module) => serveHttp(module.createNestApplication(OPTIONS)),
  hasLeft: ([, response]: [unknown, ServerResponse & { raw?: ServerResponse }]) =>
    (response.raw ?? response).destroyed,
};

const httpOn = (name: Platform): Transport => ({
  ...EXPRESS,
  name,
  features: HTTP,
  start: async (module) => serveHttp(module.createNestApplication(await adapterOf(name), OPTIONS)),
});

export const FASTIFY = httpOn('Fastify');
export const NODE = httpOn('Node');

export const HTTP_2: Transport = {
  ...FASTIFY,
  name: 'HTTP/2',
  start: async (module) =>
    serveHttp(module.createNestApplication(await adapterOf('HTTP/2'), OPTIONS), 'POST', http2Call),
  hasLeft: ([, reply]: [unknown, { raw: Http2ServerResponse }]) => reply.raw.stream.destroyed,
};

export const SSE: Transport = {
  ...EXPRESS,
  name: 'server-sent events',
  // Nest sends the headers without waiting for a lock, so a reply that ends at once has other headers.
  features: ['values'],
  isStreaming: true,
  route: (name) => Sse(name),
  start: (module) => serveHttp(module.createNestApplication(OPTIONS), 'GET'),
};

/** Also sends exceptions and the end of each reply, which a client of `ws` cannot see otherwise. */
class ReportingAdapter extends WsAdapter {
  override bindMessageHandlers(
    ...[client, handlers, transform]: Parameters<WsAdapter['bindMessageHandlers']>
  ) {
    const socket = client as WebSocket;
    socket.on('exception', ({ message }: Error) => socket.send(JSON.stringify({ exception: message })));
    super.bindMessageHandlers(client, handlers, (result) => transform(result).pipe(endWith('end')));
  }
}

function gatewayCall(url: string, event: string): Call {
  const socket = new WebSocket(url);
  const messages: string[] = [];
  socket.on('open', () => socket.send(JSON.stringify({ event, data: INPUT })));
  socket.on('message', (data: Buffer) =>
    String(data) === '"end"' ? socket.close() : messages.push(String(data)),
  );
  return {
    outcome: once(socket, 'close').then(() => messages, String),
    begun: once(socket, 'message').catch(String),
    leave: () => socket.terminate(),
  };
}

export const GATEWAY: Transport = {
  name: 'a gateway',
  features: ['results', 'empty', 'values'],
  input: MessageBody(),
  route: SubscribeMessage,
  declare: (host) => (WebSocketGateway()(host), { providers: [host] }),
  async start(module) {
    const app = module.createNestApplication(OPTIONS);
    await app.useWebSocketAdapter(new ReportingAdapter(app)).listen(0, '127.0.0.1');
    const url = (await app.getUrl()).replace('http', 'ws');
    return { call: (route) => gatewayCall(url, route), close: () => app.close() };
  },
  hasLeft: ([socket]: [WebSocket]) => socket.readyState === WebSocket.CLOSED,
};

/** The transports of messages and of events. `settings` returns the options that server and client share. */
export function microservice(name: string, settings: () => object | Promise<object>): Transport[] {
  return [false, true].map((isEvent) => ({
    name: `${name} ${isEvent ? 'events' : 'messages'}`,
    features: ['results', 'empty'],
    input: Payload(),
    route: (route) => (isEvent ? EventPattern(route) : MessagePattern(route)),
    declare: controller,
    async start(module) {
      const options = await settings();
      const app = module.createNestMicroservice({ ...(options as MicroserviceOptions), logger: false });
      await app.listen();
      const client = ClientProxyFactory.create(options as ClientOptions);
      await client.connect();
      const send = (route: string) => (isEvent ? client.emit(route, INPUT) : client.send(route, INPUT));
      return {
        call: (route) => ({
          outcome: lastValueFrom(send(route).pipe(materialize(), toArray())).then((all) =>
            isEvent ? 'sent' : JSON.stringify(all),
          ),
        }),
        close: async () => (await client.close(), app.close()),
      };
    },
  }));
}

export const tcpOptions = async () =>
  ({ transport: Kind.TCP, options: { host: '127.0.0.1', port: await freePort() } }) as const;

export const TCP = microservice('TCP', tcpOptions);
