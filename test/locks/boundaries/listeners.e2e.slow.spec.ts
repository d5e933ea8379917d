import { describe, expect, jest, test } from '@jest/globals';
import { Injectable, Logger, Scope } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { detached, Locked, trackTransaction, type GuardOptions } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { guardedApp } from '../../support/apps/guarded-app.js';
import { Gate } from '../../support/gate.js';

const HOLD = { holdUntil: 'request' } as const;

@Injectable()
class Listeners {
  /** Two listeners, each of which runs the work that the event carries for it. */
  @OnEvent('run', { suppressErrors: false })
  first(work: () => unknown): unknown {
    return work();
  }

  @OnEvent('run', { suppressErrors: false })
  second(_: unknown, work?: () => unknown): unknown {
    return work?.();
  }

  @OnEvent('async', { async: true })
  @OnEvent('nextTick', { nextTick: true })
  @OnEvent('promisify', { async: true, promisify: true })
  deferred(work: () => unknown): unknown {
    return work();
  }

  @Locked('k')
  async locked(work: () => unknown): Promise<unknown> {
    return work();
  }
}

@Injectable({ scope: Scope.REQUEST })
class ScopedListener {
  @OnEvent('scoped', { async: true })
  deferred(work: () => unknown): unknown {
    return work();
  }
}

async function start() {
  const metadata = { imports: [EventEmitterModule.forRoot()], providers: [Listeners, ScopedListener] };
  const { app, locks, clock } = await guardedApp(metadata);
  const log: string[] = [];
  const pause = (ms: number): Promise<unknown> => sleep(clock, ms);
  const call = (name: string, options: GuardOptions = {}, body = (): unknown => pause(10)) =>
    locks.using('k', options, async () => {
      log.push(`+${name}`);
      await body();
      log.push(`-${name}`);
    });
  const connection = {};
  const transaction = (name: string, body: () => Promise<unknown>) =>
    trackTransaction(
      {
        connection,
        transaction: async (work) => {
          const result = await work(undefined);
          await pause(50);
          log.push(`commit ${name}`);
          return result;
        },
      },
      body,
    );
  const finish = async (...work: Promise<unknown>[]): Promise<string> => {
    await Promise.all([...work, clock.advance(120_000)]);
    return log.join(' ');
  };
  const [events, listeners] = [app.get(EventEmitter2), app.get(Listeners)];
  return { locks, events, listeners, log, pause, call, transaction, finish };
}

type Started = Awaited<ReturnType<typeof start>>;
type Work = () => unknown;

/** The ways in which code can hold the key while it emits an event. */
const HOLDERS: [string, (started: Started, emit: Work) => Promise<unknown>][] = [
  ['a locked call', ({ locks }, emit) => locks.using('k', emit)],
  ['a request', ({ locks }, emit) => locks.scope(() => locks.using('k', HOLD, () => 1).then(emit))],
  ['a transaction', (t, emit) => t.transaction('E', () => t.locks.using('k', () => 1).then(emit))],
];

