/** Work that continues after its client has left. A Subject stands for a remote service, which no unsubscription stops. */
import type { ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { describe, expect, test } from '@jest/globals';
import { Res, Sse, StreamableFile, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { concatAll, from, NEVER, of, Subject, Observable, takeUntil } from 'rxjs';
import { Locked, LockInterceptor, OncePerKey } from 'nestjs-interlock';
import { provideLocks } from 'nestjs-interlock/testing';
import { Gate, until } from '../../support/gate.js';
import { variants } from '../../support/variants.js';
import { failure, GUARDS, log, outcomeOf } from './transport-table.js';
import { EXPRESS, GATEWAY, HTTP, httpClient, serveHandler, type Carrier } from './transports.js';

declare const NEST_MAJOR: number;

const TTL_MS = 30_000;
const hour = { within: '1h' } as const;
const ALL_GUARDS = [
  ...GUARDS.map(({ kind, guard }) => ({
    name: `the once-per-key ${kind}`,
    guard: guard(hour),
    success: 'done',
  })),
  { name: '@Locked', guard: Locked('k'), success: 'free' },
  { name: 'LockInterceptor', guard: UseInterceptors(LockInterceptor.on('k')), success: 'free' },
];
const SSE: Carrier = {
  ...EXPRESS,
  decorator: Sse(),
  connect: (module) => httpClient(module.createNestApplication({ logger: false }), 'GET'),
};

/** Its client receives the headers, and reads nothing. */
const STALLED: Carrier = {
  ...EXPRESS,
  connect: (module) =>
    httpClient(module.createNestApplication({ logger: false, forceCloseConnections: true }), 'POST', false),
};

function endlessFile(): Readable {
  return new Readable({
    read() {
      this.push(Buffer.alloc(2 ** 16));
    },
  });
}

type App = Awaited<ReturnType<typeof serveHandler>>;

async function begin(...given: Parameters<typeof serveHandler>): Promise<App> {
  const app = await serveHandler(...given);
  void app.client.send();
  await until(() => app.calls.count === 1);
  await app.clock.settle();
  return app;
}

async function leave({ client, clock }: App): Promise<void> {
  await client.disconnect?.();
  await clock.settle();
}

describe.each(ALL_GUARDS.map((one, index) => ({ ...one, index })))(
  'with $name',
  ({ guard, success, index }) => {
    describe.each(variants([...HTTP, GATEWAY], index % (HTTP.length + 1)))(
      'after a disconnect from $name',
      (carrier) => {
        test.each([{ isObservable: true }, { isObservable: false }])(
          'remote work keeps its key until it ends: %j',
          async ({ isObservable }) => {
            const remote = new Subject<string>();
            const app = await begin(carrier, { isObservable, run: () => remote }, [guard]);
            await leave(app);
            remote.next('paid');
            await app.clock.advance(TTL_MS - 1);
            expect(app.locks.gauges.held).toBe(1);
            remote.complete();
            await app.clock.advance(TTL_MS);
            expect([app.locks.gauges.held, await outcomeOf(app.locks), log.warn]).toEqual([0, success, []]);
          },
        );

        test('a remote failure frees the key', async () => {
          const remote = new Subject<string>();
          const app = await begin(carrier, { isObservable: true, run: () => remote }, [guard]);
          await leave(app);
          remote.error(failure);
          await app.clock.settle();
          expect([app.locks.gauges.held, await outcomeOf(app.locks)]).toEqual([0, 'free']);
        });
      },
    );

    // Older versions stay subscribed by themselves.
    if (NEST_MAJOR >= 12)
      test.each([true, false])(
        'remote work that never answers is given up after one TTL (declared: %s)',
        async (isObservable) => {
          const remote = new Subject<string>();
          const app = await begin(EXPRESS, { isObservable, run: () => remote }, [guard]);
          await leave(app);
          await app.clock.advance(TTL_MS);
          expect([remote.observed, app.locks.gauges.held, await outcomeOf(app.locks)]).toEqual([
            false,
            0,
            'free',
          ]);
          expect(log.warn).toEqual([expect.stringMatching(/Host.run was still running 30000 ms after/)]);
        },
      );

    test.each([
      ['server-sent events', SSE, 0, 0],
      ["a gateway's stream", GATEWAY, 1, 0],
      ["a gateway's stream that starts late", GATEWAY, 0, 2],
    ])('the client ends %s', async (_name, carrier, before, after) => {
      const events = new Subject<string>();
      const app = await begin(carrier, { isObservable: true, run: () => events }, [guard]);
      for (let sent = 0; sent < before; sent++) events.next('tick');
      await leave(app);
      for (let sent = 0; sent < after; sent++) events.next('tick');
      await until(() => !events.observed && app.locks.gauges.held === 0);
      expect([await outcomeOf(app.locks), log.warn]).toEqual(['free', []]);
    });

    test('a silent Observable that a handler returns after the time limit does not hold the key for ever', async () => {
      const gate = new Gate<unknown>();
      const app = await begin(GATEWAY, { run: () => gate.opened }, [guard]);
      await leave(app);
      await app.clock.advance(TTL_MS + 1);
      expect(app.locks.gauges.held).toBe(1);
      gate.open(NEVER);
      await app.clock.settle();
      await app.clock.advance(TTL_MS + 1_000);
      expect([app.locks.gauges.held, await outcomeOf(app.locks)]).toEqual([0, 'free']);
    });
  },
);

describe.each(GUARDS)('the once-per-key $kind', ({ guard }) => {
  test('records an Observable that outlasts an outer timeout', async () => {
    const [remote, deadline] = [new Subject<string>(), new Subject<never>()];
    const timeout: NestInterceptor = { intercept: (_, next) => next.handle().pipe(takeUntil(deadline)) };
    const decorators = [UseInterceptors(timeout), guard(hour)];
    const app = await begin(EXPRESS, { isObservable: true, run: () => remote }, decorators, {
      requestScope: false,
    });
    deadline.error(new Error('timeout'));
    await app.clock.settle();
    remote.next('paid');
    remote.complete();
    expect(await outcomeOf(app.locks)).toBe('done');
  });

  test('finishes a handler whose client left before it returned its Observable', async () => {
    const [remote, gate] = [new Subject<string>(), new Gate<unknown>()];
    const app = await begin(EXPRESS, { run: () => gate.opened }, [guard(hour)]);
    await leave(app);
    gate.open(remote);
    await app.clock.settle();
    await app.clock.advance(1_000);
    remote.next('paid');
    remote.complete();
    expect(await outcomeOf(app.locks)).toBe('done');
  });

  describe.each(variants(HTTP))('on $name, with a callback that responds', (carrier) => {
    type Reply = ServerResponse & { raw?: ServerResponse; status(code: number): { send(): void } };
    async function beginCallback() {
      const gate = new Gate<{ reply: Reply }>();
      const handler = { parameters: [Res()], run: (reply: Reply) => gate.open({ reply }) };
      return { app: await begin(carrier, handler, [guard(hour)]), ...(await gate.opened) };
    }

    test.each([
      [200, 'done'],
      [500, 'free'],
    ])('takes a %d after a disconnect as %s', async (status, outcome) => {
      const { app, reply } = await beginCallback();
      await app.clock.advance(TTL_MS);
      await leave(app);
      expect(await app.locks.inspectOnce('k')).toMatchObject({ state: 'running' });
      reply.status(status).send();
      expect([await outcomeOf(app.locks), log.warn]).toEqual([outcome, []]);
    });

    test('is done one TTL after a disconnect if no response follows', async () => {
      const { app } = await beginCallback();
      await leave(app);
      await app.clock.advance(TTL_MS);
      expect([await outcomeOf(app.locks), log.warn]).toEqual(['done', []]);
    });

    test('frees the key if it destroys its response after a disconnect', async () => {
      const { app, reply } = await beginCallback();
      await leave(app);
      (reply.raw ?? reply).destroy();
      expect(await outcomeOf(app.locks)).toBe('free');
    });
  });

  test('is done if its client stops reading its file', async () => {
    const app = await serveHandler(STALLED, { run: () => new StreamableFile(endlessFile()) }, [guard(hour)]);
    await app.client.send();
    await until(async () => (await app.clock.advance(TTL_MS), app.locks.gauges.held === 0));
    expect([await outcomeOf(app.locks), log.warn]).toEqual([
      'done',
      [expect.stringMatching(/has not been read for/)],
    ]);
  });
});

// Older versions stay subscribed by themselves.
if (NEST_MAJOR >= 12) {
  test.each([
    [{ atMost: '5s' }, 5_000],
    [{ ttl: '2s' }, 2_000],
  ] as const)('with %j, a long poll blocks its reconnection for %d ms', async (options, limitMs) => {
    const app = await begin(EXPRESS, { isObservable: true, run: () => NEVER }, [Locked('k', options)]);
    await leave(app);
    await app.clock.advance(limitMs - 1);
    expect(app.locks.gauges.held).toBe(1);
    await app.clock.advance(1);
    expect(app.locks.gauges.held).toBe(0);
  });

  test('the guards of one handler wait for one time limit together', async () => {
    const app = await begin(EXPRESS, { isObservable: true, run: () => NEVER }, [
      OncePerKey('k', hour),
      Locked('cart'),
    ]);
    await leave(app);
    await app.clock.advance(TTL_MS);
    expect([app.locks.gauges.held, await outcomeOf(app.locks)]).toEqual([0, 'free']);
  });
}

test("a service's file that a handler returns is done without its client", async () => {
  class Tickets {
    @OncePerKey('k', hour)
    async buy(): Promise<Readable> {
      return endlessFile();
    }
  }
  const tickets = new Tickets();
  const app = await serveHandler(
    STALLED,
    { run: async () => new StreamableFile(await tickets.buy()) },
    [],
    {},
  );
  provideLocks(tickets, app.locks);
  await app.client.send();
  await leave(app);
  // Older versions leave the stream open, without a reader.
  await app.clock.advance(1_000);
  expect(await outcomeOf(app.locks)).toBe('done');
});

test("a service's Observable that a handler returns outlasts the client", async () => {
  const remote = new Subject<string>();
  class Payments {
    @OncePerKey('k', hour)
    charge(): Observable<string> {
      return remote;
    }
  }
  const payments = new Payments();
  const app = await serveHandler(EXPRESS, { isObservable: true, run: () => payments.charge() }, [], {});
  provideLocks(payments, app.locks);
  void app.client.send();
  await until(() => remote.observed);
  await leave(app);
  remote.next('paid');
  remote.complete();
  expect(await outcomeOf(app.locks)).toBe('done');
});

test.each([
  ['@OncePerKey', OncePerKey('k', hour)],
  ['@Locked', Locked('k')],
])('another subscriber of a handler with %s releases the key by unsubscribing', async (_name, guard) => {
  const remote = new Subject<string>();
  const { host, clock, locks } = await serveHandler(EXPRESS, { isObservable: true, run: () => remote }, [
    guard,
  ]);
  const subscription = (host.run() as Observable<string>).subscribe();
  await until(() => remote.observed);
  subscription.unsubscribe();
  await clock.settle();
  expect([remote.observed, locks.gauges.held]).toEqual([false, 0]);
});

describe.each([
  ['above', [OncePerKey('k', hour), Locked('cart')]],
  ['below', [Locked('cart'), OncePerKey('k', hour)]],
])('with @Locked %s @OncePerKey, a handler finishes once and under its lock', (_order, guards) => {
  async function expectLockedUntilDone(app: App, remote: Subject<string>): Promise<void> {
    await app.clock.settle();
    await app.clock.advance(2_000);
    expect([app.calls.count, remote.observed, app.locks.gauges.held]).toEqual([1, true, 2]);
    remote.next('paid');
    remote.complete();
    await until(() => app.locks.gauges.held === 0);
    expect([await outcomeOf(app.locks), log.warn]).toEqual(['done', []]);
  }

  test('if its client left before it returned its Observable', async () => {
    const [remote, gate] = [new Subject<string>(), new Gate<unknown>()];
    const app = await begin(EXPRESS, { run: () => gate.opened }, guards, {});
    await leave(app);
    gate.open(remote);
    await expectLockedUntilDone(app, remote);
  });

  test('after an outer timeout', async () => {
    const [remote, deadline] = [new Subject<string>(), new Subject<never>()];
    const timeout: NestInterceptor = { intercept: (_, next) => next.handle().pipe(takeUntil(deadline)) };
    const decorators = [UseInterceptors(timeout), ...guards];
    const app = await begin(EXPRESS, { isObservable: true, run: () => remote }, decorators, {});
    deadline.error(new Error('timeout'));
    await expectLockedUntilDone(app, remote);
  });
});

test('a locked service runs once for a once-per-key handler whose client has left', async () => {
  const gate = new Gate<Observable<string>>();
  class Payments {
    charges = 0;

    @Locked('cart')
    charge(): Observable<string> {
      this.charges++;
      return from(gate.opened).pipe(concatAll());
    }
  }
  const payments = new Payments();
  const app = await serveHandler(EXPRESS, { run: () => payments.charge() }, [OncePerKey('k', hour)], {});
  provideLocks(payments, app.locks);
  void app.client.send();
  await until(() => payments.charges === 1);
  await leave(app);
  gate.open(of('paid'));
  await app.clock.settle();
  await app.clock.advance(1_000);
  expect([await outcomeOf(app.locks), payments.charges]).toEqual(['done', 1]);
});

test('LockInterceptor keeps its lock while a once-per-key handler outlasts a timeout between them', async () => {
  const [remote, deadline] = [new Subject<string>(), new Subject<never>()];
  const timeout: NestInterceptor = { intercept: (_, next) => next.handle().pipe(takeUntil(deadline)) };
  const decorators = [UseInterceptors(LockInterceptor.on('cart'), timeout), OncePerKey('k', hour)];
  const app = await serveHandler(EXPRESS, { isObservable: true, run: () => remote }, decorators, {});
  const sent = app.client.send();
  await until(() => remote.observed);
  deadline.error(new Error('timeout'));
  expect([await sent, remote.observed, app.locks.gauges.held]).toEqual([false, true, 2]);
  remote.next('paid');
  remote.complete();
  await until(() => app.locks.gauges.held === 0);
  expect(await outcomeOf(app.locks)).toBe('done');
});
