/** The columns "Throws" and "Hangs" of docs/guides/guarantees.md, except for leaders and jobs. */
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, Logger, UseInterceptors, type ModuleMetadata } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { TracerProvider } from '@opentelemetry/sdk-trace';
import {
  Locked,
  LockInterceptor,
  LockKeyError,
  LockModule,
  LockTimeoutError,
  Sharded,
  ShardService,
  type LockedOptions,
  type LockService,
  type Shard,
} from 'nestjs-interlock';
import type { ConsoleOptions } from 'nestjs-interlock/console';
import { BarrierService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { instrumentLocks } from 'nestjs-interlock/opentelemetry';
import {
  Consumes,
  QueueModule,
  QueueService,
  type ConsumesOptions,
  type Message,
} from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, SignalService, type Signal } from 'nestjs-interlock/signals';
import { ManualClock } from 'nestjs-interlock/testing';
import { consoleApp } from '../support/apps/console-app.js';
import { LeaderApps, type LeaderApp } from '../support/apps/leader-app.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { Gate } from '../support/gate.js';
import type { Observable } from 'rxjs';

const lines = recordLog();
const apps = new LeaderApps();
afterEach(() => apps.close());

const never = (): Promise<never> => new Promise(() => {});
const fail = (): never => {
  throw new Error('broken');
};
const warning = (text: string): unknown => [expect.stringContaining(text)];
const isFree = async ({ locks }: LeaderApp, key: string): Promise<boolean> =>
  (await locks.inspect(key)) === null;

/** Returns the rejection of a call that fails within `ms`. */
async function failureWithin(ms: number, call: Promise<unknown>): Promise<unknown> {
  const failure = call.catch((error: unknown) => error);
  await apps.clock.advance(ms);
  return failure;
}

describe('a locked body', () => {
  it('that throws fails its caller and frees the key', async () => {
    const instance = await apps.start({});
    await expect(instance.locks.using('k', fail)).rejects.toThrow('broken');
    expect(await isFree(instance, 'k')).toBe(true);
  });

  it('that hangs times out its waiters, spares other keys, and is reported after 20 times its ttl', async () => {
    const { locks } = await apps.start({});
    void locks.using('k', never);

    expect(await failureWithin(5_000, locks.acquire('k'))).toBeInstanceOf(LockTimeoutError);
    expect(await locks.using('other', () => 'ran')).toBe('ran');
    await apps.clock.advance(595_000);
    expect(lines.warn).toContainEqual(expect.stringContaining('many times its ttl'));
  });
});

describe('a key function', () => {
  class Orders {
    @Locked((key: () => string) => key())
    async settle(_key: () => string): Promise<string> {
      return 'ran';
    }
  }

  it('that throws fails only its call', async () => {
    const orders = (await apps.start({ providers: [Orders] })).app.get(Orders);
    await expect(orders.settle(fail)).rejects.toThrow('broken');
    expect(await orders.settle(() => 'k')).toBe('ran');
  });

  it.each([never, async () => fail()])(
    'that is async fails its call at once, however it ends',
    async (key) => {
      const orders = (await apps.start({ providers: [Orders] })).app.get(Orders);
      const call = orders.settle(key as () => never);
      await expect(call).rejects.toThrow(LockKeyError);
      await expect(call).rejects.toThrow('returned a Promise, but cannot be async');
      await apps.clock.settle();
    },
  );

  it('of an interceptor that is async and rejects fails only its request', async () => {
    @Controller()
    class Carts {
      @Get()
      @UseInterceptors(LockInterceptor.on((async () => fail()) as () => never))
      show(): void {}
    }
    const { app } = await apps.start({ controllers: [Carts] });
    await app.listen(0, '127.0.0.1');

    expect((await fetch(await app.getUrl())).status).toBe(500);
    expect(lines.error.join()).toContain('The key function of Carts.show returned a Promise');
  });
});

