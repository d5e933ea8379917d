/** Compares each result of a method without a declared type, for each consumer, with that of the undecorated method. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import { Test } from '@nestjs/testing';
import {
  catchError,
  concat,
  concatMap,
  defer,
  EMPTY,
  forkJoin,
  from,
  isObservable,
  lastValueFrom,
  map,
  NEVER,
  Observable,
  of,
  repeat,
  retry,
  shareReplay,
  switchMap,
  take,
  timeout,
  toArray,
  type ObservableInput,
} from 'rxjs';
import {
  currentLease,
  LeaderOnly,
  Locked,
  LockModule,
  LockService,
  memory,
  MemoryServer,
  OncePerKey,
} from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { closeLater } from '../../support/apps/http-app.js';

type Result = ObservableInput<unknown>;
type Form = (work: () => Promise<number>) => Result;
/** @param pause outlasts the time for which a lock waits for the first subscriber */
type Consumer = (call: () => Result, pause: Observable<unknown>) => Observable<unknown>;

function fail(): never {
  throw new Error('planned');
}

const FORMS: Record<string, Form> = {
  'from(promise)': (work) => from(work()),
  'a cold Observable': (work) => defer(work),
  'a shared Observable': (work) => defer(work).pipe(shareReplay()),
  'several values': (work) => concat(of('first'), work(), of('last')),
  'no value': (work) => (void work(), EMPTY),
  'started work that fails': (work) => from(work()).pipe(map(fail)),
  'cold work that fails': (work) => defer(work).pipe(map(fail)),
  'an Observable of Observables': (work) => of(from(work())),
  'a Promise': (work) => work(),
  'a Promise of an array': (work) => work().then((count) => [count, count]),
};

const CONSUMERS: Record<string, Consumer> = {
  from: (call) => from(call()),
  switchMap: (call) => of(0).pipe(switchMap(call)),
  forkJoin: (call) => forkJoin([call()]).pipe(map(([last]) => last)),
  'take(1)': (call) => from(call()).pipe(take(1)),
  'a late concat': (call, pause) => concat(pause, call()),
  retry: (call) => from(call()).pipe(retry(1)),
};

/** These results could act on outdated checks, so their method is called again. The tests after the table cover that. */
const CALLED_AGAIN: Record<string, string[]> = {
  'several values': ['a late concat'],
  'started work that fails': ['a late concat', 'retry'],
};

async function start(guards: readonly MethodDecorator[], body: () => Result) {
  class Service {
    run() {
      return body();
    }
  }
  const descriptor = Object.getOwnPropertyDescriptor(Service.prototype, 'run') as PropertyDescriptor;
  for (const guard of guards) guard(Service.prototype, 'run', descriptor);
  Object.defineProperty(Service.prototype, 'run', descriptor);
  const clock = new ManualClock();
  const server = new MemoryServer({ clock });
  const imports = [LockModule.forRoot({ backend: memory({ server }), clock })];
  const app = closeLater(await Test.createTestingModule({ imports, providers: [Service] }).compile());
  await app.init();
  const pause = defer(() => clock.settle().then(() => clock.advance(2_000)));
  return { call: () => app.get(Service).run(), pause, locks: app.get(LockService), server, clock };
}

/** Lists the values, with those of an inner Observable as a nested list, and then any error. */
function collect(source: Observable<unknown>): Observable<unknown[]> {
  return source.pipe(
    concatMap((value) => (isObservable(value) ? collect(value) : of(value))),
    catchError((error: unknown) => of(String(error))),
    toArray(),
  );
}

let keys = 0;
const once = OncePerKey(() => `once:${keys}`, { within: '1h' });

