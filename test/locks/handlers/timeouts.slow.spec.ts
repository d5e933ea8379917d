/** Work that continues after a timeout interceptor has responded. A Subject stands for a remote service. */
import { describe, expect, test } from '@jest/globals';
import { UseInterceptors } from '@nestjs/common';
import {
  asyncScheduler,
  BehaviorSubject,
  concatMap,
  defer,
  finalize,
  first,
  forkJoin,
  lastValueFrom,
  map,
  mergeMap,
  of,
  share,
  firstValueFrom,
  from,
  retry,
  Subject,
  subscribeOn,
  takeUntil,
  timeout,
  timer,
  type MonoTypeOperatorFunction,
  type OperatorFunction,
  Observable,
} from 'rxjs';
import { Locked, LockInterceptor, OncePerKey, OncePerKeyInterceptor } from 'nestjs-interlock';
import { provideLocks } from 'nestjs-interlock/testing';
import { until } from '../../support/gate.js';
import { variants } from '../../support/variants.js';
import { log, outcomeOf } from '../once/transport-table.js';
import { EVENT, EXPRESS, GATEWAY, HTTP, MESSAGE, serveHandler, type Carrier } from '../once/transports.js';

const TTL_MS = 30_000;
const hour = { within: '1h' } as const;
const CARRIERS = [...HTTP, MESSAGE, EVENT, GATEWAY];
const lockInterceptor = UseInterceptors(LockInterceptor.on('k'));
const onceInterceptor = UseInterceptors(OncePerKeyInterceptor.on('k', hour));

const piping = (operator: MonoTypeOperatorFunction<unknown>): MethodDecorator =>
  UseInterceptors({ intercept: (_, next) => next.handle().pipe(operator) });

interface Setup {
  readonly name: string;
  readonly decorators: (interceptor: MethodDecorator) => MethodDecorator[];
  readonly isObservable?: false;
  readonly isOnce?: true;
}

const SETUPS: readonly Setup[] = [
  { name: '@Locked', decorators: (other) => [other, Locked('k')] },
  { name: '@Locked on an async method', decorators: (other) => [other, Locked('k')], isObservable: false },
  { name: 'LockInterceptor after it', decorators: (other) => [other, lockInterceptor] },
  { name: 'LockInterceptor before it', decorators: (other) => [lockInterceptor, other] },
  { name: '@OncePerKey', decorators: (other) => [other, OncePerKey('k', hour)], isOnce: true },
  { name: 'OncePerKeyInterceptor after it', decorators: (other) => [other, onceInterceptor], isOnce: true },
  { name: 'OncePerKeyInterceptor before it', decorators: (other) => [onceInterceptor, other], isOnce: true },
];

async function begin(carrier: Carrier, { decorators, isObservable }: Setup) {
  const [remote, deadline] = [new Subject<string>(), new Subject<never>()];
  const handler = { isObservable: isObservable ?? true, run: () => remote };
  const app = await serveHandler(carrier, handler, decorators(piping(takeUntil(deadline))));
  const sent = app.client.send();
  await until(() => remote.observed);
  const timeOut = async (): Promise<boolean | undefined> => {
    deadline.error(new Error('timeout'));
    await app.clock.settle();
    return sent;
  };
  return { ...app, remote, timeOut };
}

