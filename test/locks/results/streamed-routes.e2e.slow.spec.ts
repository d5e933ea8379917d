/** From 12.4 on, Nest streams a `Response`, a generator or another async iterable that an HTTP route returns. */
import { get, type ServerResponse } from 'node:http';
import { Duplex, PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { finished } from 'node:stream/promises';
import { describe, expect, test } from '@jest/globals';
import { Controller, Get, Injectable, Redirect, UseInterceptors } from '@nestjs/common';
import { ExternalContextCreator } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  currentLease,
  LeaderOnly,
  LeaderService,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  memory,
  OncePerKey,
  OncePerTick,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { map, mergeMap, of } from 'rxjs';
import { turns } from '../../support/apps/guarded-app.js';
import { serve } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { IS_NEWEST_NEST, PLATFORMS } from '../../support/apps/platforms.js';
import { Gate, until } from '../../support/gate.js';
import {
  Cursor,
  envelope,
  finishedWork,
  intercepted,
  locked,
  lockInterceptor,
  ONCE,
  onceInterceptor,
  onClose,
  rawOf,
  responseOf,
  RESULTS,
  start,
  TTL_MS,
  Work,
} from './streaming-app.js';

const log = recordLog();

interface Guard {
  readonly name: string;
  /** Decorators innermost first, and interceptors outermost first. */
  readonly decorators: () => MethodDecorator[];
  readonly options?: LockModuleOptions;
}

const GUARDS: readonly Guard[] = [
  { name: '@Locked', decorators: () => [locked()] },
  { name: '@Locked with requestScope', decorators: () => [locked()], options: { requestScope: true } },
  { name: "@Locked with holdUntil: 'request'", decorators: () => [locked({ holdUntil: 'request' })] },
  { name: '@OncePerKey', decorators: () => [OncePerKey('k', ONCE)] },
  { name: 'LockInterceptor', decorators: () => [lockInterceptor()] },
  { name: 'OncePerKeyInterceptor', decorators: () => [onceInterceptor()] },
  { name: 'LockInterceptor inside an envelope', decorators: () => [envelope, lockInterceptor()] },
  { name: 'LockInterceptor around an envelope', decorators: () => [lockInterceptor(), envelope] },
  { name: '@Locked inside OncePerKeyInterceptor', decorators: () => [locked(), onceInterceptor()] },
];

// These tests come first, because the hook lasts for the process once an application has installed it.
describe('with requestScope: false', () => {
  const OFF = { requestScope: false } as const;
  const unfollowed = IS_NEWEST_NEST ? [expect.stringMatching(/^Chat.answer returned .* requestScope/)] : [];

  test.each([
    { result: 'a Response', create: responseOf },
    { result: 'a cursor', create: (work: Work) => new Cursor(work) },
    { result: 'an Observable of a Response', create: (work: Work) => of(responseOf(work)) },
  ])(
    'a locked route that returns $result keeps no lock, and warns once if Nest streams it',
    async ({ create }) => {
      const work = new Work();
      const { request, isFree } = await start(() => create(work), [locked()], OFF);
      const content = text(await request());
      const wasFree = isFree();
      work.gate.open();
      for (const sent of [await content, await text(await request())])
        expect(sent).toBe(IS_NEWEST_NEST ? 'one, two' : '{}');
      expect([wasFree, log.warn]).toEqual([true, unfollowed]);
    },
  );

  test('@Locked refuses a returned generator', async () => {
    const { request } = await start(() => finishedWork().chunks(), [locked()], OFF);
    expect((await request()).statusCode).toBe(500);
  });

  test.each([
    { result: 'JSON', create: () => ({ text: 'answer' }) },
    { result: 'a Response without a body', create: () => new Response(null) },
    { result: 'a Readable', create: () => Readable.from(finishedWork().chunks()) },
    { result: 'a Readable that is complete', create: () => new PassThrough().end('answer') },
    { result: 'a web stream', create: () => responseOf(finishedWork()).body },
  ])('a locked route that returns $result does not warn', async ({ create }) => {
    const run = async (): Promise<unknown> => {
      const result = create();
      await turns();
      return result;
    };
    const { request } = await start(run, [locked()], OFF);
    await text(await request());
    expect(log.warn).toEqual([]);
  });

  test('a locked route that redirects does not warn of its Response', async () => {
    @Controller()
    class Link {
      @Get() @Redirect('/other') @Locked('k') async follow(): Promise<Response> {
        return responseOf(new Work());
      }
    }
    const { url } = await serve({ imports: [LockModule.forRoot(OFF)], controllers: [Link] });
    expect([(await fetch(url, { redirect: 'manual' })).status, log.warn]).toEqual([302, []]);
  });

  test('a locked service that returns a Response to a route does not warn', async () => {
    @Injectable()
    class Model {
      @Locked('k') async answer(): Promise<Response> {
        return responseOf(finishedWork());
      }
    }
    @Controller()
    class Chat {
      constructor(private readonly model: Model) {}

      @Get() @Locked('route') async answer(): Promise<string> {
        return (await this.model.answer()).text();
      }
    }
    const { url } = await serve({
      imports: [LockModule.forRoot(OFF)],
      providers: [Model],
      controllers: [Chat],
    });
    expect([await (await fetch(url)).text(), log.warn]).toEqual(['one, two', []]);
  });

  test('@LeaderOnly warns of a streamed iterable', async () => {
    @Controller()
    class Feed {
      @Get() @LeaderOnly() async rows(): Promise<Cursor> {
        return new Cursor(finishedWork());
      }
    }
    const { app, get: send } = await serve({ imports: [LockModule.forRoot(OFF)], controllers: [Feed] });
    await until(() => app.get(LeaderService).isLeader());
    log.warn.length = 0;
    await send('/');
    expect(log.warn).toEqual(IS_NEWEST_NEST ? [expect.stringContaining('Feed.rows returned a stream')] : []);
  });

  test('a locked route keeps its lock without a warning if a lock interceptor has installed the hook', async () => {
    lockInterceptor();
    const work = new Work();
    const { request, isFree, chat } = await start(() => new Cursor(work), [locked()], OFF);
    const content = text(await request());
    expect(isFree()).toBe(!IS_NEWEST_NEST);
    work.gate.open();
    expect(await content).toBe(IS_NEWEST_NEST ? 'one, two' : '{}');
    await chat.answer();
    expect(log.warn).toEqual([]);
  });
});

describe.each(RESULTS.filter(({ result }) => result !== 'a generator'))(
  '$result keeps no lock',
  ({ create }) => {
    test('if a service returns it, also to a route', async () => {
      const work = new Work();
      @Injectable()
      class Model {
        @Locked('k') async ask(): Promise<unknown> {
          return create(work);
        }
      }
      @Controller()
      class Chat {
        constructor(private readonly model: Model) {}

        @Get() @Locked('route') async answer(): Promise<unknown> {
          await this.model.ask();
          return app.get(LockService).inspect('k');
        }
      }
      const metadata = { imports: [LockModule.forRoot()], providers: [Model], controllers: [Chat] };
      const { app, url } = await serve(metadata);
      expect(await (await fetch(url)).text()).toBe('');
    });

    test('if other code calls the route', async () => {
      const { chat, isFree } = await start(() => create(new Work()), [locked()]);
      await chat.answer();
      expect(isFree()).toBe(true);
    });

    test('if the route redirects', async () => {
      const { request, isFree } = await start(() => create(new Work()), [locked(), Redirect('/other')]);
      await request();
      expect(isFree()).toBe(true);
    });

    test.each(['graphql', 'rpc', 'ws'])(
      'if a %s handler returns it, as a subscription does',
      async (type) => {
        const result = create(new Work());
        @Injectable()
        class Feed {
          @Locked('a') @OncePerKey('b', ONCE) @UseInterceptors(LockInterceptor.on('c')) async changes() {
            return result;
          }
        }
        const { app } = await serve({ imports: [LockModule.forRoot()], providers: [Feed] });
        const feed = app.get(Feed);
        const method = Reflect.get(feed, 'changes') as () => unknown;
        const enhancers = { interceptors: true };
        const none = [undefined, undefined, undefined, undefined] as const;
        const handler = app
          .get(ExternalContextCreator)
          .create(feed, method, 'changes', ...none, enhancers, type);
        expect(await handler({}, {}, {}, {})).toBe(result);
        expect(app.get(LockService).gauges.held).toBe(0);
      },
    );
  },
);

test('a web stream of a service keeps its lock until its cleanup has ended, however long that takes', async () => {
  const cleanup = new Gate();
  const { chat, clock, isFree } = await start(
    () => new ReadableStream({ pull: (stream) => stream.enqueue('row'), cancel: () => cleanup.opened }),
    [locked({ atMost: '2s' })],
  );
  await ((await chat.answer()) as ReadableStream).getReader().read();
  await turns();
  await clock.advance(6 * TTL_MS);
  expect(isFree()).toBe(false);
  cleanup.open();
  await until(isFree);
});

if (!IS_NEWEST_NEST)
  describe('on a Nest that does not stream results', () => {
    test.each([locked, lockInterceptor])('a Response keeps no lock', async (guard) => {
      const { request, isFree } = await start(() => responseOf(new Work()), [guard()]);
      expect([await text(await request()), isFree()]).toEqual(['{}', true]);
    });

    test('@Locked refuses a returned generator', async () => {
      const { request } = await start(() => new Work().chunks(), [locked()]);
      expect((await request()).statusCode).toBe(500);
    });
  });

if (IS_NEWEST_NEST) {
  describe.each(RESULTS)('a route that returns $result', ({ create }) => {
    test.each(GUARDS)('runs it under the lock of $name', async ({ decorators, options }) => {
      const work = new Work();
      const { request, clock, isFree } = await start(() => create(work), decorators(), options);
      const content = text(await request());
      await turns();
      await clock.advance(6 * TTL_MS);
      expect(isFree()).toBe(false);
      work.gate.open();
      expect(await content).toBe('one, two');
      await until(isFree);
      expect([work.keys, log.warn]).toEqual([[expect.stringMatching(/k$/), expect.stringMatching(/k$/)], []]);
    });

    test('gives an outer interceptor the same object, without enumerable additions', async () => {
      const work = new Work();
      const result = create(work);
      let seen: unknown[] = [];
      const inspect = intercepted((_, next) =>
        next.handle().pipe(map((value: object) => ((seen = [value === result, Object.keys(value)]), value))),
      );
      const { request } = await start(() => result, [locked(), inspect, lockInterceptor()]);
      work.gate.open();
      expect([await text(await request()), seen]).toEqual(['one, two', [true, []]]);
    });

    test('releases its lock after a HEAD request, without a timer', async () => {
      const work = new Work();
      work.gate.open();
      const { url, isFree } = await start(() => create(work), [locked()]);
      await fetch(url, { method: 'HEAD' });
      await until(isFree);
    });

    describe.each(PLATFORMS)('on %s', (platform) => {
      test('is done when its client has left', async () => {
        const work = new Work(true);
        const app = await start(() => create(work), [locked(), OncePerKey('k', ONCE)], {}, platform);
        (await app.request()).destroy();
        await until(() => app.isFree() && work.isClosed);
        expect([await app.onceState(), log.warn]).toEqual(['done', []]);
      });

      test('is closed after one TTL if its client stalls, and does not look complete', async () => {
        const work = new Work(true);
        const app = await start(() => create(work), [OncePerKey('k', ONCE)], {}, platform);
        const response = await app.request();
        const outcome = finished(response).catch(() => 'aborted');
        await app.clock.advance(TTL_MS - 1_000);
        expect(app.isFree()).toBe(false);
        await until(() => app.clock.advance(1_000).then(app.isFree));
        expect([work.isClosed, await app.onceState()]).toEqual([true, 'done']);
        expect(log.warn).toEqual([expect.stringContaining('Chat.answer has not been read')]);
        response.resume();
        expect(await outcome).toBe('aborted');
      });
    });

    test.each([
      ['inside', () => [locked({ atMost: '2s' }), onceInterceptor()]],
      ['around', () => [OncePerKey('k', ONCE), lockInterceptor({ atMost: '2s' })]],
    ])('is not done if the atMost of a lock %s its once-per-key guard closes it', async (_, decorators) => {
      const work = new Work(true);
      const { request, clock, isFree, onceState } = await start(() => create(work), decorators());
      const response = (await request()).on('error', () => undefined);
      await until(() => clock.advance(500).then(isFree));
      expect([work.isClosed, await onceState()]).toEqual([true, 'free']);
      response.destroy();
    });
  });

  test.each([locked, lockInterceptor])(
    'a call with wait: 0 that follows a streamed reply waits for the release of its lock',
    async (guard) => {
      const release = new Gate();
      const backend = memory();
      const send = backend.release.bind(backend);
      backend.release = (...args) => release.opened.then(() => send(...args));
      const { request, locks } = await start(() => Response.json('answer'), [guard()], { backend });
      expect(await text(await request())).toBe('"answer"');
      const next = locks.using('k', { wait: 0 }, () => 'ran').catch(String);
      await turns();
      release.open();
      expect(await next).toBe('ran');
    },
  );

  describe('a Response', () => {
    test('that is a clone releases its lock if its client stalls, although the original is still open', async () => {
      const original = responseOf(new Work(true));
      const { request, clock, isFree } = await start(() => original.clone(), [locked()]);
      const response = (await request()).on('error', () => undefined);
      await until(() => clock.advance(1_000).then(isFree));
      expect(log.warn).toEqual([expect.stringContaining('Chat.answer has not been read')]);
      response.destroy();
    });

    test.each([locked, lockInterceptor])(
      "is not sent with onLost: 'throw' if the lock was lost before it was returned",
      async (guard) => {
        let producer: ReadableStreamDefaultController | undefined;
        const run = async (): Promise<Response> => {
          await app.locks.forceRelease('k');
          await app.clock.settle();
          return new Response(new ReadableStream({ start: (stream) => void (producer = stream) }));
        };
        const app: Awaited<ReturnType<typeof start>> = await start(run, [guard({ onLost: 'throw' })]);
        expect((await app.request()).statusCode).toBe(503);
        // A timer or listener that still feeds the stream would end the process with this error.
        expect(() => producer?.enqueue('late')).not.toThrow();
      },
    );
  });

  describe.each(RESULTS)('once-per-key work that aborts $result', ({ create }) => {
    test.each([
      { when: 'after its client has left', hasLeft: true, state: 'done' },
      { when: 'while its client is reading', hasLeft: false, state: 'free' },
    ])('is $state if it does so $when', async ({ hasLeft, state }) => {
      const work = new Work();
      const closed = new Gate();
      // As with fetch(url, { signal }), the pending read fails.
      const abort = new Gate();
      const aborted = abort.opened.then(() => Promise.reject(new DOMException('aborted', 'AbortError')));
      Object.defineProperty(work.gate, 'opened', { value: aborted });
      const app = await start(() => create(work), [onClose(closed), OncePerKey('k', ONCE)]);
      const response = (await app.request()).on('error', () => undefined).resume();
      await turns();
      if (hasLeft) {
        response.destroy();
        await closed.opened;
      }
      abort.open();
      await until(app.isFree);
      expect(await app.onceState()).toBe(state);
    });
  });

  describe.each(RESULTS)('once-per-key work that loses its lock while it streams $result', ({ create }) => {
    test.each([
      { how: 'completes', fails: false, state: 'done' },
      { how: 'fails', fails: true, state: 'free' },
    ])('is $state if the stream then $how', async ({ fails, state }) => {
      const work = new Work();
      const end = new Gate();
      const ended = end.opened.then(() => (fails ? Promise.reject(new Error('failed')) : undefined));
      Object.defineProperty(work.gate, 'opened', { value: ended });
      const app = await start(() => create(work), [OncePerKey('k', ONCE)]);
      const content = text(await app.request()).catch(() => 'aborted');
      expect(await app.locks.forceRelease('~once:k')).toBe(true);
      await app.clock.advance(TTL_MS / 2);
      expect(app.isFree()).toBe(true);
      end.open();
      expect(await content).toBe(fails ? 'aborted' : 'one, two');
      await turns();
      await app.clock.advance(1_000);
      expect(await app.onceState()).toBe(state);
    });
  });

  test.each(RESULTS)(
    '$result is not closed if its client stalls after the loss of its once-per-key lock',
    async ({ create }) => {
      const work = new Work(true);
      const app = await start(() => create(work), [OncePerKey('k', ONCE)]);
      const response = await app.request();
      expect(await app.locks.forceRelease('~once:k')).toBe(true);
      for (let seconds = 0; seconds < 30; seconds++) await app.clock.advance(1_000).then(() => turns());
      expect(work.isClosed).toBe(false);
      response.destroy();
      await until(() => work.isClosed);
    },
  );

  test.each([...RESULTS, { result: 'a Readable', create: (work: Work) => Readable.from(work.chunks()) }])(
    'once-per-key work is not done if the atMost of an outer lock may have ended $result early',
    async ({ create }) => {
      const work = new Work();
      const app = await start(() => create(work), [OncePerKey('k', ONCE), locked({ atMost: '2s' })]);
      const content = text(await app.request());
      await turns();
      await app.clock.advance(2_500);
      work.gate.open();
      expect(await content).toBe('one, two');
      await until(app.isFree);
      expect(await app.onceState()).toBe('free');
    },
  );

  describe('once-per-key work that returns a complete Response', () => {
    const lose = (locks: LockService) => locks.forceRelease('~once:k');
    test.each([
      { after: 'a loss', outer: [], disturb: lose, checks: false, state: 'done' },
      { after: 'a loss that it has noticed', outer: [], disturb: lose, checks: true, state: 'free' },
      {
        after: 'the atMost of an outer lock',
        outer: [locked({ atMost: '2s' })],
        checks: false,
        state: 'done',
      },
      {
        after: 'an atMost that it has noticed',
        outer: [locked({ atMost: '2s' })],
        checks: true,
        state: 'free',
      },
    ])('is $state after $after', async ({ outer, disturb, checks, state }) => {
      const run = async (): Promise<Response> => {
        await disturb?.(app.locks);
        await app.clock.advance(TTL_MS / 2);
        return Response.json(checks && currentLease()?.signal.aborted);
      };
      const app: Awaited<ReturnType<typeof start>> = await start(run, [OncePerKey('k', ONCE), ...outer]);
      expect(await text(await app.request())).toBe(String(checks));
      await turns();
      await app.clock.advance(1_000);
      expect(await app.onceState()).toBe(state);
    });
  });

  describe.each(PLATFORMS)('once-per-key work on %s', (platform) => {
    const reject = intercepted((_, next) =>
      next.handle().pipe(mergeMap(() => turns().then(() => Promise.reject(new Error('audit failed'))))),
    );
    const read = async (response: Response): Promise<Response> => (await response.text(), response);

    describe.each([
      { name: '@OncePerKey', guard: () => OncePerKey('k', ONCE) },
      { name: 'OncePerKeyInterceptor', guard: onceInterceptor },
    ])('with $name', ({ guard }) => {
      test.each([
        { result: 'a Response that has been read', create: () => read(new Response('text')) },
        { result: 'a Response that an interceptor rejects', create: () => Response.json(1), outer: [reject] },
        {
          result: 'a cursor that an interceptor rejects',
          create: () => new Cursor(finishedWork()),
          outer: [reject],
        },
        {
          result: 'a generator that an interceptor rejects',
          create: () => finishedWork().chunks(),
          outer: [reject],
        },
      ])('is done if its client has left, and it returns $result', async ({ create, outer = [] }) => {
        const [entered, closed] = [new Gate(), new Gate()];
        const run = async () => (entered.open(), await closed.opened, create());
        const app = await start(run, [onClose(closed), ...outer, guard()], {}, platform);
        const request = get(app.url, { agent: false }).on('error', () => undefined);
        await entered.opened;
        request.destroy();
        await closed.opened;
        await turns();
        await until(() => app.clock.advance(500).then(app.isFree));
        expect(await app.onceState()).toBe('done');
      });

      test('is not done if it sets an error status and returns a Response', async () => {
        let response: ServerResponse | undefined;
        const expose = intercepted((context, next) => ((response = rawOf(context)), next.handle()));
        const run = (): Response => ((response!.statusCode = 502), new Response('text'));
        const app = await start(run, [expose, guard()], {}, platform);
        await text(await app.request());
        await until(app.isFree);
        expect(await app.onceState()).toBe('free');
      });

      test.each(RESULTS)(
        'is not done if it sets an error status, and an interceptor replaces $result',
        async ({ create }) => {
          let response: ServerResponse | undefined;
          const replace = intercepted((context, next) => {
            response = rawOf(context);
            return next.handle().pipe(map(() => 'summary'));
          });
          const run = () => ((response!.statusCode = 503), create(finishedWork()));
          const app = await start(run, [replace, guard()], {}, platform);
          const reply = await app.request();
          expect([reply.statusCode, await text(reply)]).toEqual([503, 'summary']);
          await until(() => app.clock.advance(500).then(app.isFree));
          expect(await app.onceState()).toBe('free');
        },
      );

      test('is done if an interceptor stops reading its cursor with an error of its own', async () => {
        const work = new Work(true);
        const stop = async (cursor: Cursor): Promise<string> => {
          const reader = Readable.from(cursor).on('data', () => reader.destroy(new Error('too large')));
          return finished(reader).then(
            () => 'read',
            () => 'stopped',
          );
        };
        const limit = intercepted((_, next) => next.handle().pipe(mergeMap(stop)));
        const app = await start(() => new Cursor(work), [limit, guard()], {}, platform);
        expect(await text(await app.request())).toBe('stopped');
        await until(app.isFree);
        expect([work.isClosed, await app.onceState()]).toEqual([true, 'done']);
      });
    });
  });

  describe('a generator', () => {
    test('that an ordinary method returns is logged if its key is done although its client left first', async () => {
      const [entered, closed] = [new Gate(), new Gate()];
      const run = async () => (entered.open(), await closed.opened, new Work().chunks());
      const { url, isFree, onceState, clock } = await start(run, [onClose(closed), OncePerKey('k', ONCE)]);
      const request = get(url, { agent: false }).on('error', () => undefined);
      await entered.opened;
      request.destroy();
      await until(() => clock.advance(500).then(isFree));
      expect([await onceState(), log.warn]).toEqual([
        'done',
        [expect.stringContaining('left before Nest had read the generator of Chat.answer')],
      ]);
    });

    test('is not logged as done if an outer interceptor has destroyed the response', async () => {
      const destroy = intercepted((context, next) =>
        next.handle().pipe(map((chunks: unknown) => (rawOf(context).destroy(), chunks))),
      );
      const app = await start(() => new Work().chunks(), [destroy, onceInterceptor()]);
      await expect(app.request()).rejects.toThrow('socket hang up');
      await until(() => app.clock.advance(500).then(app.isFree));
      expect([await app.onceState(), log.warn]).toEqual(['free', []]);
    });

    test('that an outer interceptor reads is not logged', async () => {
      const collect = intercepted((_, next) =>
        next.handle().pipe(mergeMap((chunks: Readable) => text(chunks))),
      );
      const app = await start(() => finishedWork().chunks(), [collect, onceInterceptor()]);
      expect(await text(await app.request())).toBe('one, two');
      await until(() => app.clock.advance(500).then(app.isFree));
      expect(log.warn).toEqual([]);
    });

    test('keeps its lock after its client has left, until its running step has ended', async () => {
      const work = new Work();
      const { request, clock, isFree } = await start(() => work.chunks(), [locked()]);
      (await request()).destroy();
      await turns();
      await clock.advance(6 * TTL_MS);
      expect(isFree()).toBe(false);
      work.gate.open();
      await until(isFree);
      expect([work.keys, work.isClosed]).toEqual([['k', 'k'], true]);
    });

    test('keeps its lock while a slow outer interceptor holds it back', async () => {
      const [work, audit, reached] = [new Work(), new Gate(), new Gate()];
      const delay = async (value: unknown) => (reached.open(), await audit.opened, value);
      const slow = intercepted((_, next) => next.handle().pipe(mergeMap(delay)));
      const { request, clock } = await start(() => work.chunks(), [slow, lockInterceptor()]);
      const content = request().then(text);
      await reached.opened;
      await turns();
      await clock.advance(TTL_MS / 2);
      audit.open();
      work.gate.open();
      expect([await content, work.keys]).toEqual(['one, two', ['k', 'k']]);
    });

    test("fails on a loss with onLost: 'throw'", async () => {
      const work = new Work();
      const { request, locks, clock } = await start(() => work.chunks(), [locked({ onLost: 'throw' })]);
      const outcome = text(await request()).catch(() => 'aborted');
      await locks.forceRelease('k');
      await clock.settle();
      expect(await outcome).toBe('aborted');
      work.gate.open();
    });

    test('method is not done unless Nest has started it', async () => {
      async function* answer(): AsyncGenerator<string> {
        yield 'ran';
      }
      const { url, request, isFree, onceState } = await start(answer, [onceInterceptor()]);
      await fetch(url, { method: 'HEAD' });
      await until(isFree);
      expect([await onceState(), await text(await request())]).toEqual(['free', 'ran']);
      await until(isFree);
      expect(await onceState()).toBe('done');
    });
  });

  test.each([...RESULTS, { result: 'a Readable', create: (work: Work) => Readable.from(work.chunks()) }])(
    "a lock of the route's service with holdUntil: 'request' ends before $result is sent",
    async ({ create }) => {
      const work = new Work();
      const run = () =>
        app.locks.using('k', { holdUntil: 'request' }, () => undefined).then(() => create(work));
      const app: Awaited<ReturnType<typeof start>> = await start(run, []);
      const content = text(await app.request());
      expect(app.isFree()).toBe(true);
      work.gate.open();
      expect(await content).toBe('one, two');
    },
  );

  describe('an async iterable', () => {
    test('that serves several requests is left as it was', async () => {
      const feed = { [Symbol.asyncIterator]: () => Object.freeze(finishedWork().chunks()) };
      const before = Object.getOwnPropertyDescriptors(feed);
      const { request, isFree } = await start(() => feed, [locked(), lockInterceptor()]);
      for (const _ of [1, 2]) expect(await text(await request())).toBe('one, two');
      await until(isFree);
      expect([Object.getOwnPropertyDescriptors(feed), log.warn]).toEqual([before, []]);
    });

    test('without return() releases its lock when its client leaves', async () => {
      const next = async () => ({ done: false, value: Buffer.alloc(1 << 16) });
      const { request, isFree } = await start(
        () => ({ [Symbol.asyncIterator]: () => ({ next }) }),
        [locked()],
      );
      const response = await request();
      expect(isFree()).toBe(false);
      response.destroy();
      await until(isFree);
    });

    test('that is frozen is sent, with one warning', async () => {
      const { request } = await start(() => Object.freeze(new Cursor(finishedWork())), [locked()]);
      for (const _ of [1, 2]) expect(await text(await request())).toBe('one, two');
      expect(log.warn).toEqual([expect.stringContaining('Chat.answer returned a frozen async iterable')]);
    });
  });

  describe.each([
    { name: '@LeaderOnly', guards: () => [LeaderOnly()] },
    { name: '@OncePerTick', guards: () => [OncePerTick(), Cron('0 0 1 1 *')] },
  ])('$name, which holds nothing for a stream,', ({ name, guards }) => {
    async function warningsOf(create: () => unknown, isCalledDirectly = false): Promise<string[]> {
      @Controller()
      class Chat {
        @Get('direct') async direct(): Promise<void> {
          await this.answer();
        }

        @Get() async answer(): Promise<unknown> {
          return create();
        }
      }
      const descriptor = Object.getOwnPropertyDescriptor(Chat.prototype, 'answer')!;
      for (const decorate of guards()) decorate(Chat.prototype, 'answer', descriptor);
      Object.defineProperty(Chat.prototype, 'answer', descriptor);
      const imports = [LockModule.forRoot(), ScheduleModule.forRoot()];
      const { app, get: send } = await serve({ imports, controllers: [Chat] });
      if (name === '@LeaderOnly') await until(() => app.get(LeaderService).isLeader());
      log.warn.length = 0;
      for (const _ of [1, 2]) expect((await send(isCalledDirectly ? '/direct' : '/')).status).toBe(200);
      return log.warn;
    }

    test.each([
      { result: 'iterable', create: () => new Cursor(finishedWork()) },
      { result: 'Duplex', create: () => Duplex.from(finishedWork().chunks()) },
    ])('warns once of a streamed $result', async ({ create }) => {
      expect(await warningsOf(create)).toEqual([
        expect.stringContaining(
          `Chat.answer returned a stream, which is read outside the guarantee of ${name}`,
        ),
      ]);
    });

    test('does not warn of JSON, a Response, or an iterable that Nest does not get', async () => {
      expect(await warningsOf(() => ({ text: 'answer' }))).toEqual([]);
      expect(await warningsOf(() => Response.json('answer'))).toEqual([]);
      expect(await warningsOf(() => new Cursor(finishedWork()), true)).toEqual([]);
    });
  });
}