describe.each(HOLDERS)('if %s holds the key', (_, hold) => {
  const withoutCommit = (order: string): string => order.replace(/ ?commit E/, '');

  test.each<[string, (started: Started, ...work: Work[]) => Promise<unknown>]>([
    ['directly', ({ events }, ...work) => events.emitAsync('run', ...work)],
    ['after catch', ({ events }, ...work) => events.emitAsync('run', ...work).catch(String)],
    [
      'through another listener',
      ({ events }, ...work) => events.emitAsync('run', () => events.emitAsync('run', ...work)),
    ],
    [
      'through a listener with another lock',
      ({ events, locks }, ...work) =>
        events.emitAsync('run', () => locks.using('other', () => events.emitAsync('run', ...work))),
    ],
  ])('the listeners of an emitAsync that is awaited %s run in turn, as nested calls', async (_how, emit) => {
    const t = await start();
    const listener = (name: string) => () => t.call(name, { wait: 1 });
    const emitter = hold(t, async () => {
      await emit(t, listener('a'), listener('b'));
      t.log.push('emitted');
    });
    expect(withoutCommit(await t.finish(emitter))).toBe('+a -a +b -b emitted');
  });

  test.each<[string, (started: Started, work: Work) => unknown]>([
    ['emit', ({ events }, work) => events.emit('run', work)],
    [
      'an emitAsync that is not awaited',
      ({ events }, work) => void events.emitAsync('run', work).catch(String),
    ],
    ['an emit in a listener', ({ events }, work) => events.emit('run', () => events.emit('run', work))],
    [
      'an awaited emitAsync in a listener of emit',
      ({ events }, work) => events.emit('run', async () => void (await events.emitAsync('run', work))),
    ],
    [
      'an awaited emitAsync whose listener does not await the call',
      ({ events }, work) => events.emitAsync('run', () => void work()),
    ],
  ])('a single attempt after %s waits for the release', async (_how, emit) => {
    const t = await start();
    const emitter = hold(t, async () => {
      await emit(t, () => t.call('l', { wait: 0 }));
      await t.pause(60_000);
      t.log.push('end');
    });
    expect(await t.finish(emitter)).toMatch(/^end (commit E )?\+l -l$/);
  });
});

test.each([
  ['async', '+e -e +l -l'],
  ['nextTick', '+e -e +l -l'],
  ['promisify', '+e +l -l -e'],
  ['scoped', '+e +l -l -e'],
])('a deferred listener (%s) is a nested call only if emitAsync waits for it', async (event, order) => {
  const { events, pause, call, finish } = await start();
  const started = new Gate<void>();
  events.on(event, () => started.opened.then(() => pause(5)));
  const listener = () => (started.open(), call('l'));
  const emitter = call('e', {}, () => events.emitAsync(event, listener).then(() => pause(100)));
  await started.opened;
  expect(await finish(emitter)).toBe(order);
});

