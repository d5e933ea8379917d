/** Guarded code that returns an Observable without declaring that type. */
import { setImmediate } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import { Controller, Get, Injectable, mixin, UseGuards, type ModuleMetadata } from '@nestjs/common';
import { ExternalContextCreator } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import {
  connectable,
  defer,
  isObservable,
  lastValueFrom,
  map,
  Observable,
  of,
  ReplaySubject,
  Subject,
} from 'rxjs';
import {
  currentLease,
  LeaderOnly,
  LeaderService,
  Locked,
  LockConfigurationError,
  LockModule,
  LockService,
  OncePerKey,
} from 'nestjs-interlock';
import { closeLater, serve } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { until } from '../../support/gate.js';

const log = recordLog();
const hour = { within: '1h' } as const;
const returns = (type: unknown): MethodDecorator => Reflect.metadata('design:returntype', type);

const GUARDS: Record<string, () => MethodDecorator[]> = {
  '@Locked': () => [Locked('k')],
  'two @Locked': () => [Locked('outer'), Locked('k')],
  '@OncePerKey': () => [OncePerKey('k', hour)],
  '@OncePerKey above @Locked': () => [OncePerKey('k', hour), Locked('k')],
  '@LeaderOnly': () => [LeaderOnly()],
  '@LeaderOnly above @Locked': () => [LeaderOnly(), Locked('k')],
};

/** @param decorators from top to bottom */
function subject(decorators: MethodDecorator[], body: (...args: never[]) => unknown) {
  @Controller()
  class Subject {
    run(...args: unknown[]): unknown {
      return body(...(args as never[]));
    }
  }
  const { prototype } = Subject;
  const descriptor = Object.getOwnPropertyDescriptor(prototype, 'run');
  Object.defineProperty(prototype, 'run', Reflect.decorate(decorators, prototype, 'run', descriptor));
  return Subject;
}

async function start(metadata: ModuleMetadata = {}) {
  const module = await Test.createTestingModule({ imports: [LockModule.forRoot()], ...metadata }).compile();
  return closeLater(module).init();
}

/** Cold work, which notes for each run whether it had a lock. */
function coldWork() {
  const runs: (boolean | undefined)[] = [];
  return { runs, source: defer(async () => (runs.push(currentLease()?.held), 'done')) };
}

/** Starts at once, like `ClientProxy.emit()`. */
function emit(source: Observable<string>): Observable<string> {
  const result = connectable(source, { connector: () => new ReplaySubject(), resetOnDisconnect: false });
  result.connect();
  return result;
}

