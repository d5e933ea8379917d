/** An application with one route, and results for it whose work runs while Nest streams them. */
import { once } from 'node:events';
import { get, type IncomingMessage, type ServerResponse } from 'node:http';
import type { Readable } from 'node:stream';
import {
  Controller,
  Get,
  UseInterceptors,
  type ExecutionContext,
  type NestInterceptor,
  type Provider,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  currentLease,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  memory,
  MemoryServer,
  OncePerKeyInterceptor,
  type LockedOptions,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { map } from 'rxjs';
import { closeLater } from '../../support/apps/http-app.js';
import { adapterOf, requestOnHttp2, type Platform } from '../../support/apps/platforms.js';
import { Gate } from '../../support/gate.js';

export const TTL_MS = 10_000;
export const ONCE = { within: '1h', onDuplicate: () => 'duplicate' } as const;

/** Produces two chunks; the second follows when the gate opens. */
export class Work {
  readonly gate = new Gate();
  /** The key of the current lease at each step. */
  readonly keys: unknown[] = [];
  isClosed = false;

  /** @param isEndless whether large chunks follow for as long as they are read */
  constructor(private readonly isEndless = false) {}

  async *chunks(): AsyncGenerator<Buffer> {
    try {
      this.keys.push(currentLease()?.key);
      yield Buffer.from('one, ');
      if (this.isEndless) for (;;) yield Buffer.alloc(1 << 20);
      await this.gate.opened;
      this.keys.push(currentLease()?.key);
      yield Buffer.from('two');
    } finally {
      this.isClosed = true;
    }
  }
}

/** Has private state, and a `next` that is not that of an iterator, like a cursor of MongoDB. */
export class Cursor {
  readonly #chunks: AsyncGenerator<Buffer>;

  constructor(work: Work) {
    this.#chunks = work.chunks();
  }

  async next(): Promise<{ done: true; content: Buffer | undefined }> {
    return { done: true, content: (await this.#chunks.next()).value as Buffer | undefined };
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Buffer> {
    try {
      for (let row = await this.next(); row.content; row = await this.next()) yield row.content;
    } finally {
      await this.#chunks.return(undefined);
    }
  }
}

export function responseOf(work: Work): Response {
  const chunks = work.chunks();
  const body = new ReadableStream(
    {
      async pull(stream) {
        const step = await chunks.next();
        if (step.done) stream.close();
        else stream.enqueue(step.value);
      },
      cancel: async () => void (await chunks.return(undefined)),
    },
    { highWaterMark: 0 },
  );
  return new Response(body);
}

export const RESULTS = [
  { result: 'a Response', create: responseOf },
  { result: 'a generator', create: (work: Work) => work.chunks() },
  { result: 'a cursor', create: (work: Work) => new Cursor(work) },
];

export const intercepted = (interceptor: NestInterceptor['intercept']) =>
  UseInterceptors({ intercept: interceptor });
export const envelope = intercepted((_, next) => next.handle().pipe(map((data: unknown) => ({ data }))));
export function rawOf(context: ExecutionContext): ServerResponse {
  const reply = context.switchToHttp().getResponse<ServerResponse & { raw?: ServerResponse }>();
  return reply.raw ?? reply;
}
/** Opens the gate when the response closes. */
export const onClose = (closed: Gate) =>
  intercepted((context, next) => {
    rawOf(context).on('close', () => closed.open());
    return next.handle();
  });
export const locked = (options?: LockedOptions) => Locked('k', options);
export const lockInterceptor = (options?: LockedOptions) => UseInterceptors(LockInterceptor.on('k', options));
export const onceInterceptor = () => UseInterceptors(OncePerKeyInterceptor.on('k', ONCE));

export async function start(
  run: () => unknown,
  decorators: readonly MethodDecorator[],
  options: LockModuleOptions = {},
  platform: Platform | 'HTTP/2' = 'Express',
  providers: Provider[] = [],
) {
  @Controller()
  class Chat {
    declare answer: () => unknown;
  }
  const descriptor = { value: run, writable: true, configurable: true };
  Object.defineProperty(Chat.prototype, 'answer', descriptor);
  for (const decorate of [...decorators, Get()]) decorate(Chat.prototype, 'answer', descriptor);
  Object.defineProperty(Chat.prototype, 'answer', descriptor);
  const clock = new ManualClock();
  const backend = memory({ server: new MemoryServer({ clock }) });
  const imports = [LockModule.forRoot({ backend, clock, ttl: TTL_MS, ...options })];
  const module = await Test.createTestingModule({ imports, providers, controllers: [Chat] }).compile();
  const settings = { logger: false, forceCloseConnections: true } as const;
  const app = closeLater(module.createNestApplication(await adapterOf(platform), settings));
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();
  const locks = app.get(LockService);
  return {
    app,
    clock,
    locks,
    url,
    chat: app.get(Chat),
    isFree: () => locks.gauges.held === 0,
    onceState: async () => (await locks.inspectOnce('k'))?.state ?? 'free',
    /** The response is paused until the test reads it. */
    request: async () => ((await once(get(url, { agent: false }), 'response')) as [IncomingMessage])[0],
    /** Like `request`, on any protocol. */
    download: async (): Promise<Readable> => {
      const sent = platform === 'HTTP/2' ? requestOnHttp2(url) : get(url, { agent: false });
      const [response] = (await once(sent, 'response')) as [IncomingMessage];
      return (platform === 'HTTP/2' ? (sent as Readable) : response).on('error', () => undefined);
    },
  };
}

export function finishedWork(): Work {
  const work = new Work();
  work.gate.open();
  return work;
}