describe.each<[string, (started: Started, work: () => Promise<unknown>) => unknown]>([
  ['listeners', ({ events }, work) => events.emit('run', work)],
  ['nested calls', (_, work) => work().catch(String)],
])('%s that wait for one holder', (_, begin) => {
  test('are reported if the holder outlasts the TTL', async () => {
    const t = await start();
    const warn = jest.spyOn(Logger.prototype, 'warn');
    const holder = t.call('e', {}, () => (begin(t, () => t.call('l')), t.pause(31_000)));
    expect(await t.finish(holder)).toBe('+e -e +l -l');
    expect(warn.mock.calls).toEqual([[expect.stringContaining('has waited 30 s for the lock "k"')]]);
    warn.mockRestore();
  });

  test.each([
    ['runs if they would have ended without their delay', 999, '+l -l +next -next'],
    ['is refused if they would still be running', 1_001, '+l LockTimeoutError -l'],
  ])("the caller's next single attempt %s", async (_how, ms, order) => {
    const t = await start();
    const work = () => t.call('l', { wait: 0 }, () => t.call('in', { wait: 0 }, () => t.pause(ms)));
    const holder = t.call('e', {}, () => (begin(t, work), t.pause(1_000)));
    const next = holder
      .then(() => t.call('next', { wait: 0 }))
      .catch((error: Error) => t.log.push(error.name));
    expect((await t.finish(next)).replaceAll(/ [+-]in/g, '')).toBe(`+e -e ${order}`);
  });

  test.each([
    ['runs if each would have ended', 100, '+next -next'],
    ['is refused if the last would still be running', 201, 'LockTimeoutError'],
  ])('after several of them, the next single attempt %s', async (_how, lastMs, end) => {
    const t = await start();
    const holder = t.call('e', {}, async () => {
      for (const ms of [100, 100, 100, lastMs]) {
        begin(t, () => t.locks.using('k', () => t.pause(ms)));
        await t.pause(200);
      }
    });
    const next = holder
      .then(() => t.call('next', { wait: 0 }))
      .catch((error: Error) => t.log.push(error.name));
    expect(await t.finish(next)).toBe(`+e -e ${end}`);
  });

  test.each([
    ['runs if the whole chain would have ended', 180, '+next -next'],
    ['is refused if its last link would still be running', 201, 'LockTimeoutError'],
  ])('after a chain of them, the next single attempt %s', async (_how, lastMs, end) => {
    const t = await start();
    const last = () => t.locks.using('k', () => t.pause(lastMs));
    const first = () => t.locks.using('k', () => t.pause(10).then(() => void begin(t, last)));
    const holder = t.call('e', {}, () => (begin(t, first), t.pause(200)));
    const next = holder
      .then(() => t.call('next', { wait: 0 }))
      .catch((error: Error) => t.log.push(error.name));
    expect(await t.finish(next)).toBe(`+e -e ${end}`);
  });

  test('refuse a listener of theirs that declines to share and to wait', async () => {
    const t = await start();
    const listener = () =>
      t.call('x', { reentrant: false, wait: 0 }).catch((error: Error) => t.log.push(error.name));
    const work = () => t.call('l', {}, () => (t.events.emit('run', listener), t.pause(10)));
    expect(await t.finish(t.call('e', {}, () => (begin(t, work), t.pause(1_000))))).toBe(
      '+e -e +l LockTimeoutError -l',
    );
  });

  test("keep a lock with holdUntil: 'request' until they end, if the request has ended", async () => {
    const t = await start();
    const book = (name: string, options: GuardOptions) =>
      t.locks.using('book', options, () => t.log.push(name));
    const work = () =>
      t.call('l', {}, async () => {
        await t.pause(10);
        await book('first', HOLD);
        await book('second', {});
        await t.pause(100);
      });
    const request = t.locks.scope(() => t.call('e', {}, () => (begin(t, work), t.pause(10))));
    expect(
      await t.finish(
        request,
        t.pause(50).then(() => book('other', {})),
      ),
    ).toBe('+e -e +l first second -l other');
  });

  test('finish a chain of different calls at a shutdown', async () => {
    const t = await start();
    const receipt = () =>
      t.locks.using('k', () => t.log.push('receipt')).catch((error: Error) => t.log.push(error.name));
    const charge = () => t.listeners.locked(() => (begin(t, receipt), t.pause(10)));
    const holder = t.call('e', {}, () => (begin(t, charge), t.pause(100)));
    expect(
      await t.finish(
        holder,
        t.pause(1).then(() => t.locks.onApplicationShutdown()),
      ),
    ).toBe('+e -e receipt');
  });

  test('delay tryAcquire only briefly', async () => {
    const t = await start();
    const holder = t.call(
      'e',
      {},
      () => (begin(t, () => t.call('l', {}, () => t.pause(201))), t.pause(1_000)),
    );
    const attempt = holder.then(async () => t.log.push((await t.locks.tryAcquire('k')) ? 'granted' : 'busy'));
    expect(await t.finish(attempt)).toBe('+e -e +l busy -l');
  });

  test('admit one of two single attempts that have waited for them, and none that was aborted', async () => {
    const t = await start();
    const controller = new AbortController();
    const attempt = (name: string, options: GuardOptions = {}) =>
      t.call(name, { wait: 0, ...options }).catch((error: Error) => t.log.push(error.name));
    const work = () => t.call('l', {}, () => t.pause(10).then(() => (controller.abort(), t.pause(10))));
    const holder = t.call('e', {}, () => (begin(t, work), t.pause(1_000)));
    const attempts = holder.then(() =>
      Promise.all([attempt('a', { signal: controller.signal }), attempt('b'), attempt('c')]),
    );
    expect((await t.finish(attempts)).replace('LockTimeoutError +b', '+b LockTimeoutError')).toBe(
      '+e -e +l AbortError -l +b LockTimeoutError -b',
    );
  });

  test('finish before a shutdown does, also with further keys', async () => {
    const t = await start();
    const work = () => t.locks.using(['a', 'k'], () => t.pause(10).then(() => t.log.push('done')));
    const holder = t.call('e', {}, () => (begin(t, work), t.pause(100)));
    const closed = t
      .pause(1)
      .then(() => t.locks.onApplicationShutdown())
      .then(() => t.log.push('closed'));
    expect(await t.finish(holder, closed)).toBe('+e -e done closed');
  });

  test('are admitted at a shutdown if an awaited nested call starts them', async () => {
    const t = await start();
    const work = () => t.call('l').catch((error: Error) => t.log.push(error.name));
    const inner = () => t.call('i', {}, () => t.pause(100).then(() => void begin(t, work)));
    const closed = t.pause(50).then(() => t.locks.onApplicationShutdown());
    expect(await t.finish(t.call('e', {}, inner), closed)).toBe('+e +i -i -e +l -l');
  });

  test('end their chain at a shutdown', async () => {
    const t = await start();
    const poll = (): Promise<unknown> =>
      t
        .call('p', {}, () => t.pause(100).then(() => void begin(t, poll)))
        .catch((error: Error) => t.log.push(error.name));
    const closed = t.pause(50).then(() => t.locks.onApplicationShutdown());
    expect(await t.finish(poll(), closed)).toBe('+p -p +p -p LockUnavailableError');
  });

  test('get a lease of their own if that of the holder is not renewed', async () => {
    const t = await start();
    const work = () =>
      t.locks.using('k', (lease) => t.pause(1_000).then(() => t.log.push(`held ${lease.held}`)));
    const holder = t.call('e', { ttl: 1_000, renew: false }, () => (begin(t, work), t.pause(500)));
    expect(await t.finish(holder)).toBe('+e -e held true');
  });
});