describe('a callback that holds no lock', () => {
  type Callback = () => Promise<never>;
  const WITHIN = { within: '1h' };

  async function refusedCall(
    options: LockedOptions,
    refuse: (instance: LeaderApp) => unknown,
  ): Promise<unknown> {
    class Orders {
      @Locked('k', { wait: 0, ...options })
      async settle(): Promise<void> {}
    }
    const instance = await apps.start({ providers: [Orders] });
    await refuse(instance);
    return instance.app.get(Orders).settle();
  }
  const occupy = ({ locks }: LeaderApp): unknown => locks.acquire('k', { renew: false });
  const disconnect = ({ backend }: LeaderApp): unknown => (backend.plan = () => 'before');

  describe.each<[string, (bad: Callback) => Promise<unknown>]>([
    ['onBusy of Orders.settle', (onBusy) => refusedCall({ onBusy }, occupy)],
    ['onUnavailable of Orders.settle', (onUnavailable) => refusedCall({ onUnavailable }, disconnect)],
    [
      'onDuplicate of once()',
      async (onDuplicate) => {
        const { locks } = await apps.start({});
        await locks.once('k', WITHIN, () => 'first');
        return locks.once('k', { ...WITHIN, onDuplicate }, () => 'second');
      },
    ],
    [
      'cached of singleFlight',
      async (cached) => (await apps.start({})).locks.singleFlight('k', { cached, wait: Infinity }, fail),
    ],
    [
      'onUnavailable of singleFlight',
      async (onUnavailable) => {
        const instance = await apps.start({});
        disconnect(instance);
        return instance.locks.singleFlight('k', { cached: () => null, onUnavailable }, () => 'loaded');
      },
    ],
  ])('%s', (name, call) => {
    it('that throws fails its call', () => expect(call(fail)).rejects.toThrow('broken'));

    it('that hangs delays no other instance, and is reported after a minute', async () => {
      const called = new Gate();
      void call(() => (called.open(), never()));
      await called.opened;
      await apps.clock.advance(60_000);

      expect(await (await apps.start({})).locks.using('k', () => 'ran')).toBe('ran');
      expect(lines.warn).toContainEqual(expect.stringContaining(`${name} has been running for 60 s`));
    });
  });
});

describe.each<[string, (locks: LockService, work: () => unknown) => Promise<unknown>, number]>([
  ['the work of once()', (locks, work) => locks.once('k', { within: '1h' }, work), 600_000],
  [
    'the load of singleFlight',
    (locks, work) => locks.singleFlight('k', { cached: () => null }, work),
    600_000,
  ],
])('%s', (_, call, reportMs) => {
  it('that throws fails its caller, and the next call runs', async () => {
    const { locks } = await apps.start({});
    await expect(call(locks, fail)).rejects.toThrow('broken');
    expect(await call(locks, () => 'ran')).toBe('ran');
  });

  it('that hangs times out the other callers, and is reported after 20 times its ttl', async () => {
    const { locks } = await apps.start({});
    call(locks, never).catch(() => undefined);
    await apps.clock.settle();

    expect(await failureWithin(reportMs, call(locks, fail))).toBeInstanceOf(LockTimeoutError);
    expect(lines.warn).toContainEqual(expect.stringContaining('many times its ttl'));
  });
});

describe('@Sharded', () => {
  class Rows {
    work: () => unknown = () => 'ran';

    @Sharded({ group: 'rows', shards: 2, ttl: '10m' })
    async scan(_shards: readonly Shard[]): Promise<unknown> {
      return this.work();
    }
  }
  const owned = ({ app }: LeaderApp): number => app.get(ShardService).owned('rows').length;

  it('that throws fails its caller and keeps its shards', async () => {
    const instance = await apps.start({ providers: [Rows] });
    const rows = Object.assign(instance.app.get(Rows), { work: fail });
    await expect(rows.scan([])).rejects.toThrow('broken');

    expect(await Object.assign(rows, { work: () => 'ran' }).scan([])).toBe('ran');
    expect(owned(instance)).toBe(2);
  });

  it('that hangs is reported after 10 minutes, and does not keep a shard from moving', async () => {
    const first = await apps.start({ providers: [Rows] });
    const end = new Gate();
    void Object.assign(first.app.get(Rows), { work: () => end.opened }).scan([]);
    await apps.clock.advance(600_000);
    expect(lines.warn.splice(0)).toEqual(warning('Rows.scan has been running for 600 s and may hang'));

    const second = await apps.start({ providers: [Rows] });
    await apps.clock.advance(1_200_000);
    expect([owned(first), owned(second)]).toEqual([1, 1]);
    expect(lines.warn).toEqual(warning('Work on the shards of "rows" has not stopped'));
    end.open();
  });
});

