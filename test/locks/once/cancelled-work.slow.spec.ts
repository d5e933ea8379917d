/** An Observable that is unsubscribed before its end has not succeeded, and one that has reached its end has. */
import { describe, expect, jest, test } from '@jest/globals';
import { Sse, UseInterceptors } from '@nestjs/common';
import { first, NEVER, of, retry, Subject, takeUntil, throwError, type MonoTypeOperatorFunction } from 'rxjs';
import { JobHandler, Locked, OncePerKeyInterceptor } from 'nestjs-interlock';
import { Releaser } from '../../../lib/core/lease/releaser.js';
import { ClusterFixture } from '../../jobs/support/cluster-fixture.js';
import { providerWith } from '../../jobs/support/provider-with.js';
import { Gate, until } from '../../support/gate.js';
import { failure, GUARDS, outcomeOf } from './transport-table.js';
import { EVENT, EXPRESS, httpClient, MESSAGE, serveHandler, type Carrier } from './transports.js';

const hour = { within: '1h' } as const;
const SSE: Carrier = {
  ...EXPRESS,
  decorator: Sse(),
  connect: (module) => httpClient(module.createNestApplication({ logger: false }), 'GET'),
};

const piping = (operator: MonoTypeOperatorFunction<unknown>): MethodDecorator =>
  UseInterceptors({ intercept: (_, next) => next.handle().pipe(operator) });

async function outcomeOfTimeout(
  decoratorsWith: (timeout: MethodDecorator) => MethodDecorator[],
): Promise<unknown> {
  const [mails, deadline] = [new Subject<string>(), new Subject<void>()];
  const app = await serveHandler(
    EVENT,
    { isObservable: true, run: () => mails },
    decoratorsWith(piping(takeUntil(deadline))),
  );
  await app.client.send();
  await until(() => mails.observed);
  mails.next('first of five');
  deadline.next();
  await until(() => !mails.observed);
  return outcomeOf(app.locks);
}

describe.each(GUARDS)('the once-per-key $kind', ({ guard }) => {
  test('frees the key of an event that times out after its first value', async () => {
    expect(await outcomeOfTimeout((timeout) => [timeout, guard(hour)])).toBe('free');
  });

  test('frees the key of a stream whose client leaves while it waits for an inner lock', async () => {
    const handler = { isObservable: true, run: () => of('imported') };
    const { client, locks, calls } = await serveHandler(SSE, handler, [Locked('catalogue'), guard(hour)]);
    const other = await locks.acquire('catalogue');
    void client.send();
    await until(() => locks.gauges.waiting === 1);
    await client.disconnect?.();
    await other.release();
    expect([await outcomeOf(locks), calls.count]).toEqual(['free', 0]);
  });

  test.each([[['a']], [['a', 'b']]])(
    'records a stream whose client leaves during the release of %j',
    async (keys) => {
      const released = new Gate();
      const { releaseAll } = Releaser.prototype;
      const release = jest.spyOn(Releaser.prototype, 'releaseAll');
      const decorators = [...keys.map((key) => Locked(key)), guard(hour)];
      const { client, locks } = await serveHandler(
        SSE,
        { isObservable: true, run: () => of('last') },
        decorators,
      );
      release.mockClear().mockImplementationOnce(function (this: Releaser, holds) {
        return released.opened.then(() => releaseAll.call(this, holds));
      });
      void client.send();
      await until(() => release.mock.calls.length > 0);
      await client.disconnect?.();
      released.open();
      expect(await outcomeOf(locks)).toBe('done');
    },
  );

  test('records a locked message handler whose only value an outer interceptor takes', async () => {
    const decorators = [piping(first()), Locked('cart'), guard(hour)];
    const { client, locks } = await serveHandler(
      MESSAGE,
      { isObservable: true, run: () => of('paid') },
      decorators,
    );
    expect([await client.send(), await outcomeOf(locks)]).toEqual([true, 'done']);
  });
});

describe('an interceptor inside OncePerKeyInterceptor', () => {
  const once = UseInterceptors(OncePerKeyInterceptor.on('k', hour));

  test('frees the key if it cancels the handler between two values', async () => {
    expect(await outcomeOfTimeout((timeout) => [once, timeout])).toBe('free');
  });

  test.each([
    ['takes the first value', first(), [of('paid')]],
    ['retries a failure', retry(1), [throwError(() => failure), of('paid')]],
  ])('leaves the key done if it %s', async (_name, operator, results) => {
    const handler = { isObservable: true, run: () => results.shift() };
    const { client, locks } = await serveHandler(MESSAGE, handler, [once, piping(operator)]);
    expect([await client.send(), await outcomeOf(locks)]).toEqual([true, 'done']);
  });
});

describe('a stored job', () => {
  const fixture = new ClusterFixture();

  test('whose Observable is unsubscribed by its signal has failed', async () => {
    const { jobs } = await fixture.start(() => [providerWith([JobHandler('mail')], () => NEVER)]);
    await jobs.schedule('one', { handler: 'mail', at: new Date() });
    await fixture.pass(2_000);
    const [run] = await jobs.runs('one');
    await fixture.cluster.finish(jobs.cancel(String(run?.id)));
    await fixture.pass(20_000);
    expect(await jobs.runs('one')).toMatchObject([{ outcome: 'failed' }]);
  });
});