test('a shutdown admits an awaited listener of running work that needs another key', async () => {
  const { locks, events, log, pause, call, finish } = await start();
  const listener = () => locks.using('other', () => log.push('l'));
  const holder = call('e', {}, () => pause(100).then(() => events.emitAsync('run', listener)));
  expect(
    await finish(
      holder,
      pause(1).then(() => locks.onApplicationShutdown()),
    ),
  ).toBe('+e l -e');
});

test('a shutdown refuses the calls of a timer that a listener has started under a lock that has ended', async () => {
  const { locks, events, log, pause, call, finish } = await start();
  const late = () =>
    locks.using('other', () => log.push('late')).catch((error: Error) => log.push(error.name));
  await locks.using('setup', () => events.emit('run', () => void pause(50).then(late)));
  const closed = pause(1).then(() => locks.onApplicationShutdown());
  expect(
    await finish(
      call('e', {}, () => pause(100)),
      closed,
    ),
  ).toBe('+e LockUnavailableError -e');
});

test('a nested call is reported if one turn of a sibling outlasts the TTL', async () => {
  const { pause, call, finish } = await start();
  const warn = jest.spyOn(Logger.prototype, 'warn');
  const holder = call('e', {}, () => Promise.all([call('a', {}, () => pause(60_000)), call('b')]));
  expect(await finish(holder)).toBe('+e +a -a +b -b -e');
  expect(warn.mock.calls).toEqual([[expect.stringContaining('has waited 30 s for the lock "k"')]]);
  warn.mockRestore();
});

test.each<[string, (calls: Promise<unknown>[]) => unknown]>([
  ['awaited', (calls) => Promise.all(calls)],
  ['not awaited', () => undefined],
])('nested calls with a single attempt that are %s take turns', async (_, end) => {
  const { pause, call, finish } = await start();
  const nested = () => ['a', 'b', 'c'].map((name) => call(name, { wait: 0 }, () => pause(3_000)));
  expect((await finish(call('e', {}, () => end(nested())))).replaceAll(/ ?[+-]e ?/g, '')).toBe(
    '+a -a +b -b +c -c',
  );
});

test('a shutdown does not wait for the lease that a listener has got from acquire', async () => {
  const { locks, events, log, pause, call, finish } = await start();
  const holder = call('e', {}, () => events.emit('run', () => locks.acquire('k')));
  const closed = holder
    .then(() => pause(10))
    .then(() => locks.onApplicationShutdown())
    .then(() => log.push('closed'));
  expect(
    await finish(
      closed,
      pause(1_000).then(() => log.push('later')),
    ),
  ).toBe('+e -e closed later');
});

