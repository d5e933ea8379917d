/** The producer of a streamed reply has a boundary of its own, and the stores that it has in plain Nest. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { describe, expect, test } from '@jest/globals';
import { StreamableFile } from '@nestjs/common';
import { mergeMap } from 'rxjs';
import { runTransaction } from '../../../lib/core/boundaries/transaction-tracking.js';
import { runAsBoundary } from '../../../lib/nest/methods/boundary.js';
import { turns } from '../../support/apps/guarded-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { ManualCounter } from '../../support/apps/manual-counter.js';
import { IS_NEWEST_NEST } from '../../support/apps/platforms.js';
import { Gate, until } from '../../support/gate.js';
import { intercepted, locked, lockInterceptor, start } from './streaming-app.js';

const log = recordLog();

type App = Awaited<ReturnType<typeof start>>;
type Chunks = AsyncGenerator<Buffer>;

const passThrough = intercepted((_, next) => next.handle());
const GUARDS = [
  { name: 'no lock', decorators: () => [] },
  { name: 'an interceptor and no lock', decorators: () => [passThrough] },
  { name: '@Locked', decorators: () => [locked()] },
  { name: 'LockInterceptor', decorators: () => [lockInterceptor()] },
];

const FILE = {
  result: 'a file',
  wrap: (chunks: Chunks): unknown => new StreamableFile(Readable.from(chunks)),
};
const BODIES = [
  { result: 'a generator', wrap: (chunks: Chunks) => chunks },
  { result: 'a Response', wrap: (chunks: Chunks) => new Response(chunks as never) },
];

describe.each(IS_NEWEST_NEST ? [FILE, ...BODIES] : [FILE])('$result', ({ wrap }) => {
  describe.each(GUARDS)('of a route with $name', ({ decorators }) => {
    test.each(['at once', 'after an await'])(
      'keeps each lock until it commits a transaction that has begun %s',
      async (when) => {
        const [written, commit] = [new Gate(), new Gate()];
        async function* progress(): Chunks {
          if (when === 'after an await') await turns();
          const session = counter.begin();
          await app.locks.using('first', () => session.transaction.noteStatement());
          yield Buffer.from('one, ');
          await counter.add(session);
          written.open();
          await commit.opened;
          await counter.commit(session);
        }
        const app: App = await start(
          () => wrap(progress()),
          decorators(),
          { requestScope: true },
          'Express',
          [ManualCounter],
        );
        const counter = app.app.get(ManualCounter);
        const content = text(await app.download());
        await written.opened;
        const added = counter.add();
        await app.clock.advance(5_000);
        const held = await Promise.all(['first', 'counter'].map((key) => app.locks.inspect(key)));
        commit.open();
        await Promise.all([content, added]);
        expect([held.map(Boolean), counter.value, log.warn]).toEqual([[true, true], 2, []]);
        await until(app.isFree);
      },
    );

    test('can lock a key again, and keeps a lock without a statement, if it yields before its first lock', async () => {
      async function* progress(): Chunks {
        await turns();
        const session = counter.begin();
        for (const _ of [1, 2]) {
          yield Buffer.from('row, ');
          await counter.add(session);
        }
        await app.locks.using('without a statement', () => undefined);
        yield Buffer.from((await app.locks.inspect('without a statement')) ? 'held' : 'free');
        await counter.commit(session);
      }
      const app: App = await start(() => wrap(progress()), decorators(), { requestScope: true }, 'Express', [
        ManualCounter,
      ]);
      const counter = app.app.get(ManualCounter);
      expect([await text(await app.download()), counter.value, log.warn]).toEqual(['row, row, held', 2, []]);
    });

    test.each(['ends', 'loses its client'])(
      "keeps its lock with holdUntil: 'request' until it %s",
      async (how) => {
        const step = new Gate();
        async function* rows(): Chunks {
          await app.locks.using('row', { holdUntil: 'request' }, () => undefined);
          yield Buffer.from('one, ');
          await step.opened;
          yield Buffer.from('two');
        }
        const app: App = await start(() => wrap(rows()), decorators(), { requestScope: true });
        const body = (await app.download()).resume();
        if (how === 'loses its client') body.destroy();
        await turns();
        expect(await app.locks.inspect('row')).not.toBeNull();
        step.open();
        await until(app.isFree);
      },
    );
  });

  test.each([locked, lockInterceptor])(
    'keeps a store that it has entered before its first yield',
    async (guard) => {
      const tenants = new AsyncLocalStorage<string>();
      async function* rows(): Chunks {
        tenants.enterWith('acme');
        for (const _ of [1, 2, 3]) yield Buffer.from(`${await turns().then(() => tenants.getStore())} `);
      }
      const sentWith = async (decorator: MethodDecorator[]) =>
        text(await (await start(() => wrap(rows()), decorator)).download());
      const plain = await sentWith(guard === locked ? [] : [passThrough]);
      const guarded = await sentWith([guard()]);
      // Nest itself loses the store in some cases, in which the lock may still keep it.
      expect([plain, 'acme acme acme ']).toContain(guarded);
      if (guard === locked) expect(guarded).toBe('acme acme acme ');
    },
  );
});

test("an interceptor that reads a generator keeps its locks with holdUntil: 'request' until the request ends", async () => {
  async function* rows(): Chunks {
    yield app.locks.using('row', { holdUntil: 'request' }, () => Buffer.from('row'));
  }
  const collect = async (chunks: Readable): Promise<string> => {
    const content = await text(chunks);
    await turns();
    return `${content}: ${app.isFree() ? 'free' : 'held'}`;
  };
  const transaction = intercepted((_, next) => next.handle().pipe(mergeMap(collect)));
  const app: App = await start(rows, [transaction], { requestScope: true });
  expect([await text(await app.download()), app.isFree()]).toEqual(['row: held', true]);
});

test("a stream's transaction does not keep the lock of work that its handler has left behind", async () => {
  const [begun, commit] = [new Gate(), new Gate()];
  let counted: Promise<void> | undefined;
  async function* rows(): Chunks {
    await turns();
    const session = counter.begin();
    yield Buffer.from('one, ');
    await commit.opened;
    await counter.commit(session);
  }
  const run = (): unknown => ((counted = begun.opened.then(() => counter.add())), FILE.wrap(rows()));
  const app: App = await start(run, [], { requestScope: true }, 'Express', [ManualCounter]);
  const counter = app.app.get(ManualCounter);
  const content = text(await app.download());
  begun.open();
  await counted;
  expect(app.isFree()).toBe(true);
  commit.open();
  await content;
});

test('a branch of one step waits for the lock of a transaction in another branch', async () => {
  async function* progress(): Chunks {
    yield Buffer.from('one, ');
    await turns();
    await Promise.all([turns().then(() => counter.atOnce()), counter.plain()]);
  }
  const app: App = await start(() => FILE.wrap(progress()), [], { requestScope: true }, 'Express', [
    ManualCounter,
  ]);
  const counter = app.app.get(ManualCounter);
  await text(await app.download());
  expect([counter.value, log.warn]).toEqual([2, []]);
});

test('a branch of work that only reports to the stream waits for such a lock too', async () => {
  const report = new PassThrough();
  async function work(): Promise<void> {
    await turns();
    const reported = async (): Promise<void> => {
      await turns();
      const session = counter.begin();
      await counter.add(session);
      report.write('one, ');
      await turns();
      await counter.commit(session);
    };
    await Promise.all([
      reported(),
      until(() => !app.isFree())
        .then(() => turns())
        .then(() => counter.add()),
    ]);
    report.end();
  }
  const app: App = await start(
    () => (void work(), new StreamableFile(report)),
    [],
    { requestScope: true },
    'Express',
    [ManualCounter],
  );
  const counter = app.app.get(ManualCounter);
  await text(await app.download());
  expect([counter.value, log.warn]).toEqual([2, []]);
});

test('a step waits for the lock of a background transaction that is open across its yield', async () => {
  const [written, commit] = [new Gate(), new Gate()];
  async function record(): Promise<void> {
    await turns();
    const session = counter.begin();
    await counter.add(session);
    written.open();
    await commit.opened;
    await counter.commit(session);
  }
  async function* progress(): Chunks {
    void record();
    await written.opened;
    yield Buffer.from('one, ');
    const added = counter.add();
    await turns();
    commit.open();
    await added;
  }
  const app: App = await start(() => FILE.wrap(progress()), [], { requestScope: true }, 'Express', [
    ManualCounter,
  ]);
  const counter = app.app.get(ManualCounter);
  await text(await app.download());
  await until(app.isFree);
  expect([counter.value, log.warn]).toEqual([2, []]);
});

describe("while a stream is open, holdUntil: 'request'", () => {
  const lock = (app: App) => app.locks.using('k', { holdUntil: 'request' }, () => 'ran');

  test('is still refused in work that its handler has left behind', async () => {
    const [begun, stream] = [new Gate(), new PassThrough()];
    let outcome: Promise<string> | undefined;
    const run = (): StreamableFile => {
      outcome = begun.opened.then(() => lock(app)).catch(String);
      stream.write('one, ');
      return new StreamableFile(stream);
    };
    const app: App = await start(run, [], { requestScope: true });
    const content = text(await app.download());
    begun.open();
    expect(await outcome).toMatch(/no request or message handler is active/);
    stream.end();
    await content;
  });

  test.each([
    {
      unit: 'transaction',
      around: (work: () => Promise<unknown>) =>
        runTransaction({ connection: {} }, (call) => call.run({}, work)),
    },
    { unit: 'job', around: runAsBoundary },
  ])('ends with the $unit of a step', async ({ around }) => {
    const end = new Gate();
    async function* feed(): Chunks {
      await around(() => lock(app));
      yield Buffer.from('one, ');
      await end.opened;
    }
    const app: App = await start(() => FILE.wrap(feed()), [], { requestScope: true });
    const content = text(await app.download());
    expect(app.isFree()).toBe(true);
    end.open();
    await content;
  });

  if (IS_NEWEST_NEST)
    test('outlasts a client that leaves during the pull of a web stream', async () => {
      const [step, cancelled] = [new Gate(), new Gate()];
      const pull = async (stream: ReadableStreamDefaultController): Promise<void> => {
        await lock(app);
        stream.enqueue('one, ');
        await step.opened;
      };
      const run = () => new ReadableStream({ pull, cancel: () => cancelled.open() }, { highWaterMark: 0 });
      const app: App = await start(run, [], { requestScope: true });
      (await app.download()).destroy();
      await cancelled.opened;
      await turns();
      expect(app.isFree()).toBe(false);
      step.open();
      await until(app.isFree);
    });
});