describe.each([
  ['@Locked', [Locked('k')]],
  ['two @Locked', [Locked('inner'), Locked('outer')]],
  ['@OncePerKey', [once]],
  ['@OncePerKey above @Locked', [Locked('k'), once]],
  ['@LeaderOnly', [LeaderOnly()]],
  ['@LeaderOnly above @Locked', [Locked('k'), LeaderOnly()]],
] as [string, MethodDecorator[]][])('%s changes neither the values nor the work', (_guards, guards) => {
  test.each(Object.entries(FORMS))('of a method that returns %s', async (name, form) => {
    let runs = 0;
    const plain = (): Result => form(async () => ++runs);
    const { call, pause } = await start(guards, plain);
    for (const [consumer, consume] of Object.entries(CONSUMERS)) {
      if (CALLED_AGAIN[name]?.includes(consumer)) continue;
      const outcomeOf = async (method: () => Result) => {
        runs = 0;
        keys++;
        return { consumer, values: await lastValueFrom(collect(consume(method, pause))), runs };
      };
      expect(await outcomeOf(call)).toEqual(await outcomeOf(plain));
    }
  });
});

test('switchMap runs the Observable that a method returns in a Promise', async () => {
  const { call } = await start([Locked('k')], () => Promise.resolve(defer(() => of(currentLease()?.key))));
  expect(await lastValueFrom(of(0).pipe(switchMap(call)))).toBe('k');
});

test('the cold work of a late or further subscriber runs under a new lock', async () => {
  const { call, pause } = await start([Locked('k')], () => defer(() => of(currentLease()?.fence)));
  const result = call();
  await lastValueFrom(pause);
  expect((await lastValueFrom(collect(concat(result, result)))).map(Number)).toEqual([2, 3]);
});

describe.each([
  ['@Locked', [Locked('k')]],
  ['the inner of two @Locked', [Locked('k'), Locked('outer')]],
  ['the outer of two @Locked', [Locked('inner'), Locked('k')]],
  ['@Locked with two keys', [Locked(['a', 'k'])]],
])('a late subscriber, with %s,', (_name, guards) => {
  test.each([
    ['a value', of(1)],
    ['a Promise', from(Promise.resolve(1))],
  ])('does not act on %s after another holder has outdated its check', async (_source, price) => {
    let sales = 0;
    const { call, pause, locks } = await start(guards, () =>
      sales > 0 ? of('sold out') : price.pipe(map(() => ++sales)),
    );
    const other = defer(() => locks.using('k', () => ++sales));
    expect([await lastValueFrom(concat(pause, other, call())), sales]).toEqual(['sold out', 1]);
  });

  test.each<[string, (read: Promise<number>) => Observable<unknown>]>([
    ['from', from],
    ['forkJoin', (read) => forkJoin([read])],
  ])('does not act on a check in %s that another instance has outdated', async (_source, check) => {
    let sales = 0;
    const { call, pause, server, clock } = await start(guards, () =>
      check(Promise.resolve(sales)).pipe(map((sold) => (Number(sold) > 0 ? 'sold out' : ++sales))),
    );
    const rival = new LockService(memory({ server }), { clock });
    const other = defer(() => rival.using('k', () => ++sales).finally(() => rival.stop()));
    expect([await lastValueFrom(concat(pause, other, call())), sales]).toEqual(['sold out', 1]);
  });

  test.each<[string, object, (query: PromiseLike<number>) => Observable<unknown>]>([
    ['a thenable', {}, from],
    ['a Promise with its own then', Promise.resolve(), from],
    ['a value of the result', {}, (query) => of(query)],
    ['in an inner Observable', {}, (query) => of(from(query))],
  ])(
    'does not start a lazy query, which is %s, after its check is outdated',
    async (_form, query, observe) => {
      let sales = 0;
      const then = (resolve: (sold: number) => void) => Promise.resolve(++sales).then(resolve);
      const { call, pause, server, clock } = await start(guards, () => {
        const result =
          sales > 0 ? of('sold out') : observe(Object.assign(query, { then }) as PromiseLike<number>);
        from(Promise.resolve('an unrelated Promise')).subscribe();
        return result;
      });
      const rival = new LockService(memory({ server }), { clock });
      const other = defer(() => rival.using('k', () => ++sales).finally(() => rival.stop()));
      expect([await lastValueFrom(concat(pause, other, call())), sales]).toEqual(['sold out', 1]);
    },
  );

  test('does not repeat a started Promise after another holder', async () => {
    const fences: unknown[] = [];
    const book = async (): Promise<number> => fences.push(currentLease()?.fence);
    const { call, pause, locks } = await start(guards, () => from(book()));
    const other = defer(() => locks.using('k', () => undefined));
    expect([await lastValueFrom(concat(pause, other, call())), fences.length]).toEqual([1, 1]);
  });

  test('reaches the new lock through a lease that the method has kept', async () => {
    const { call, pause } = await start(guards, () => {
      const lease = currentLease()!;
      return defer(async () => {
        lease.assertHeld();
        await lease.extend('1m');
        return [lease.held, lease.signal === currentLease()?.signal, lease.fence === currentLease()?.fence];
      });
    });
    expect(await lastValueFrom(concat(pause, call()))).toEqual([true, true, true]);
  });

  test.each(['signal', 'fence'] as const)('does not work with the %s of the first lock', async (member) => {
    const read = (): unknown => currentLease()![member];
    const { call, pause } = await start(guards, () => of(read()).pipe(map((value) => value === read())));
    expect(await lastValueFrom(concat(pause, call()))).toBe(true);
  });
});