test("a single attempt waits for a delayed reader that has kept its caller's exclusive lock", async () => {
  const { pause, call, finish } = await start();
  const holder = call('e', {}, () => (void call('r', { mode: 'shared' }), pause(100)));
  expect(await finish(holder.then(() => call('next', { wait: 0 })))).toBe('+e -e +r -r +next -next');
});

test('tryAcquire does not wait for a sibling', async () => {
  const { locks, log, pause, call, finish } = await start();
  const attempt = () =>
    pause(1).then(async () =>
      log.push((await locks.tryAcquire('k', { reentrant: 'serial' })) ? 'granted' : 'null'),
    );
  expect(await finish(call('e', {}, () => Promise.all([call('a'), attempt()])))).toBe('+e +a null -a -e');
});

test('a listener that declines to share and to wait is refused while its emitter holds the key', async () => {
  const { events, log, pause, call, finish } = await start();
  const listener = () =>
    call('l', { reentrant: false, wait: 0 }).catch((error: Error) => log.push(error.name));
  const emitter = call('e', {}, () => (events.emit('run', listener), pause(100)));
  expect(await finish(emitter)).toBe('+e LockTimeoutError -e');
});

test('a listener of emit still times out behind another holder', async () => {
  const { events, log, pause, call, finish } = await start();
  const listener = () => call('l', { wait: 100 }).catch((error: Error) => log.push(error.name));
  const emitter = call('e', {}, () => (events.emit('run', listener), pause(1_000)));
  const other = pause(1).then(() => call('o', {}, () => pause(101)));
  expect(await finish(emitter, other)).toBe('+e -e +o LockTimeoutError -o');
});

test('a listener of emit runs beside its emitter if the key has room for both', async () => {
  for (const options of [{ mode: 'shared' }, { permits: 2 }] as const) {
    const { events, pause, call, finish } = await start();
    const emitter = call('e', options, () => (events.emit('run', () => call('l', options)), pause(100)));
    expect(await finish(emitter)).toBe('+e +l -l -e');
  }
});

test('a listener with a transaction gives up, because its emitter may need its connection', async () => {
  const { events, log, pause, call, transaction, finish } = await start();
  const listener = () => transaction('L', () => call('l')).catch((error: Error) => log.push(error.name));
  const emitter = call('e', {}, () => (events.emit('run', listener), pause(60_000)));
  expect(await finish(emitter)).toBe('+e LockTimeoutError -e');
});

test("a nested listener waits for the commit of its sibling's transaction", async () => {
  const { events, call, transaction, finish } = await start();
  const listener = (name: string) => () => transaction(name, () => call(name));
  const emitter = call('e', {}, () => events.emitAsync('run', listener('a'), listener('b')));
  expect(await finish(emitter)).toBe('+e +a -a commit a +b -b commit b -e');
});

test.each([
  ['emitAsync', 'LockLostError'],
  ['emit', 'commit L'],
] as const)(
  "after its emitter's loss, the transaction of a listener of %s ends with %s",
  async (emit, end) => {
    const { locks, events, log, pause, transaction, finish } = await start();
    const listener = () => transaction('L', () => pause(20)).catch((error: Error) => log.push(error.name));
    const emitter = locks.using('k', () => Promise.all([events[emit]('run', listener), pause(100)]));
    expect(
      await finish(
        emitter,
        pause(1).then(() => locks.forceRelease('k')),
      ),
    ).toBe(end);
  },
);

test('work that a nested listener detaches waits like any other caller', async () => {
  const { events, pause, call, finish } = await start();
  const listener = () => (void detached(async () => await call('d')), pause(50));
  expect(await finish(call('e', {}, () => events.emitAsync('run', listener)))).toBe('+e -e +d -d');
});