describe('@Consumes', () => {
  async function consume(
    bad: () => unknown,
    options: ConsumesOptions,
  ): Promise<{ queues: QueueService; done: unknown[] }> {
    const done: unknown[] = [];
    class Mails {
      @Consumes('mail', options)
      async send({ data }: Message): Promise<void> {
        if (data === 'bad') await bad();
        done.push(data);
      }
    }
    const { app } = await apps.start({
      imports: [QueueModule.forRoot({ maxDeliveries: 2, backoff: '1s' })],
      providers: [Mails],
    });
    const queues = app.get(QueueService);
    await queues.pushAll('mail', [{ data: 'bad' }, { data: 'good' }]);
    return { queues, done };
  }

  it.each([
    ['throws', fail, 'broken', 2],
    ['hangs past its timeout', never, 'exceeded its timeout', 0],
  ])(
    'that %s is logged, retried and dead-lettered, beside other messages',
    async (_, bad, cause, errorCount) => {
      const { done } = await consume(bad, { timeout: '5s' });
      await apps.clock.advance(15_000);

      expect(done).toEqual(['good']);
      expect(lines.error).toHaveLength(errorCount);
      expect([...lines.error, ...lines.warn]).toEqual(
        [cause, cause, 'was dead-lettered'].map((text) => expect.stringContaining(text)),
      );
    },
  );

  it('that hangs without a timeout occupies one slot, and is reported after 20 times its visibility', async () => {
    const { done } = await consume(never, { concurrency: 2 });
    await apps.clock.advance(600_000);

    expect(done).toEqual(['good']);
    expect(lines.warn).toEqual(warning('If the handler hangs, set timeout on @Consumes'));
  });
});

describe('@OnSignal', () => {
  it.each([
    ['throws', fail, 'Caches.clear failed to handle the signal "changed": broken'],
    ['hangs', never, 'Caches.clear has been running for 60 s and may hang'],
  ])('that %s is reported within a minute, and gets later signals', async (_, bad, message) => {
    const handled: unknown[] = [];
    class Caches {
      @OnSignal('changed')
      async clear({ data }: Signal): Promise<void> {
        if (data === 'bad') await bad();
        handled.push(data);
      }
    }
    const { app } = await apps.start({ imports: [SignalModule.forRoot()], providers: [Caches] });
    for (const data of ['bad', 'good']) await app.get(SignalService).broadcast('changed', data);
    await apps.clock.advance(60_000);

    expect(handled).toEqual(['good']);
    expect(lines.warn).toEqual(warning(message));
  });
});

it('a party that throws or hangs before it arrives times out a latch and a barrier, which count it', async () => {
  const { app } = await apps.start({ imports: [LatchModule.forRoot()] });
  await app.get(LatchService).open('import', { count: 2 });
  await app.get(LatchService).countDown('import');
  const waits = [app.get(LatchService).wait('import'), app.get(BarrierService).wait('all', { parties: 2 })];

  const failures = Promise.all(waits.map((wait) => wait.catch((error: unknown) => String(error))));
  await apps.clock.advance(5_100);
  expect(await failures).toEqual([
    expect.stringContaining('1 of 2 are missing'),
    expect.stringContaining('1 of 2 were missing'),
  ]);
});