describe.each(SETUPS.map((setup, index) => ({ ...setup, index })))('a timeout with $name', (setup) => {
  test.each(variants(CARRIERS, setup.index % CARRIERS.length))(
    'responds at once on $name, and the work keeps its key until it ends',
    async (carrier) => {
      const { remote, timeOut, locks, clock } = await begin(carrier, setup);
      expect(await timeOut()).not.toBe(true);
      await clock.advance(TTL_MS - 1);
      expect([remote.observed, locks.gauges.held]).toEqual([true, 1]);
      remote.next('paid');
      remote.complete();
      await clock.settle();
      expect([locks.gauges.held, await outcomeOf(locks)]).toEqual([0, setup.isOnce ? 'done' : 'free']);
      expect(log.warn).toEqual([]);
    },
  );

  test('gives up work that never ends after one TTL, with one warning', async () => {
    const { remote, timeOut, locks, clock } = await begin(EXPRESS, setup);
    await timeOut();
    await clock.advance(TTL_MS);
    expect([remote.observed, locks.gauges.held, await outcomeOf(locks)]).toEqual([false, 0, 'free']);
    expect(log.warn).toEqual([
      expect.stringMatching(/Host.run was still running 30000 ms after.* give the call itself a timeout/),
    ]);
    expect(log.warn[0]).not.toContain('atMost');
  });

  test('frees the key without a warning if the call has a timeout of its own', async () => {
    const remote = new Subject<string>();
    const handler = { isObservable: setup.isObservable ?? true, run: () => remote.pipe(timeout(20)) };
    const { client, locks } = await serveHandler(EXPRESS, handler, setup.decorators(piping(timeout(10))));
    expect(await client.send()).toBe(false);
    await until(() => locks.gauges.held === 0);
    expect([remote.observed, log.warn]).toEqual([false, []]);
  });

  test("keeps the request's locks, and lets the work acquire more", async () => {
    const [remote, deadline] = [new Subject<string>(), new Subject<never>()];
    const reserve = (key: string): Promise<string> => locks.using(key, { holdUntil: 'request' }, () => key);
    const run = () =>
      from(reserve('early')).pipe(
        // The Promise restores the request's async context, which a Subject does not.
        concatMap(() => firstValueFrom(remote)),
        concatMap(reserve),
        concatMap(() => remote),
      );
    const handler = { isObservable: setup.isObservable ?? true, run };
    const decorators = setup.decorators(piping(takeUntil(deadline)));
    const { client, locks, clock } = await serveHandler(EXPRESS, handler, decorators, {});
    const sent = client.send();
    await until(() => remote.observed);
    deadline.error(new Error('timeout'));
    expect(await sent).toBe(false);
    remote.next('late');
    await clock.settle();
    expect(locks.gauges.held).toBe(3);
    remote.complete();
    await clock.settle();
    expect([locks.gauges.held, log.warn]).toEqual([0, []]);
  });

  test('ends a stream at once', async () => {
    const { remote, timeOut, locks } = await begin(GATEWAY, setup);
    remote.next('tick');
    await timeOut();
    expect([remote.observed, locks.gauges.held, log.warn]).toEqual([false, 0, []]);
  });
});

test.each(SETUPS.filter(({ isOnce }) => !isOnce))(
  'an interceptor that takes the first value of an endless Observable ends the lock of $name',
  async ({ decorators, isObservable }) => {
    const price = new BehaviorSubject(7);
    const handler = { isObservable: isObservable ?? true, run: () => price };
    const { client, locks, clock } = await serveHandler(EXPRESS, handler, decorators(piping(first())));
    expect(await client.send()).toBe(true);
    await clock.settle();
    expect([price.observed, locks.gauges.held]).toEqual([false, 0]);
  },
);

/** Times out a first attempt that waits for `remote`, and retries it. Each attempt charges once it has its price. */
async function retryAfterTimeout(
  guards: MethodDecorator[],
  getPrice: (remote: Observable<string>) => Observable<unknown>,
  step: (charge: () => Promise<string>) => OperatorFunction<unknown, unknown> = concatMap,
) {
  const [remote, deadline] = [new Subject<string>(), new Subject<void>()];
  const expiry = deadline.pipe(concatMap(() => Promise.reject(new Error('timeout'))));
  const counts = { attempts: 0, charges: 0 };
  const run = (): Observable<unknown> =>
    getPrice(++counts.attempts === 1 ? remote : of('price')).pipe(
      step(async () => `charge ${++counts.charges}`),
    );
  const retrying = piping((source) => source.pipe(takeUntil(expiry), retry(1)));
  const { client, locks, clock } = await serveHandler(EXPRESS, { isObservable: true, run }, [
    ...guards,
    retrying,
  ]);
  const sent = client.send();
  await until(() => remote.observed);
  deadline.next();
  return { remote, sent, locks, clock, counts };
}

/** Like `client.send()`, whose teardown only stops listening. */
const send = (remote: Observable<string>): Observable<string> =>
  new Observable((subscriber) => {
    const reply = remote.subscribe({
      next: (value) => subscriber.next(value),
      complete: () => subscriber.complete(),
    });
    return () => reply.unsubscribe();
  });

