import { setImmediate } from 'node:timers/promises';
import { beforeEach, expect, test } from '@jest/globals';
import { Controller, Post, UseInterceptors, type CallHandler, type NestInterceptor } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import {
  catchError,
  defer,
  forkJoin,
  lastValueFrom,
  of,
  retry,
  Subject,
  takeUntil,
  timeout as timeoutOperator,
  type Observable,
} from 'rxjs';
import {
  LockExceptionFilter,
  LockInterceptor,
  LockModule,
  LockService,
  memory,
  OncePerKeyInterceptor,
} from 'nestjs-interlock';
import { serve, type HttpApp } from '../../support/apps/http-app.js';
import { inTransaction } from '../../support/apps/instances.js';
import { Gate, until } from '../../support/gate.js';

const once = OncePerKeyInterceptor.on('checkout:<headers.user>:<body.cart>', {
  within: '10m',
  onDuplicate: 'throw',
});
const failure = new Error('the checkout failed');
const around = (wrap: (handler: Observable<unknown>) => Observable<unknown>): NestInterceptor => ({
  intercept: (_context, next: CallHandler) => wrap(defer(() => next.handle())),
});

let runs: number;
let work: () => unknown;
let commit: () => unknown;
let deadline: Subject<never>;
const timeout = around((handler) => handler.pipe(takeUntil(deadline)));
const transaction = around((handler) =>
  defer(() => inTransaction(() => lastValueFrom(handler).then(async (result) => (await commit(), result)))),
);

beforeEach(() => {
  runs = 0;
  deadline = new Subject();
  work = () => 'ordered';
  commit = () => undefined;
});

async function shop(...interceptors: Parameters<typeof UseInterceptors>) {
  @Controller()
  class Shop {
    @Post()
    @UseInterceptors(...interceptors)
    async checkout(): Promise<unknown> {
      runs++;
      return work();
    }
  }
  const http: HttpApp = await serve({
    imports: [LockModule.forRoot({ backend: memory(), wait: '1m' })],
    controllers: [Shop],
    providers: [{ provide: APP_FILTER, useClass: LockExceptionFilter }],
  });
  const locks = http.app.get(LockService);
  const click = (user = 'ada') => http.post('/', { cart: 7 }, { user });
  const outcome = async (): Promise<string> => {
    await until(() => locks.gauges.held === 0);
    return (await locks.inspectOnce('checkout:ada:7'))?.state ?? 'free';
  };
  return { click, outcome, locks };
}

test('a double click creates one order and a 409 with its own code', async () => {
  const { click } = await shop(once);
  const replies = (await Promise.all([click(), click(), click('bob')])).map(({ status, body }) => ({
    status,
    body,
  }));
  expect(replies.filter(({ status }) => status === 201)).toHaveLength(2);
  expect(replies).toContainEqual({
    status: 409,
    body: {
      statusCode: 409,
      error: 'LockDuplicateError',
      code: 'LOCK_DUPLICATE',
      message: 'This has already been done.',
    },
  });
  expect(runs).toBe(2);
});

test.each([
  ['alone', [once]],
  [
    'with an interceptor that turns its error into a response',
    [once, around((handler) => handler.pipe(catchError(() => of('sorry'))))],
  ],
])('a handler that fails is not done, %s', async (_name, interceptors) => {
  const { click, outcome } = await shop(...interceptors);
  work = () => Promise.reject(failure);
  await click();
  expect(await outcome()).toBe('free');
});

test('the last attempt of a retried handler counts', async () => {
  const { click, outcome } = await shop(
    once,
    around((handler) => handler.pipe(retry(1))),
    transaction,
  );
  work = () => (runs === 1 ? Promise.reject(failure) : 'ordered');
  expect([(await click()).status, await outcome()]).toEqual([201, 'done']);
});

test('an abandoned attempt that fails after its retry has succeeded leaves the work done', async () => {
  const { click, outcome } = await shop(
    once,
    around((handler) => handler.pipe(timeoutOperator({ first: 1, with: () => handler }))),
  );
  const abandoned = new Subject<never>();
  work = () => (runs === 1 ? abandoned : of('ordered'));
  const response = click();
  await until(() => runs === 2);
  await setImmediate();
  abandoned.error(failure);
  expect([(await response).status, await outcome()]).toEqual([201, 'done']);
});

test.each([60_000, 1])(
  'a failure of one of two parallel calls frees the key, with a timeout of %i ms',
  async (first) => {
    let isIgnored = false;
    const { click, outcome } = await shop(
      once,
      around((handler) =>
        forkJoin([
          handler.pipe(
            timeoutOperator({ first }),
            catchError(() => ((isIgnored = true), of('ignored'))),
          ),
          handler,
        ]),
      ),
    );
    const failing = new Subject<never>();
    work = () => (runs === 1 ? failing : of('ordered'));
    const response = click();
    await until(() => runs === 2 && failing.observed && (first > 1 || isIgnored));
    failing.error(failure);
    expect([(await response).status, await outcome()]).toEqual([201, 'free']);
  },
);

test('a handler that an inner lock has skipped is not done', async () => {
  const { click, outcome, locks } = await shop(once, LockInterceptor.on('busy', { wait: 0, onBusy: 'skip' }));
  await locks.using('busy', () => click());
  expect([runs, await outcome()]).toEqual([0, 'free']);
});

test('a handler that an inner interceptor answers for is not done', async () => {
  const cache = around(() => of('cached'));
  const { click, outcome } = await shop(once, cache);
  await click();
  expect([runs, await outcome()]).toEqual([0, 'free']);
});

test.each([
  ['outside', [transaction, once]],
  ['inside', [once, transaction]],
])('the commit of a transaction interceptor %s it decides', async (_name, interceptors) => {
  const { click, outcome } = await shop(...interceptors);
  commit = () => Promise.reject(failure);
  expect([(await click()).status, await outcome()]).toEqual([500, 'free']);
  commit = () => undefined;
  expect([(await click()).status, await outcome()]).toEqual([201, 'done']);
});

test.each([
  ['outside it, and succeeds', [timeout, once], true, 'done'],
  ['inside it, and succeeds', [once, timeout], true, 'done'],
  ['outside it, and fails', [timeout, once], false, 'free'],
  ['inside it, and fails', [once, timeout], false, 'free'],
  ['that has rolled back its transaction', [once, transaction, timeout], true, 'free'],
])('a handler outlasts a timeout %s', async (_name, interceptors, succeeds, expected) => {
  const { click, outcome, locks } = await shop(...interceptors);
  const gate = new Gate<unknown>();
  work = () => gate.opened;
  const reply = click();
  await until(() => runs === 1);
  deadline.error(new Error('timeout'));
  expect((await reply).status).toBe(500);
  expect(await locks.inspectOnce('checkout:ada:7')).toMatchObject({ state: 'running' });
  gate.open(succeeds ? 'ordered' : Promise.reject(failure));
  expect(await outcome()).toBe(expected);
});

test('a backend that cannot keep the marker fails the startup', async () => {
  @Controller()
  @UseInterceptors(once)
  class Shop {}
  const backend = memory();
  Object.assign(backend, { traits: { ...backend.traits, maxLingerMs: 1_000 } });
  await expect(serve({ imports: [LockModule.forRoot({ backend })], controllers: [Shop] })).rejects.toThrow(
    /keeps a marker for at most/,
  );
});
