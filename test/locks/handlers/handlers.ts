/** The kinds of handler that are compared. Each says nothing about its outcome, which plain Nest decides. */
import { EventEmitter, on } from 'node:events';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { pipeline, Readable, type Duplex } from 'node:stream';
import { ConflictException, Header, HttpCode, Next, Redirect, Res, StreamableFile } from '@nestjs/common';
import {
  concat,
  connectable,
  defer,
  EMPTY,
  finalize,
  firstValueFrom,
  map,
  NEVER,
  Observable,
  of,
  ReplaySubject,
  Subject,
  tap,
  throwError,
  toArray,
} from 'rxjs';
import { root } from '../../../scripts/run.mjs';
import { tenants, type Probe } from './probe.js';
import type { Feature } from './transport.js';

export interface Handler {
  readonly name: string;
  readonly needs?: readonly Feature[];
  readonly run: (probe: Probe, input: never, ...parameters: never[]) => unknown;
  readonly isObservable?: true;
  /** Those after the input. */
  readonly parameters?: readonly ParameterDecorator[];
  readonly decorators?: readonly MethodDecorator[];
  /** Whether a part of its work passes the point `work` after the method has returned. */
  readonly continues?: true;
  /** Whether its reply ends only with its client. */
  readonly isEndless?: true;
  /** If plain Nest may subscribe too late for its value: the handler that has the same value without that race. */
  readonly coldTwin?: Handler;
  /** Whether it measures the time until its subscription, which only a lock may change. */
  readonly isTimed?: true;
  /** Whether Nest gives it no input once the handler has awaited anything. */
  readonly isImmediate?: true;
}

interface Reply extends ServerResponse {
  readonly raw?: ServerResponse;
  status(code: number): Reply;
  send(body?: unknown): unknown;
  redirect(url: string): unknown;
  download(path: string, name: string, options: object, done?: (error?: Error) => void): void;
}

interface Text {
  readonly text: string;
}

const DONE = { text: 'done' };
const FILE = [join(root, 'package.json'), 'ticket.json', { dotfiles: 'allow' }] as const;

const all = (common: Partial<Handler>, handlers: readonly Handler[]): Handler[] =>
  handlers.map((handler) => ({ ...common, ...handler }));

const cold = (probe: Probe, source: Observable<unknown>) => defer(() => (probe.note('subscribed'), source));

/** Sends its first chunk, and then waits for ever. */
function endlessFile(): Readable {
  const file = new Readable({ read: () => undefined });
  file.push('first');
  return file;
}

async function* rows(probe: Probe): AsyncGenerator<object> {
  for (const text of ['first', 'second']) {
    await probe.pass('row');
    probe.note(`${text} row for ${tenants.getStore()}`);
    yield { text };
  }
}

async function* failingRows(probe: Probe): AsyncGenerator<object> {
  yield await Promise.reject(probe.failure(new ConflictException()));
}

/** Has one event, and then waits for ever. */
function endlessEvents(): AsyncIterable<unknown> {
  const emitter = new EventEmitter();
  const events = on(emitter, 'event');
  emitter.emit('event', 'first');
  return events;
}

function countTicks(probe: Probe): Observable<unknown> {
  let ticks = 0;
  const count = (): void => void (++ticks < 100 && Promise.resolve().then(count));
  count();
  return defer(() => (probe.note(`subscribed after ${ticks} microtasks`), of(DONE)));
}

const RESULTS = all({ needs: ['results'] }, [
  { name: 'returns a value', run: () => DONE },
  { name: 'returns nothing', needs: ['results', 'empty'], run: () => undefined },
  { name: 'returns a Promise', continues: true, run: (probe) => probe.pass('work').then(() => DONE) },
  {
    name: 'returns a thenable',
    run: (probe) => ({ then: (resolve: (value: unknown) => void) => (probe.note('awaited'), resolve(DONE)) }),
  },
  {
    name: 'throws',
    run: (probe) => {
      throw probe.failure();
    },
  },
  {
    name: 'rejects with an HTTP error',
    run: (probe) => Promise.reject(probe.failure(new ConflictException())),
  },
]);

