/** A `finalize` callback of the application throws while RxJS tears a request's subscription down. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import {
  Controller,
  Get,
  UseInterceptors,
  type CallHandler,
  type DynamicModule,
  type NestInterceptor,
} from '@nestjs/common';
import {
  LeaderOnly,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  OncePerKey,
  OncePerKeyInterceptor,
} from 'nestjs-interlock';
import { config, finalize, map, Observable, of, share, throwError, timeout, timer } from 'rxjs';
import { serve } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { realProcess } from '../../support/real-process.js';
import { until } from '../../support/until.js';

recordLog();
const escaped: string[] = [];
const note = (error: unknown): void => void escaped.push(String(error));
beforeAll(() => {
  config.onUnhandledError = note;
  realProcess.on('unhandledRejection', note).on('uncaughtException', note);
});
afterAll(() => {
  config.onUnhandledError = null;
  realProcess.off('unhandledRejection', note).off('uncaughtException', note);
});

let teardowns = 0;
const failingTeardown = <T>() =>
  finalize<T>(() => {
    teardowns++;
    throw new TypeError('no user');
  });
const interceptor = (pipe: (source: Observable<unknown>) => Observable<unknown>): NestInterceptor => ({
  intercept: (_context, next: CallHandler) => pipe(next.handle()),
});
const accessLog = (): MethodDecorator => UseInterceptors(interceptor(failingTeardown()));
const asyncAccessLog = (): MethodDecorator =>
  UseInterceptors({ intercept: async (_context, next) => next.handle().pipe(failingTeardown()) });
const deadline = (): MethodDecorator => UseInterceptors(interceptor(timeout(5)));

const GUARDS: Record<string, () => MethodDecorator[]> = {
  'no guard': () => [],
  '@Locked': () => [Locked('k')],
  "holdUntil: 'request'": () => [Locked('k', { holdUntil: 'request' })],
  '@OncePerKey': () => [OncePerKey('k', { within: '1h' })],
  '@LeaderOnly': () => [LeaderOnly()],
  LockInterceptor: () => [UseInterceptors(LockInterceptor.on('k'))],
  OncePerKeyInterceptor: () => [UseInterceptors(OncePerKeyInterceptor.on('k', { within: '1h' }))],
};

interface Route {
  readonly handler: () => unknown;
  /** The interceptors outside and inside the guard. */
  readonly outer?: () => MethodDecorator[];
  readonly inner?: () => MethodDecorator[];
  readonly isDeclared?: boolean;
  readonly status: number;
}

const slow = (): Observable<string> => timer(30).pipe(map(() => 'done'));
const failing = (): Observable<never> => throwError(() => new Error('declined'));
const RESULTS: Record<string, Pick<Route, 'handler' | 'status'>> = {
  'a Promise': { handler: async () => 'done', status: 200 },
  'a rejection': { handler: () => Promise.reject(new Error('declined')), status: 500 },
  'an Observable': { handler: slow, status: 200 },
};
const SOURCES: Record<string, readonly [() => Observable<unknown>, number]> = {
  synchronous: [() => of('done'), 200],
  slow: [slow, 200],
  failing: [failing, 500],
};

const ROUTES: [string, Route][] = [
  ...Object.entries(RESULTS).flatMap(([name, result]): [string, Route][] => [
    [`an outer interceptor of ${name}`, { ...result, outer: () => [accessLog()] }],
    [`an inner interceptor of ${name}`, { ...result, inner: () => [accessLog()] }],
  ]),
  ...[true, false].flatMap((isDeclared): [string, Route][] => {
    const kind = isDeclared ? 'a declared' : 'an undeclared';
    const handler = () => slow().pipe(failingTeardown());
    return [
      ...Object.entries(SOURCES).map(([name, [source, status]]): [string, Route] => [
        `${kind} ${name} Observable`,
        { handler: () => source().pipe(failingTeardown()), isDeclared, status },
      ]),
      [
        `${kind} Observable under an outer timeout`,
        { handler, isDeclared, outer: () => [deadline()], status: 500 },
      ],
      [
        `${kind} Observable under an inner timeout`,
        { handler, isDeclared, inner: () => [deadline()], status: 500 },
      ],
    ];
  }),
  ['an async interceptor', { handler: slow, outer: () => [asyncAccessLog()], status: 200 }],
  [
    'an interceptor inside a timeout',
    { handler: () => sleep(30), outer: () => [deadline(), accessLog()], status: 500 },
  ],
  [
    'an interceptor around a timeout',
    { handler: () => sleep(30), outer: () => [accessLog(), deadline()], status: 500 },
  ],
];

describe.each(Object.entries(GUARDS))('with %s', (guard, guards) => {
  test.each(ROUTES)('a failing teardown of %s is not thrown, and leaves no lock', async (_, route) => {
    @Controller()
    class Api {
      run(): unknown {
        return route.handler();
      }
    }
    if (route.isDeclared) Reflect.defineMetadata('design:returntype', Observable, Api.prototype, 'run');
    // Decorators apply from last to first, and the first interceptor to be applied is the outermost.
    const decorators = [...(route.outer?.() ?? []), ...guards(), ...(route.inner?.() ?? []), Get()].reverse();
    const method = Object.getOwnPropertyDescriptor(Api.prototype, 'run');
    Object.defineProperty(Api.prototype, 'run', Reflect.decorate(decorators, Api.prototype, 'run', method));
    const { app, get } = await serve({ imports: [LockModule.forRoot()], controllers: [Api] });
    escaped.length = teardowns = 0;

    const { status } = await get('/');
    const held = guard === '@LeaderOnly' ? 1 : 0;
    await until(() => teardowns > 0 && app.get(LockService).gauges.held === held, 'the lock is released');
    // RxJS reports an unhandled error from a timer.
    await sleep(10);
    expect([status, escaped]).toEqual([route.status, []]);
  });
});

test('the protection does not delay the subscription to the hot Observable of an async interceptor', async () => {
  const eager: NestInterceptor = {
    intercept: async (_context, next) => {
      const shared = next.handle().pipe(share());
      shared.subscribe();
      return shared;
    },
  };
  const runsWith = async (imports: DynamicModule[]): Promise<number> => {
    let runs = 0;
    @Controller()
    class Api {
      @Get()
      @UseInterceptors(eager)
      async run(): Promise<number> {
        return ++runs;
      }
    }
    const { get } = await serve({ imports, controllers: [Api] });
    await get('/');
    return runs;
  };
  expect([await runsWith([]), await runsWith([LockModule.forRoot()])]).toEqual([1, 1]);
});
