/** A stream's producer decides when its work ends. Its response shows only whether a reader is coming, has stalled or has left. */
import { spawn } from 'node:child_process';
import { EventEmitter, on, once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Duplex, PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { finished } from 'node:stream/promises';
import { describe, expect, test } from '@jest/globals';
import { Injectable, StreamableFile } from '@nestjs/common';
import { Minipass } from 'minipass';
import { currentLease, Locked, OncePerKey } from 'nestjs-interlock';
import { map, mergeMap, retry } from 'rxjs';
import { turns } from '../../support/apps/guarded-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { IS_NEWEST_NEST, PLATFORMS } from '../../support/apps/platforms.js';
import { Gate, until } from '../../support/gate.js';
import {
  finishedWork,
  intercepted,
  locked,
  lockInterceptor,
  ONCE,
  onceInterceptor,
  onClose,
  responseOf,
  RESULTS,
  start,
  TTL_MS,
  Work,
} from './streaming-app.js';

const log = recordLog();
const PROTOCOLS = IS_NEWEST_NEST ? ([...PLATFORMS, 'HTTP/2'] as const) : PLATFORMS;

type App = Awaited<ReturnType<typeof start>>;

@Injectable()
class Exports {
  @Locked('k')
  async create<T>(create: () => T): Promise<T> {
    return create();
  }

  @OncePerKey('k', ONCE)
  async once<T>(create: () => T): Promise<T> {
    return create();
  }

  @Locked('k', { atMost: '2s' })
  async limited<T>(create: () => T): Promise<T> {
    return create();
  }
}

/** Starts an application whose route has no guard, and uses a locked service. */
async function startWithService(
  run: (exports: Exports) => unknown,
  decorators: MethodDecorator[] = [],
  platform?: (typeof PROTOCOLS)[number],
) {
  const app: App = await start(
    () => run(app.app.get(Exports)),
    decorators,
    { requestScope: true },
    platform,
    [Exports],
  );
  return { ...app, exports: app.app.get(Exports) };
}

/** Lets real I/O proceed between the checks of a stream, which come once a second. */
async function pass({ clock }: App, ms: number): Promise<void> {
  for (let passed = 0; passed < ms; passed += 1_000) await turns().then(() => clock.advance(1_000));
}

const untilFree = (app: App): Promise<void> => until(() => app.clock.advance(1_000).then(app.isFree));

const outcomeOf = (body: Readable): Promise<string> =>
  finished(body.resume(), { writable: false }).then(
    () => 'complete',
    () => 'failed',
  );

/** An interceptor that holds the result back until `resume` opens. */
function slowInterceptor() {
  const [reached, resume] = [new Gate(), new Gate()];
  const delay = async (value: unknown) => (reached.open(), await resume.opened, value);
  return { reached, resume, decorator: intercepted((_, next) => next.handle().pipe(mergeMap(delay))) };
}

function outputOf(work: Work): Readable {
  const child = spawn('cat');
  Readable.from(work.chunks()).pipe(child.stdin.on('error', () => undefined));
  return child.stdout;
}

/** The stream class of `tar`. */
function minipassOf(work: Work): Readable {
  const stream = new Minipass();
  Readable.from(work.chunks()).pipe(stream as never);
  return stream as never;
}

/** Like an image pipeline of sharp, it is no transform. */
const duplexOf = (work: Work) =>
  Duplex.from({ readable: Readable.from(work.chunks()), writable: new PassThrough() } as never);
const readableOf = (work: Work) => Readable.from(work.chunks(), { objectMode: false });
const asFile = (stream: Readable) => new StreamableFile(stream);

const NODE_STREAMS = [
  { result: 'a Readable', create: readableOf },
  { result: 'the output of a child process', create: outputOf },
  { result: 'a Duplex', create: duplexOf },
  { result: 'a Minipass', create: minipassOf },
];
const FILES = NODE_STREAMS.map(({ result, create }) => ({
  result: `a file of ${result}`,
  create: (work: Work) => asFile(create(work)),
}));

/** A web stream that is not Node's. */
function polyfillOf(work: Work): object {
  const stream = responseOf(work).body!;
  return { getReader: () => stream.getReader(), [Symbol.asyncIterator]: () => stream.values() };
}

const SENT: { result: string; create: (work: Work) => unknown }[] = IS_NEWEST_NEST
  ? [...FILES, ...NODE_STREAMS, ...RESULTS, { result: 'a polyfill', create: polyfillOf }]
  : FILES;

describe.each(SENT)('a locked route that returns $result', ({ create }) => {
  test.each([
    { name: '@Locked', guard: locked },
    { name: 'LockInterceptor', guard: lockInterceptor },
  ])('keeps the lock of $name behind a slow interceptor, and until the producer ends', async ({ guard }) => {
    const [work, slow] = [new Work(), slowInterceptor()];
    const app = await start(() => create(work), [slow.decorator, guard()]);
    const content = app.download().then(text);
    await slow.reached.opened;
    await pass(app, 2 * TTL_MS);
    expect(app.isFree()).toBe(false);
    slow.resume.open();
    await until(() => work.keys.length > 0);
    await turns();
    await pass(app, TTL_MS / 2);
    expect(app.isFree()).toBe(false);
    work.gate.open();
    expect(await content).toBe('one, two');
    await until(app.isFree);
    expect(log.warn).toEqual([]);
  });

  test.each(PROTOCOLS)('fails visibly on %s if its client stalls, and allows no replay', async (platform) => {
    const app = await start(() => create(new Work(true)), [locked(), onceInterceptor()], {}, platform);
    const body = await app.download();
    await untilFree(app);
    expect([await outcomeOf(body), await app.onceState()]).toEqual(['failed', 'done']);
    expect(log.warn).toContainEqual(expect.stringContaining('Chat.answer has not been read'));
  });

  test.each(PROTOCOLS)('allows no replay on %s after its client has left', async (platform) => {
    const app = await start(() => create(new Work(true)), [OncePerKey('k', ONCE), locked()], {}, platform);
    (await app.download()).destroy();
    await until(() => app.clock.advance(100).then(app.isFree));
    expect(await app.onceState()).toBe('done');
  });
});

test.each([
  { result: 'a Minipass', create: () => new Minipass() as object as PassThrough },
  { result: 'a Readable', create: () => new PassThrough() },
])('a slow client is not cut off while it reads one large chunk of $result', async ({ create }) => {
  const stream = create();
  for (const _ of [1, 2, 3]) stream.write(Buffer.alloc(80 << 20));
  const app = await start(() => asFile(stream), [locked()]);
  const body = await app.download();
  const chunks = body[Symbol.asyncIterator]();
  for (let pauses = 0; pauses < 4; pauses++) {
    await pass(app, TTL_MS / 2);
    // More than the buffers of the connection hold.
    for (let bytes = 0; bytes < 16 << 20;) bytes += ((await chunks.next()).value as Buffer).length;
  }
  expect([app.isFree(), log.warn]).toEqual([false, []]);
  body.destroy();
  await untilFree(app);
});

test('a paused download whose last chunk has left its stream holds no lock', async () => {
  const stream = new PassThrough();
  stream.write(Buffer.alloc(40 << 20));
  const app = await start(() => asFile(stream), [locked()]);
  const body = await app.download();
  stream.push(null);
  await pass(app, 1_000);
  expect([app.isFree(), await outcomeOf(body), log.warn]).toEqual([true, 'complete', []]);
});

test.each([
  { result: 'a Minipass', create: () => new Minipass() as object as PassThrough },
  { result: 'a stream that then ends regularly', create: () => new PassThrough() },
])('once-per-key work is not done if $result emits an error', async ({ create }) => {
  const stream = create();
  stream.write('one, ');
  const app = await start(() => asFile(stream), [OncePerKey('k', ONCE)]);
  const body = (await app.download()).resume();
  stream.emit('error', new Error('The file is gone.'));
  if (stream instanceof PassThrough) stream.end();
  await untilFree(app);
  expect(await app.onceState()).toBe('free');
  body.destroy();
});

test('a download on HTTP/1.0, whose end is that of its connection, is reset when it is cut off', async () => {
  const work = new Work();
  const app = await start(() => asFile(readableOf(work)), [locked({ onLost: 'throw' })]);
  const client = connect(Number(new URL(app.url).port), '127.0.0.1');
  client.write('GET / HTTP/1.0\r\n\r\n');
  await once(client, 'data');
  const outcome = outcomeOf(client);
  await app.locks.forceRelease('k');
  await app.clock.settle();
  expect(await outcome).toBe('failed');
  work.gate.open();
});

test('a paused download of a Buffer holds no lock, and is completed later', async () => {
  const slow = slowInterceptor();
  const app = await start(() => new StreamableFile(Buffer.alloc(40 << 20)), [locked(), slow.decorator]);
  const response = app.download();
  await slow.reached.opened;
  const wasFree = app.isFree();
  slow.resume.open();
  const body = await response;
  expect([wasFree, app.isFree()]).toEqual([true, true]);
  await pass(app, 2 * TTL_MS);
  expect([await outcomeOf(body), log.warn]).toEqual(['complete', []]);
});

test("a paused download does not hold the lock that its handler has acquired with holdUntil: 'request'", async () => {
  const run = async (): Promise<StreamableFile> => {
    await app.locks.using('k', { holdUntil: 'request' }, () => undefined);
    return asFile(readableOf(new Work(true)));
  };
  const app: App = await start(run, [], { requestScope: true });
  const body = await app.download();
  expect(app.isFree()).toBe(true);
  body.destroy();
});

test('a stream that an interceptor replaces is closed after one TTL, and its replacement goes on', async () => {
  const [work, dropped] = [new Work(), new PassThrough()];
  const replace = intercepted((_, next) => next.handle().pipe(map(() => asFile(readableOf(work)))));
  const app = await start(() => asFile(dropped), [locked(), replace]);
  const content = text(await app.download());
  await untilFree(app);
  work.gate.open();
  expect([dropped.destroyed, await content]).toEqual([true, 'one, two']);
});

test.each([
  { name: '@Locked', guard: locked },
  { name: 'LockInterceptor', guard: lockInterceptor },
])('a retry gets the lock that $name has kept for the dropped stream', async ({ guard }) => {
  let attempts = 0;
  const reject = (value: unknown): unknown =>
    attempts > 1 ? value : Promise.reject(new Error('The audit has failed.'));
  const retrying = intercepted((_, next) =>
    next.handle().pipe(
      mergeMap(async (value) => reject(value)),
      retry(1),
    ),
  );
  const run = () => (attempts++, asFile(readableOf(finishedWork())));
  const app = await start(run, [retrying, guard()]);
  const content = app.download().then(text);
  await until(() => attempts > 0);
  await pass(app, TTL_MS);
  expect(await content).toBe('one, two');
});

describe('a locked service', () => {
  describe.each(NODE_STREAMS)('that returns $result to a route', ({ create }) => {
    test.each(IS_NEWEST_NEST ? ['in a file', 'as it is'] : ['in a file'])(
      'keeps its lock behind a slow interceptor, if the route returns it %s',
      async (how) => {
        const [work, slow] = [new Work(), slowInterceptor()];
        const wrap = (stream: Readable) => (how === 'in a file' ? asFile(stream) : stream);
        const app = await startWithService(
          (exports) => exports.create(() => create(work)).then(wrap),
          [slow.decorator],
        );
        const response = app.download();
        await slow.reached.opened;
        await pass(app, 2 * TTL_MS);
        slow.resume.open();
        const content = text(await response);
        await pass(app, 2 * TTL_MS);
        expect(app.isFree()).toBe(false);
        work.gate.open();
        expect(await content).toBe('one, two');
        await until(app.isFree);
        expect(log.warn).toEqual([]);
      },
    );
  });

  test('keeps no lock for a Duplex that no route returns, not even against wait: 0', async () => {
    const { exports, locks } = await startWithService(() => undefined);
    (await exports.create(() => duplexOf(new Work()))).resume();
    expect(await locks.using('k', { wait: 0 }, () => 'ran')).toBe('ran');
  });

  test('keeps no lock for a connection to a socket file, and is done with it', async () => {
    const app = await startWithService(() => undefined);
    const folder = await mkdtemp(join(tmpdir(), 'interlock-'));
    await using server = createServer((socket) => socket.resume()).listen(join(folder, 'socket'));
    const socket = connect(server.address() as string);
    try {
      await once(socket, 'connect');
      (await app.exports.once(() => socket)).resume();
      await until(app.isFree);
      expect(await app.onceState()).toBe('done');
    } finally {
      socket.destroy();
      await rm(folder, { recursive: true });
    }
  });

  test('is done if its caller stops reading the output of a child process', async () => {
    const [work, app] = [new Work(), await startWithService(() => undefined)];
    const output = await app.exports.once(() => outputOf(work));
    await output.take(1).toArray();
    await until(app.isFree);
    work.gate.open();
    expect(await app.onceState()).toBe('done');
  });

  test('releases its lock when its caller cancels a web stream during a pull', async () => {
    const app = await startWithService(() => undefined);
    const stream = await app.exports.create(
      () => new ReadableStream({ pull: () => new Gate().opened }, { highWaterMark: 0 }),
    );
    const reader = stream.getReader();
    const read = reader.read();
    await turns();
    await reader.cancel();
    await until(app.isFree);
    expect((await read).done).toBe(true);
  });

  test('leaves no listener on a stream that it returns repeatedly', async () => {
    const [app, stream] = [await startWithService(() => undefined), new PassThrough()];
    const before = stream.eventNames();
    for (const _ of [1, 2]) await app.exports.create(() => stream).then(() => untilFree(app));
    expect(stream.eventNames()).toEqual(before);
  });

  test.each(PROTOCOLS)(
    'fails a stalled download on %s visibly, also behind a transform',
    async (platform) => {
      const run = async (exports: Exports) =>
        asFile((await exports.create(() => readableOf(new Work(true)))).pipe(new PassThrough()));
      const app = await startWithService(run, [], platform);
      const body = await app.download();
      await untilFree(app);
      expect(await outcomeOf(body)).toBe('failed');
    },
  );

  test('releases its lock at atMost if its web stream is piped to a stalled destination', async () => {
    const app = await startWithService(() => undefined);
    const stream = await app.exports.limited(() => ReadableStream.from(new Work(true).chunks()));
    const write = new Gate();
    const piped = stream.pipeTo(new WritableStream({ write: () => write.opened })).catch(() => 'failed');
    await pass(app, 3_000);
    expect(app.isFree()).toBe(true);
    write.open();
    expect(await piped).toBe('failed');
  });

  test('can reenter its key from a web stream that is read with for await', async () => {
    const { exports, locks } = await startWithService(() => undefined);
    async function* rows(): AsyncGenerator<string> {
      yield locks.using('k', { wait: 0 }, () => 'reentered');
    }
    expect(await text(await exports.create(() => ReadableStream.from(rows())))).toBe('reentered');
  });

  test('leaves a Readable that has become complete intact while its reader pauses', async () => {
    const app = await startWithService(() => undefined);
    const stream = await app.exports.create(() => new Readable({ read: () => undefined }));
    stream.on('readable', () => undefined).push('all');
    stream.push(null);
    await pass(app, 2 * TTL_MS);
    expect([app.isFree(), stream.destroyed, String(stream.read())]).toEqual([true, false, 'all']);
  });
});

if (IS_NEWEST_NEST) {
  const GENERATORS = [
    { result: 'a generator', wrap: (chunks: AsyncGenerator<Buffer>): unknown => chunks },
    {
      result: 'a Response of a generator',
      wrap: (chunks: AsyncGenerator<Buffer>) => new Response(chunks as never),
    },
    { result: 'a Readable of a generator', wrap: (chunks: AsyncGenerator<Buffer>) => Readable.from(chunks) },
  ];

  describe.each(GENERATORS)('$result whose client has left', ({ wrap }) => {
    async function leave(
      run: () => unknown,
      decorators: MethodDecorator[],
      platform?: (typeof PROTOCOLS)[number],
    ): Promise<App> {
      const closed = new Gate();
      const app = await start(run, [onClose(closed), ...decorators], {}, platform);
      (await app.download()).destroy();
      await closed.opened;
      await turns();
      return app;
    }

    test('keeps its lock during its step, whose signal aborts after one TTL', async () => {
      const work = new Work();
      let signal: AbortSignal | undefined;
      const app = await leave(() => ((signal = currentLease()?.signal), wrap(work.chunks())), [locked()]);
      await pass(app, TTL_MS - 1_000);
      expect([signal?.aborted, log.warn]).toEqual([false, []]);
      await pass(app, 3 * TTL_MS);
      expect([signal?.aborted, app.isFree()]).toEqual([true, false]);
      expect(log.warn).toEqual([
        expect.stringMatching(/Chat.answer is still running .* after its client has left/),
      ]);
      work.gate.open();
      await until(app.isFree);
    });

    async function* feed(): AsyncGenerator<Buffer> {
      yield Buffer.from('hello');
      for await (const [line] of on(new EventEmitter(), 'line', { signal: currentLease()?.signal }))
        yield line;
    }

    test.each(PROTOCOLS)('ends on that signal on %s', async (platform) => {
      const app = await leave(() => wrap(feed()), [Locked(['a', 'b']), lockInterceptor()], platform);
      await untilFree(app);
      expect(log.warn).toContainEqual(expect.stringContaining('was signalled to stop'));
    });

    test.each([
      { guards: '@OncePerKey', decorators: () => [OncePerKey('k', ONCE)] },
      { guards: 'a lock inside its interceptor', decorators: () => [locked(), onceInterceptor()] },
    ])('is left to finish its step under $guards, and is done', async ({ decorators }) => {
      const work = new Work();
      let signal: AbortSignal | undefined;
      const app = await leave(() => ((signal = currentLease()?.signal), wrap(work.chunks())), decorators());
      await pass(app, 2 * TTL_MS);
      work.gate.open();
      await until(app.isFree);
      expect([signal?.aborted, await app.onceState()]).toEqual([false, 'done']);
    });

    test('ends on the signal of its atMost', async () => {
      const app = await leave(() => wrap(feed()), [locked({ atMost: 3 * TTL_MS })]);
      await pass(app, 3 * TTL_MS - 1_000);
      expect(app.isFree()).toBe(false);
      await pass(app, 1_000);
      await until(app.isFree);
      expect(log.warn).toEqual([expect.stringContaining('longer than its atMost')]);
    });

    test.each([0, 2 * TTL_MS])(
      'can use its own and another lock in its finally block, %d ms later',
      async (ms) => {
        const [step, bill] = [new Gate(), new Gate<unknown>()];
        async function* chat(): AsyncGenerator<Buffer> {
          try {
            yield Buffer.from('one, ');
            await step.opened;
            yield Buffer.from('two');
          } finally {
            await turns();
            const outer = currentLease();
            const billed = app.locks.using(
              'bill',
              (lease) => (outer!.assertHeld(), lease.assertHeld(), 'billed'),
            );
            bill.open(await billed.catch(String));
          }
        }
        const app = await leave(() => wrap(chat()), [locked()]);
        await pass(app, ms);
        step.open();
        expect(await bill.opened).toBe('billed');
        await until(app.isFree);
      },
    );
  });

  test('a web stream without cancel keeps its lock after its client has left, until its pull has ended', async () => {
    const [step, closed] = [new Gate(), new Gate()];
    const pull = (stream: ReadableStreamDefaultController) => (stream.enqueue('one, '), step.opened);
    const app = await start(
      () => new ReadableStream({ pull }, { highWaterMark: 0 }),
      [onClose(closed), locked()],
    );
    (await app.download()).destroy();
    await closed.opened;
    await pass(app, 3_000);
    expect(app.isFree()).toBe(false);
    step.open();
    await until(app.isFree);
  });

  test('the clone of a Response releases its lock when its client leaves, although the original is open', async () => {
    const original = responseOf(new Work(true));
    const app = await start(() => original.clone(), [locked()]);
    (await app.download()).destroy();
    await until(app.isFree);
  });

  describe.each(RESULTS)('a route that returns $result', ({ create }) => {
    test('frees the key of a call of itself whose result it drops', async () => {
      const work = new Work();
      let calls = 0;
      const run = async (): Promise<unknown> => {
        if (calls > 1) return create(new Work());
        await app.chat.answer();
        return create(work);
      };
      const app: App = await start(run, [Locked(() => `call:${++calls}`)]);
      const content = text(await app.download());
      await pass(app, 1_000);
      const held = await Promise.all(['call:1', 'call:2'].map((key) => app.locks.inspect(key)));
      expect(held.map(Boolean)).toEqual([true, false]);
      work.gate.open();
      expect([await content, log.warn]).toEqual(['one, two', []]);
    });
  });
}