const COLD: Handler = { name: 'returns a cold Observable', run: (probe) => cold(probe, of(DONE)) };
const COLD_UNDEFINED: Handler = { name: 'emits undefined', needs: ['empty'], run: () => of(undefined) };

const OBSERVABLES = all({ isObservable: true }, [
  COLD,
  COLD_UNDEFINED,
  { name: 'returns an empty Observable', needs: ['empty'], run: (probe) => cold(probe, EMPTY) },
  {
    name: 'returns an Observable that fails',
    needs: ['results'],
    run: (probe) => throwError(() => probe.failure()),
  },
  {
    name: 'emits several values',
    needs: ['empty'],
    run: (probe) => cold(probe, of({ text: 'first' }, DONE)),
  },
  {
    name: 'streams several values',
    needs: ['values'],
    run: (probe) => cold(probe, of({ text: 'first' }, DONE)),
  },
  {
    name: 'fails after a value',
    run: (probe) =>
      concat(
        of(DONE),
        defer(() => probe.pass('failure').then(() => Promise.reject(probe.failure()))),
      ),
    needs: ['values'],
  },
  { name: 'counts the microtasks until its subscription', isTimed: true, run: countTicks },
  { name: 'returns send()', continues: true, run: ({ remote, route }) => remote.send('message', route) },
  {
    name: 'returns emit()',
    needs: ['empty'],
    coldTwin: COLD_UNDEFINED,
    run: ({ remote, route }) => remote.emit('event', route),
  },
  {
    name: 'maps emit()',
    needs: ['empty'],
    coldTwin: COLD,
    run: ({ remote, route }) => remote.emit('event', route).pipe(map(() => DONE)),
  },
  {
    // How soon `emit()` ends depends on the release of Nest. This one ends just after plain Nest has subscribed.
    name: 'returns a connected Observable',
    needs: ['empty'],
    coldTwin: COLD,
    run() {
      const source = defer(async () => {
        for (let microtasks = 0; microtasks < 3; microtasks++) await Promise.resolve();
        return DONE;
      });
      const result = connectable(source, { connector: () => new Subject(), resetOnDisconnect: false });
      result.connect();
      return result;
    },
  },
  {
    name: 'returns a Subject',
    continues: true,
    run(probe) {
      const subject = new Subject();
      probe.later(() => (subject.next(DONE), subject.complete()));
      return subject;
    },
  },
  {
    name: 'returns an endless Observable',
    needs: ['values'],
    isEndless: true,
    run: (probe) => concat(of(DONE), NEVER).pipe(finalize(() => probe.note('unsubscribed'))),
  },
]);

const REQUEST_STREAMS = all({ needs: ['request stream'] }, [
  {
    name: 'collects its request stream',
    isObservable: true,
    run: (probe, messages: Observable<Text>) =>
      messages.pipe(
        tap((message) => probe.note(message.text)),
        toArray(),
        map(({ length }) => ({ text: `${length} messages` })),
      ),
  },
  {
    name: 'subscribes to its request stream',
    isObservable: true,
    run(_probe, messages: Observable<Text>) {
      const replies = new ReplaySubject<Text>();
      messages.subscribe(replies);
      return replies.asObservable();
    },
  },
  {
    name: 'awaits the first message',
    isImmediate: true,
    run: (_probe, messages: Observable<Text>) => firstValueFrom(messages),
  },
  {
    name: 'echoes its call',
    needs: ['raw call'],
    run: (_probe, call: Duplex) =>
      void call.on('data', (message) => call.write(message)).on('end', () => call.end()),
  },
]);