describe.each(['events$', 'leader$'] as const)('a subscriber of %s', (name) => {
  async function observe(bad: () => unknown): Promise<{ badCalls: number; goodCalls: number }> {
    const { locks, leaders } = await apps.start({}, { groups: { default: {} } });
    const stream: Observable<unknown> = name === 'events$' ? locks.events$ : leaders.leader$();
    const counts = { badCalls: 0, goodCalls: 0 };
    stream.subscribe(() => (counts.badCalls++, bad()));
    stream.subscribe(() => counts.goodCalls++);
    await apps.clock.settle();
    await leaders.resign();
    await apps.clock.advance(2_000);
    expect([leaders.isLeader(), counts.goodCalls > 1]).toEqual([true, true]);
    return counts;
  }

  it.each([fail, async () => fail()])('that throws is logged, and stays subscribed', async (bad) => {
    const { badCalls, goodCalls } = await observe(bad);
    expect(badCalls).toBe(goodCalls);
    expect(lines.warn).toContainEqual(expect.stringContaining(`A listener of ${name} threw`));
  });

  it('that hangs is not awaited', async () => {
    const { badCalls, goodCalls } = await observe(never);
    expect(badCalls).toBe(goodCalls);
  });
});

describe("the application's logger", () => {
  async function loseLockAndElection(logger: () => unknown): Promise<void> {
    const { locks, leaders } = await apps.start({}, { groups: { default: {} } });
    for (const level of ['log', 'warn', 'error'] as const)
      jest.spyOn(Logger.prototype, level).mockImplementation(logger);
    const lease = await locks.acquire('k');
    await locks.forceRelease('k');
    await leaders.resign();
    await apps.clock.advance(2_000);
    expect([lease.signal.aborted, leaders.isLeader()]).toEqual([true, true]);
  }

  it('that throws interrupts nothing, and its lines become process warnings', async () => {
    const emitted = jest.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    await loseLockAndElection(fail);
    expect(emitted).toHaveBeenCalledWith(expect.stringMatching(/logger threw \(broken\).*"k".*was lost/));
  });

  it('that hangs is not awaited', () => loseLockAndElection(never));
});

describe('a span processor', () => {
  async function lockAndConsume(hooks: Record<string, () => unknown>): Promise<void> {
    let deliveries = 0;
    class Mails {
      @Consumes('mail')
      send(): void {
        deliveries++;
      }
    }
    const instance = await apps.start({ imports: [QueueModule.forRoot()], providers: [Mails] });
    const idle = async (): Promise<void> => undefined;
    const processor = { onStart: idle, onEnd: idle, forceFlush: idle, shutdown: idle, ...hooks };
    instrumentLocks(instance.locks, {
      tracerProvider: new TracerProvider({ spanProcessors: [processor] }),
    });

    expect(await instance.locks.using('k', () => 'ran')).toBe('ran');
    await instance.app.get(QueueService).push('mail', 1);
    await apps.clock.advance(5_000);
    expect([await isFree(instance, 'k'), deliveries]).toEqual([true, 1]);
  }

  it.each(['onStart', 'onEnd'])(
    'that throws in %s is logged once, and affects no lock or message',
    async (hook) => {
      await lockAndConsume({ [hook]: fail });
      expect(lines.warn).toEqual(["The application's tracer threw, so spans are missing: broken"]);
    },
  );

  it('that hangs is not awaited', () => lockAndConsume({ onStart: never, onEnd: never }));
});

describe.each(['write', 'by', 'csrfToken'] as const)('the console option %s', (option) => {
  it.each([
    ['throws', fail, 'broken'],
    ['rejects', async () => fail(), 'broken'],
    ['hangs', never, `its option ${option} did not return within 10000 ms`],
  ])('that %s fails its request within 10 s, and is logged', async (_, bad, cause) => {
    const clock = new ManualClock();
    const called = new Gate();
    const options: ConsoleOptions = { write: true, [option]: () => (called.open(), bad()) };
    const metadata: ModuleMetadata = { imports: [LockModule.forRoot({ clock })] };
    const { ask, act } = await consoleApp('Express', { ...options, open: true }, metadata);
    lines.warn.length = 0;

    const response =
      option === 'csrfToken' ? ask('/csrf') : act(undefined, { action: 'release-lock', key: 'k' });
    await called.opened;
    await clock.advance(10_000);
    expect((await response).status).toBe(500);
    expect(lines.warn).toEqual([`The console failed: ${cause}`]);
    expect((await ask('/')).status).toBe(200);
  });
});

it('a factory of forRootAsync that throws fails the startup with its error', async () => {
  const root = LockModule.forRootAsync({ useFactory: fail });
  await expect(Test.createTestingModule({ imports: [root] }).compile()).rejects.toThrow('broken');
});