describe.each(Object.entries(GUARDS))('a method with %s', (_name, guards) => {
  test.each([
    ['an inferred type', undefined],
    ['the type Promise', Promise],
    ['a type that `import type` has erased', Object],
    ['the type Subject', Subject],
  ])('and %s rejects without subscribing, and keeps no lock', async (_form, type) => {
    const { runs, source } = coldWork();
    let calls = 0;
    const Subject = subject([...guards(), returns(type)], () => (calls++, source));
    const app = await start({ providers: [Subject] });
    const result = app.get(Subject).run();
    expect([Object.getPrototypeOf(result), isObservable(result)]).toEqual([Promise.prototype, false]);
    await expect(result).rejects.toThrow(LockConfigurationError);
    await expect(result).rejects.toThrow(
      /Subject\.run .* Declare the return type Observable.* lastValueFrom/,
    );
    await expect(result).rejects.not.toThrow(/metadata/);
    const locks = app.get(LockService);
    expect([calls, runs, await locks.inspect('k'), await locks.inspectOnce('k')]).toEqual([
      1,
      [],
      null,
      null,
    ]);
  });

  test('names missing decorator metadata as the cause', async () => {
    const Subject = subject(guards(), () => of(1));
    const app = await start({ providers: [Subject] });
    await expect(app.get(Subject).run()).rejects.toThrow(/emits no decorator metadata.* lastValueFrom/);
  });

  test('passes on a result that needs no subscriber', async () => {
    const { runs, source } = coldWork();
    const Subject = subject(guards(), () => emit(source));
    const app = await start({ providers: [Subject] });
    const result = (await app.get(Subject).run()) as Observable<string>;
    expect([await lastValueFrom(result), runs, log.warn]).toEqual(['done', [true], []]);
  });

  test('covers the result of a route, but rejects a direct call of that route', async () => {
    const { runs, source } = coldWork();
    const Subject = subject([Get(), ...guards()], () => source);
    const { app, url } = await serve({ imports: [LockModule.forRoot()], controllers: [Subject] });
    await expect(app.get(Subject).run()).rejects.toThrow(LockConfigurationError);
    expect([await (await fetch(url)).text(), runs]).toEqual(['done', [true]]);
  });

  test('covers the result of a route whose class was renamed, as by mixin()', async () => {
    const { runs, source } = coldWork();
    const Subject = mixin(subject([Get(), ...guards()], () => source));
    const { url } = await serve({ imports: [LockModule.forRoot()], controllers: [Subject] });
    expect([await (await fetch(url)).text(), runs]).toEqual(['done', [true]]);
  });

  test('covers the result of a route that overrides it and calls super', async () => {
    const { runs, source } = coldWork();
    @Controller()
    class Routes extends subject(guards(), () => source) {
      @Get()
      override run(): unknown {
        return super.run();
      }
    }
    const { url } = await serve({ imports: [LockModule.forRoot()], controllers: [Routes] });
    expect([await (await fetch(url)).text(), runs]).toEqual(['done', [true]]);
  });

  test('covers the result of a handler that Nest knows only by an unnamed wrapper, as under tracing', async () => {
    const { runs, source } = coldWork();
    const Subject = subject(guards(), () => source);
    const app = await start({ providers: [Subject] });
    const instance = app.get(Subject);
    const handler = app.get(ExternalContextCreator).create(instance, () => instance.run(), 'run');
    expect([await handler(), runs]).toEqual(['done', [true]]);
  });

  test('rejects a call by another route of its class', async () => {
    const { runs, source } = coldWork();
    @Controller()
    class Routes extends subject(guards(), () => source) {
      @Get()
      async other(): Promise<void> {
        await this.run();
      }
    }
    const { url } = await serve({ imports: [LockModule.forRoot()], controllers: [Routes] });
    expect([(await fetch(url)).status, runs]).toEqual([500, []]);
  });

  test('logs the error for a caller that never awaits the Promise, and leaves no unhandled rejection', async () => {
    const Subject = subject(guards(), () => of(1));
    const app = await start({ providers: [Subject] });
    void app.get(Subject).run();
    await until(() => log.error.length > 0);
    await setImmediate();
    expect(log.error).toEqual([expect.stringContaining('returned an Observable without declaring')]);
  });

  test("covers the result of another library's handler", async () => {
    const { runs, source } = coldWork();
    const Subject = subject(guards(), () => source);
    const app = await start({ providers: [Subject] });
    const instance = app.get(Subject);
    const handler = app.get(ExternalContextCreator).create(instance, Reflect.get(instance, 'run'), 'run');
    expect([await handler(), runs]).toEqual(['done', [true]]);
  });

  test('fails the request of a guard that returns its result', async () => {
    const Quota = subject(guards(), () => of(false));
    let reports = 0;
    @Injectable()
    class QuotaGuard {
      canActivate(): unknown {
        return app.get(Quota).run();
      }
    }
    const Reports = subject([Get(), UseGuards(QuotaGuard)], () => ++reports);
    const { app, url } = await serve({
      imports: [LockModule.forRoot()],
      controllers: [Reports],
      providers: [Quota],
    });
    expect([(await fetch(url)).status, reports]).toEqual([500, 0]);
  });

  test('returns an Observable if it declares that of another copy of RxJS', async () => {
    class OtherObservable {
      lift(): void {}
      subscribe(): void {}
    }
    const { runs, source } = coldWork();
    const Subject = subject([...guards(), returns(OtherObservable)], () => source);
    const app = await start({ providers: [Subject] });
    expect([await lastValueFrom(app.get(Subject).run() as Observable<string>), runs]).toEqual([
      'done',
      [true],
    ]);
  });
});

test('a method that declares an Observable returns one for the request stream of gRPC too', async () => {
  const messages = Object.assign(of('a'), { drainBuffer: () => undefined });
  const Subject = subject([Locked('k'), returns(Observable)], (stream: Observable<string>) => stream);
  const app = await start({ providers: [Subject] });
  const result = app.get(Subject).run(messages) as Observable<string>;
  expect(await lastValueFrom(result.pipe(map((text) => text.toUpperCase())))).toBe('A');
});

type Run = (app: Awaited<ReturnType<typeof start>>, callback: () => unknown) => Promise<unknown>;

describe.each<[string, Run]>([
  ['using', (app, callback) => app.get(LockService).using('k', callback)],
  ['wrap', (app, callback) => app.get(LockService).wrap(callback, 'k')()],
  ['LeaderService.wrap', (app, callback) => app.get(LeaderService).wrap(callback)()],
])('%s', (_name, run) => {
  test('rejects an Observable without subscribing, and keeps no lock', async () => {
    const { runs, source } = coldWork();
    const app = await start();
    const result = run(app, () => source);
    await expect(result).rejects.toThrow(LockConfigurationError);
    await expect(result).rejects.toThrow(/returned an Observable.* Await lastValueFrom\(\)/);
    const locks = app.get(LockService);
    expect([runs, await locks.inspect('k'), await locks.inspectOnce('k')]).toEqual([[], null, null]);
  });

  test('passes on a result that needs no subscriber', async () => {
    const { runs, source } = coldWork();
    const result = (await run(await start(), () => emit(source))) as Observable<string>;
    expect([await lastValueFrom(result), runs, log.warn]).toEqual(['done', [true], []]);
  });
});

test("using passes an Observable on with holdUntil: 'request', which keeps the lock for it", async () => {
  const locks = (await start()).get(LockService);
  const isLocked = defer(async () => (await locks.inspect('k')) !== null);
  const work = async () => lastValueFrom(await locks.using('k', { holdUntil: 'request' }, () => isLocked));
  expect(await locks.scope(work)).toBe(true);
});

test('once holds its key for the subscriber of an Observable, and then skips a duplicate', async () => {
  const { runs, source } = coldWork();
  const locks = (await start()).get(LockService);
  expect(await lastValueFrom((await locks.once('k', hour, () => source))!)).toBe('done');
  expect([await locks.once('k', hour, () => source), runs]).toEqual([undefined, [true]]);
});