const HTTP_RESULTS = all({ needs: ['http'] }, [
  {
    name: 'sets a status and a header',
    decorators: [HttpCode(202), Header('x-shop', 'open')],
    run: () => DONE,
  },
  { name: 'redirects', decorators: [Redirect('/default')], run: () => ({ url: '/chosen' }) },
  { name: 'returns a buffer as a file', run: () => new StreamableFile(Buffer.from('ticket')) },
  { name: 'returns a stream as a file', run: () => new StreamableFile(Readable.from(['a ', 'ticket'])) },
  {
    name: 'emits a file',
    isObservable: true,
    run: () => of(new StreamableFile(Readable.from(['a ', 'ticket']))),
  },
  { name: 'returns a web Response', run: () => new Response('ticket', { status: 202 }) },
  {
    name: 'returns an endless web stream',
    isEndless: true,
    run: () => new ReadableStream({ start: (source) => source.enqueue('first') }),
  },
  {
    name: 'returns an endless web Response',
    needs: ['streamed results'],
    isEndless: true,
    run: () => new Response(new ReadableStream({ start: (source) => source.enqueue(Buffer.from('first')) })),
  },
  { name: 'returns a generator', needs: ['streamed results'], run: (probe) => rows(probe) },
  {
    name: 'emits a generator',
    needs: ['streamed results'],
    isObservable: true,
    run: (probe) => of(rows(probe)),
  },
  { name: 'returns a generator that throws', needs: ['streamed results'], run: failingRows },
  {
    name: 'returns an async iterable',
    run: () => ({
      total: 2,
      [Symbol.asyncIterator]: () => Readable.from(['a ', 'ticket'])[Symbol.asyncIterator](),
    }),
  },
  {
    name: 'returns an endless async iterable',
    needs: ['streamed results'],
    isEndless: true,
    run: endlessEvents,
  },
  { name: 'returns an endless file', isEndless: true, run: () => new StreamableFile(endlessFile()) },
  {
    name: 'passes its response through',
    parameters: [Res({ passthrough: true })],
    run: (_probe, _input, reply: Reply) => (reply.status(202), DONE),
  },
]);

const OWN_RESPONSES = all({ needs: ['http'], parameters: [Res()] }, [
  { name: 'sends its response', run: (_probe, _input, reply: Reply) => void reply.send(DONE) },
  {
    name: 'sends a redirect',
    run: (_probe, _input, reply: Reply) => void reply.status(303).redirect('/chosen'),
  },
  {
    name: 'responds from a callback',
    continues: true,
    run: (probe, _input, reply: Reply) => probe.later(() => reply.send(DONE)),
  },
  {
    name: 'sends a 500 from a callback',
    continues: true,
    run: (probe, _input, reply: Reply) => probe.later(() => reply.status(500).send(probe.failure().message)),
  },
  {
    name: 'pipes a stream',
    run: (_probe, _input, reply: Reply) => void Readable.from(['a ', 'ticket']).pipe(reply.raw ?? reply),
  },
  {
    name: 'pipes an endless stream',
    isEndless: true,
    run: (_probe, _input, reply: Reply) => void pipeline(endlessFile(), reply.raw ?? reply, () => undefined),
  },
  {
    name: 'writes without end',
    isEndless: true,
    run: (_probe, _input, reply: Reply) => void (reply.raw ?? reply).write('first'),
  },
  { name: 'returns what it has sent', run: (_probe, _input, reply: Reply) => reply.send(DONE) },
  {
    name: 'sends a download',
    needs: ['express'],
    run: (_probe, _input, reply: Reply) => reply.download(...FILE),
  },
  {
    name: 'passes the error of its download on',
    needs: ['express'],
    parameters: [Res(), Next()],
    run: (_probe, _input, reply: Reply, next: (error: Error) => void) =>
      reply.download(...FILE, (error) => error && next(error)),
  },
]);

export const HANDLERS: readonly Handler[] = [
  ...RESULTS,
  ...OBSERVABLES,
  ...REQUEST_STREAMS,
  ...HTTP_RESULTS,
  ...OWN_RESPONSES,
];