describe('the checks of a method run again under the new lock', () => {
  test.each<[string, Observable<unknown>, Consumer]>([
    ['a failure', defer(fail), (call) => from(call()).pipe(retry(1))],
    ['a late failure', defer(fail), (call, pause) => concat(pause, from(call()).pipe(retry(1)))],
    [
      'a rejected value',
      of(503),
      (call) =>
        from(call()).pipe(
          map((value) => (value === 503 ? fail() : value)),
          retry(1),
        ),
    ],
    [
      'a rejected Promise',
      defer(() => of(Promise.resolve().then(fail))),
      (call) =>
        from(call()).pipe(
          concatMap(async (value) => value),
          retry(1),
        ),
    ],
    ['a timeout', NEVER, (call) => from(call()).pipe(timeout(20), retry(50))],
  ])('for a retry after %s', async (_name, first, consume) => {
    let calls = 0;
    const { call, pause } = await start([Locked('k')], () => (++calls === 1 ? first : of('already paid')));
    expect(await lastValueFrom(consume(call, pause))).toBe('already paid');
  });

  test('for each further subscription, also after a late one', async () => {
    let calls = 0;
    const { call, pause } = await start([Locked('k')], () => of(++calls));
    const polling = from(call()).pipe(repeat(3), toArray());
    expect(await lastValueFrom(concat(pause, polling))).toEqual([1, 2, 3]);
  });

  test('for a late subscriber, if they are asynchronous', async () => {
    let calls = 0;
    const { call, pause } = await start([Locked('k')], () => Promise.resolve(of(++calls)));
    expect(await lastValueFrom(concat(pause, await (call() as Promise<Observable<number>>)))).toBe(2);
  });

  test('after the first lock was lost', async () => {
    let calls = 0;
    const { call, locks } = await start([Locked('k')], () => of(++calls));
    const result = await (call() as Promise<Observable<number>>);
    await locks.forceRelease('k');
    await nextTurn();
    expect(await lastValueFrom(result)).toBe(2);
  });
});

test('each call is watched whatever the previous one has returned, and RxJS is unchanged afterwards', async () => {
  const isHooked = (): boolean => Object.hasOwn(Observable, Symbol.hasInstance);
  const results: Result[] = [Promise.resolve(), of(1), of(1)];
  const watched: boolean[] = [];
  const { call } = await start([Locked('k')], () => results[watched.push(isHooked()) - 1] ?? EMPTY);
  for (const _ of results) {
    await lastValueFrom(from(call()));
    expect(isHooked()).toBe(false);
  }
  expect(watched).toEqual([true, true, true]);
});
