/** Transport × decorator or interceptor × way to fail. GraphQL and RabbitMQ are in `test/companions`. */
import type { ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { createParamDecorator, Next, Req, Res, StreamableFile } from '@nestjs/common';
import { describeEmptyAnswers, describeFailures, EVERYWHERE, failure, type Way } from './transport-table.js';
import { EVENT, EXPRESS, GATEWAY, HTTP, MESSAGE } from './transports.js';

declare const NEST_MAJOR: number;

interface Reply extends ServerResponse {
  readonly raw?: ServerResponse;
  status(code: number): Reply;
  send(body?: unknown): unknown;
}

const statusOf = (fails: boolean): number => (fails ? 500 : 200);
const later = (callback: () => unknown): void => void setImmediate(callback);
const send = (fails: boolean, reply: Reply): void => void reply.status(statusOf(fails)).send('sent');
const setStatus = (fails: boolean, reply: Reply): void => void reply.status(statusOf(fails));
const CustomReply = createParamDecorator((_, context) => ({
  reply: context.switchToHttp().getResponse<Reply>(),
}));
const own = [Res()];
const passthrough = [Res({ passthrough: true })];

async function* chunks(fails: boolean): AsyncGenerator<string> {
  if (fails) throw failure;
  yield 'done';
}

async function* laterChunks(fails: boolean): AsyncGenerator<string> {
  yield 'begun';
  yield* chunks(fails);
}

const ON_HTTP: readonly Way[] = [
  { name: 'sends a 500', parameters: own, run: send },
  {
    name: 'sends a 400',
    parameters: own,
    run: (fails, reply: Reply) => void reply.status(fails ? 400 : 303).send(),
  },
  {
    name: 'sends a 500 from a callback',
    parameters: own,
    run: (fails, reply: Reply) => later(() => send(fails, reply)),
  },
  {
    name: 'writes a raw 500 from a callback',
    parameters: own,
    run: (fails, reply: Reply) => later(() => (reply.raw ?? reply).writeHead(statusOf(fails)).end()),
  },
  {
    name: 'destroys its response',
    parameters: own,
    run: (fails, reply: Reply) => later(() => (fails ? (reply.raw ?? reply).destroy() : reply.send())),
  },
  { name: 'sets a 500 with passthrough', parameters: passthrough, run: setStatus },
  { name: 'sends a 500 with passthrough', parameters: passthrough, run: send },
  {
    name: 'sets a 500 through a custom parameter',
    parameters: [CustomReply()],
    run: (fails, { reply }: { reply: Reply }) => setStatus(fails, reply),
  },
  {
    name: 'returns a file that cannot be read',
    run: (fails) => new StreamableFile(Readable.from(chunks(fails), { objectMode: false })),
  },
];

const SINCE_NEST_12: readonly Way[] = [
  {
    name: 'returns a web Response with a 500',
    run: (fails) => new Response('sent', { status: statusOf(fails) }),
  },
  { name: 'returns a generator that throws', run: chunks },
  { name: 'returns a generator that throws after a chunk', run: laterChunks },
  {
    name: 'returns a generator whose value cannot be sent',
    async *run(fails) {
      yield { amount: fails ? 1n : 1 };
    },
  },
  {
    name: 'returns an async iterable that throws',
    run: (fails) => ({ [Symbol.asyncIterator]: () => laterChunks(fails) }),
  },
  {
    name: 'returns a web Response whose body fails',
    run: (fails) =>
      new Response(ReadableStream.from(laterChunks(fails)).pipeThrough(new TextEncoderStream())),
  },
];

const ON_EXPRESS: readonly Way[] = [
  {
    name: 'sets a 500 on req.res',
    parameters: [Req()],
    run: (fails, { res }: { res: Reply }) => setStatus(fails, res),
  },
  {
    name: 'sends a 500 through req.res',
    parameters: [Req()],
    run: (fails, { res }: { res: Reply }) => send(fails, res),
  },
  {
    name: 'passes an error to next()',
    parameters: [Req(), Next()],
    run: (fails, { res }: { res: Reply }, next: (error: Error) => void) =>
      later(() => (fails ? next(failure) : res.send())),
  },
];

const ON_FASTIFY: readonly Way[] = [
  {
    name: 'sends an Error',
    parameters: own,
    run: (fails, reply: Reply) => later(() => reply.send(fails ? failure : 'sent')),
  },
];

for (const carrier of HTTP)
  describeFailures(carrier, [
    ...EVERYWHERE,
    ...ON_HTTP,
    ...(NEST_MAJOR >= 12 ? SINCE_NEST_12 : []),
    ...(carrier.name === 'Fastify' ? ON_FASTIFY : ON_EXPRESS),
  ]);
for (const carrier of [MESSAGE, EVENT, GATEWAY]) describeFailures(carrier, EVERYWHERE);

describeEmptyAnswers(EXPRESS, 'if returned');
describeEmptyAnswers(GATEWAY, 'if returned');
describeEmptyAnswers(MESSAGE, 'always');
describeEmptyAnswers(EVENT, 'never');
