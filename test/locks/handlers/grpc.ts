/** The four kinds of gRPC call, and the raw form of a request stream, on a real server. */
import {
  credentials,
  loadPackageDefinition,
  type ClientDuplexStream,
  type ServiceClientConstructor,
  type StatusObject,
} from '@grpc/grpc-js';
import { fromJSON } from '@grpc/proto-loader';
import {
  GrpcMethod,
  GrpcStreamCall,
  GrpcStreamMethod,
  Transport as Kind,
  type MicroserviceOptions,
} from '@nestjs/microservices';
import { Gate } from '../../support/gate.js';
import { freePort } from '../../support/network/ports.js';
import { INPUT, type Call, type Feature, type Transport } from './transport.js';
import { controller } from './transports.js';

interface Streams {
  readonly requestStream: boolean;
  readonly responseStream: boolean;
}

type Method = (...args: unknown[]) => ClientDuplexStream<unknown, unknown>;

function definitionOf(routes: readonly string[], streams: Streams) {
  const method = { requestType: 'Text', responseType: 'Text', comment: '', ...streams };
  const Handlers = { methods: Object.fromEntries(routes.map((route) => [route, method])) };
  const Text = { fields: { text: { type: 'string', id: 1 } } };
  return fromJSON({ nested: { shop: { nested: { Text, Handlers } } } });
}

function grpcCall(method: Method, { requestStream, responseStream }: Streams): Call {
  const received: unknown[] = [];
  const [begun, status, replied] = [new Gate(), new Gate<StatusObject>(), new Gate()];
  const onReply = (_error: unknown, value: unknown): void => (received.push(value), replied.open());
  const call = method(...(requestStream ? [] : [INPUT]), ...(responseStream ? [] : [onReply]));
  call.on('status', status.open).on('error', () => replied.open());
  if (responseStream)
    call.on('data', (value) => (received.push(value), begun.open())).on('end', replied.open);
  if (requestStream) {
    // They are equal, because plain Nest may reorder them for an async handler.
    for (let sent = 0; sent < 3; sent++) call.write(INPUT);
    call.end();
  }
  return {
    outcome: Promise.all([status.opened, replied.opened]).then(([{ code, details }]) =>
      JSON.stringify({ code, details, received }),
    ),
    begun: begun.opened,
    leave: () => call.cancel(),
  };
}

function grpc(name: string, streams: Streams, features: readonly Feature[]): Transport {
  const stream = features.includes('raw call') ? GrpcStreamCall : GrpcStreamMethod;
  return {
    name: `${name} gRPC`,
    features,
    isStreaming: streams.responseStream,
    route: (route) => (streams.requestStream ? stream : GrpcMethod)('Handlers', route),
    declare: controller,
    async start(module, routes) {
      const packageDefinition = definitionOf(routes, streams);
      const url = `127.0.0.1:${await freePort()}`;
      const options = { url, package: 'shop', packageDefinition };
      const app = module.createNestMicroservice<MicroserviceOptions>({
        transport: Kind.GRPC,
        options,
        logger: false,
      });
      await app.listen();
      const { Handlers } = loadPackageDefinition(packageDefinition)['shop'] as {
        Handlers: ServiceClientConstructor;
      };
      const client = new Handlers(url, credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 });
      return {
        call: (route) => grpcCall((client[route] as Method).bind(client), streams),
        close: () => (client.close(), app.close()),
      };
    },
    hasLeft: (args: { cancelled?: boolean }[]) => (args[2] ?? args[0])?.cancelled === true,
  };
}

export const GRPC: readonly Transport[] = [
  grpc('unary', { requestStream: false, responseStream: false }, ['results']),
  grpc('server-streaming', { requestStream: false, responseStream: true }, ['results', 'values']),
  grpc('client-streaming', { requestStream: true, responseStream: false }, ['results', 'request stream']),
  grpc('bidirectional', { requestStream: true, responseStream: true }, [
    'results',
    'values',
    'request stream',
  ]),
  grpc('raw bidirectional', { requestStream: true, responseStream: true }, ['raw call']),
];