describe.each([
  ['LockInterceptor', lockInterceptor],
  ['OncePerKeyInterceptor', onceInterceptor],
])('after a retry inside %s, the abandoned attempt runs on under the lock', (_name, guard) => {
  test.each(['resolves', 'rejects', 'outlasts the ttl'])('until its call %s', async (ending) => {
    const { remote, sent, locks, clock, counts } = await retryAfterTimeout([guard], (price) =>
      defer(() => firstValueFrom(price)),
    );
    expect([await sent, locks.gauges.held]).toEqual([true, 1]);
    if (ending === 'resolves') remote.next('price');
    else if (ending === 'rejects') remote.error(new Error('planned'));
    else await clock.advance(TTL_MS);
    await clock.settle();
    expect([locks.gauges.held, counts.charges, log.warn.length]).toEqual([
      0,
      ending === 'resolves' ? 2 : 1,
      ending === 'outlasts the ttl' ? 1 : 0,
    ]);
  });

  test.each<[string, (price: Observable<string>) => Observable<unknown>]>([
    ['with the call of a client', send],
    ['with a Subject', (price) => price],
    [
      'in mergeMap',
      (price) =>
        from(Promise.resolve()).pipe(
          mergeMap(() => lastValueFrom(price)),
          finalize(() => undefined),
        ),
    ],
    ['in forkJoin', (price) => forkJoin([send(price), lastValueFrom(price)])],
    ['behind share', (price) => from(lastValueFrom(price)).pipe(share())],
  ])('%s', async (_form, getPrice) => {
    const { remote, sent, locks, clock, counts } = await retryAfterTimeout([guard], getPrice);
    expect([await sent, locks.gauges.held]).toEqual([true, 1]);
    remote.next('price');
    remote.complete();
    await clock.settle();
    expect([locks.gauges.held, counts.charges, log.warn]).toEqual([0, 2, []]);
  });
});

test('a retry inside LockInterceptor waits for an attempt that has a lock of its own', async () => {
  const { remote, sent, locks, clock, counts } = await retryAfterTimeout(
    [Locked('inner'), lockInterceptor],
    send,
  );
  await clock.settle();
  expect([remote.observed, counts.attempts, locks.gauges.held]).toEqual([true, 1, 2]);
  remote.complete();
  expect([await sent, counts.attempts, log.warn]).toEqual([true, 2, []]);
});

test('after a retry, the lock ends with the timeout of the abandoned call, and not with its progress', async () => {
  const ownTimeout = new Subject<void>();
  const { remote, sent, locks, clock } = await retryAfterTimeout([lockInterceptor], (price) =>
    price.pipe(takeUntil(ownTimeout)),
  );
  await sent;
  remote.next('progress');
  await clock.settle();
  expect(locks.gauges.held).toBe(1);
  ownTimeout.next();
  await clock.settle();
  expect([locks.gauges.held, log.warn]).toEqual([0, []]);
});

test.each<[string, MonoTypeOperatorFunction<string>]>([
  ['a timer limits', takeUntil(timer(TTL_MS))],
  ['a timer with operators limits', takeUntil(timer(TTL_MS).pipe(map(() => 'expired')))],
  ['a scheduler has started', subscribeOn(asyncScheduler)],
])('after a retry, the lock waits for a call that %s', async (_name, operator) => {
  const { remote, sent, locks } = await retryAfterTimeout(
    [lockInterceptor],
    (price) => send(price).pipe(operator),
    map,
  );
  expect([await sent, locks.gauges.held]).toEqual([true, 1]);
  remote.complete();
  await until(() => locks.gauges.held === 0);
});

test.each([
  ['an interceptor keeps', true],
  ['the handler itself releases', false],
])("a timeout in %s the lock of a service's Observable", async (_name, isIntercepted) => {
  const [remote, deadline] = [new Subject<string>(), new Subject<never>()];
  class Payments {
    @Locked('k')
    charge(): Observable<string> {
      return remote;
    }
  }
  const payments = new Payments();
  const run = () => (isIntercepted ? payments.charge() : payments.charge().pipe(takeUntil(deadline)));
  const interceptor = piping(takeUntil(isIntercepted ? deadline : new Subject()));
  const { client, locks, clock } = await serveHandler(
    EXPRESS,
    { isObservable: true, run },
    [interceptor],
    {},
  );
  provideLocks(payments, locks);
  const sent = client.send();
  await until(() => remote.observed);
  deadline.error(new Error('timeout'));
  expect(await sent).toBe(false);
  await clock.settle();
  expect(locks.gauges.held).toBe(Number(isIntercepted));
  remote.complete();
});

test.each(variants(CARRIERS))(
  'on $name, a handler with an inferred return type that times out in the wait queue starts no cold work',
  async (carrier) => {
    const [remote, deadline] = [new Subject<string>(), new Subject<never>()];
    const Inferred: MethodDecorator = (target, property) =>
      Reflect.defineMetadata('design:returntype', undefined, target, property);
    const decorators = [Inferred, piping(takeUntil(deadline)), Locked('k')];
    const { client, locks, clock, calls } = await serveHandler(carrier, { run: () => remote }, decorators);
    const holder = await locks.acquire('k');
    const sent = client.send();
    await until(() => locks.gauges.waiting === 1);
    deadline.error(new Error('timeout'));
    await sent;
    await holder.release();
    await until(() => calls.count === 1);
    await clock.settle();
    expect(remote.observed).toBe(false);
    await clock.advance(1_000);
    expect([remote.observed, locks.gauges.held]).toEqual([false, 0]);
  },
);