test('a @Locked method that is not awaited runs after the locked method that has called it', async () => {
  const { listeners, log, pause, finish } = await start();
  const parent = listeners.locked(async () => {
    listeners.locked(() => log.push('child')).catch(String);
    await pause(60_000);
    log.push('parent');
  });
  expect(await finish(parent)).toBe('parent child');
});

describe("holdUntil: 'request' in a listener", () => {
  test.each(['emit', 'emitAsync'] as const)('lasts until the listener of %s has ended', async (emit) => {
    const { events, log, pause, call, finish } = await start();
    void events[emit]('run', async () => {
      await call('l', HOLD);
      await pause(100);
      log.push('end');
    });
    expect(await finish(pause(1).then(() => call('o')))).toBe('+l -l end +o -o');
  });

  test.each<GuardOptions>([{}, { reentrant: false, wait: 0 }])(
    'lasts until the request ends that awaits a listener with %j',
    async (options) => {
      const { locks, events, log, pause, call, finish } = await start();
      const request = locks.scope(async () => {
        await events.emitAsync('run', () => call('a', { ...HOLD, ...options }).then(() => call('b')));
        await pause(100);
        log.push('end');
      });
      expect(
        await finish(
          request,
          pause(1).then(() => call('o')),
        ),
      ).toBe('+a -a +b -b end +o -o');
    },
  );

  describe.each<[string, (started: Started, work: () => Promise<unknown>) => unknown]>([
    ['work that it leaves running', (t, work) => t.events.emit('run', () => void t.pause(5).then(work))],
    ['such work after emitAsync', (t, work) => t.events.emitAsync('run', () => void t.pause(5).then(work))],
    [
      'such work behind another listener',
      (t, work) => t.events.emit('run', () => t.events.emit('run', () => void t.pause(5).then(work))),
    ],
    [
      'a listener added with on()',
      (t, work) => (t.events.once('raw', () => void work()), t.events.emit('raw')),
    ],
  ])('for %s', (_, begin) => {
    test("lasts until the emitter's request ends, which can still use the key", async () => {
      const t = await start();
      const request = t.locks.scope(async () => {
        await begin(t, () => t.call('a', HOLD).then(() => t.call('b', HOLD)));
        await t.pause(100);
        await t.call('r');
        await t.pause(100);
        t.log.push('end');
      });
      const other = t.pause(6).then(() => t.call('o'));
      expect(await t.finish(request, other)).toBe('+a -a +b -b +r -r end +o -o');
    });

    test("waits for the emitter's running call", async () => {
      const t = await start();
      const emit = async () => (await begin(t, () => t.call('l', { ...HOLD, wait: 1 })), t.pause(100));
      const request = t.locks.scope(() => t.call('e', HOLD, emit).then(() => t.pause(100)));
      expect(await t.finish(request)).toBe('+e -e +l -l');
    });
  });

  test("does not let another listener of the event into the request's lock", async () => {
    const { locks, events, log, pause, call, finish } = await start();
    events.on('raw', () => void locks.using('other', HOLD, () => undefined));
    events.on('raw', () => void call('l'));
    const request = locks.scope(async () => {
      await call('r', HOLD);
      events.emit('raw');
      await pause(100);
      log.push('end');
    });
    expect(await finish(request)).toBe('+r -r end +l -l');
  });

  test('leaves a single attempt single if no locked call surrounds the emitter', async () => {
    const { locks, events, log, pause, call, finish } = await start();
    const listener = () => call('l', { ...HOLD, wait: 0 }).catch((error: Error) => log.push(error.name));
    const emit = async (ms: number) => pause(ms).then(() => events.emitAsync('run', listener));
    expect(await finish(locks.scope(() => Promise.all([emit(1), emit(5)])))).toBe('+l LockTimeoutError -l');
  });

  test("is refused in work that outlasts both the listener and the emitter's request", async () => {
    const { locks, events, log, pause, call, finish } = await start();
    const work = () => call('a', HOLD).catch((error: Error) => log.push(error.name));
    const request = locks.scope(() => events.emit('run', () => void pause(5).then(work)));
    expect(await finish(request)).toBe('LockConfigurationError');
  });
});
