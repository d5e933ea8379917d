/** Provokes each message that names a remedy, and then follows the remedy. */
import { PassThrough, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import { Injectable, Logger, Module, Scope, type ModuleMetadata, type Type } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { lastValueFrom, Observable, of } from 'rxjs';
import {
  detached,
  JobService,
  KeyParam,
  LeaderGuard,
  LeaderOnly,
  LeaderService,
  Locked,
  LockModule,
  LockService,
  lockServiceToken,
  memory,
  OncePerTick,
  OnElected,
  Sharded,
  ShardService,
  trackTransaction,
  type GuardOptions,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { LatchModule, LatchService } from 'nestjs-interlock/latches';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { LockDriver, LockTestingModule, passThroughLocks, provideLocks } from 'nestjs-interlock/testing';
import { closeLater } from '../support/apps/http-app.js';
import { changed } from '../support/apps/rig.js';
import { Gate } from '../support/gate.js';

type Imports = NonNullable<ModuleMetadata['imports']>;
type Subject = { run(...args: unknown[]): unknown };

/**
 * A program, and the remedies that its message must contain. It gets 0 to provoke the message, or the position of a
 * remedy, from 1, and must then resolve with `RAN` and log nothing.
 */
type Case = readonly [cause: string, remedies: readonly string[], program: (remedy: number) => unknown];

const RAN = 'ran';
const YEARLY = '0 0 1 1 *';
const ran = (): string => RAN;
const cron = (): MethodDecorator => Cron(YEARLY);
const everySecond = (): MethodDecorator => Cron('* * * * * *', { disabled: true });
const interval = (): MethodDecorator => Interval(2 ** 31 - 1);
const sharded = (shards = 2): MethodDecorator => Sharded({ group: 'g', shards }) as MethodDecorator;
const returns = (type: unknown): MethodDecorator => Reflect.metadata('design:returntype', type);

async function compile(
  imports: Imports,
  providers: ModuleMetadata['providers'] = [],
): Promise<TestingModule> {
  const app = await Test.createTestingModule({ imports, providers }).compile();
  // on Nest 11, close() would rethrow the error of a failed init()
  return closeLater(await app.init());
}

function start(
  options: LockModuleOptions = {},
  providers: Type[] = [],
  imports: Imports = [],
): Promise<TestingModule> {
  return compile([LockModule.forRoot(options), ...imports], providers);
}

async function locksOf(options: LockModuleOptions = {}): Promise<LockService> {
  return (await start(options)).get(LockService);
}

/** A provider whose method `run` has these decorators, from the top. */
function subject(
  decorators: MethodDecorator[],
  run: Subject['run'] = () => RAN,
  scope = Scope.DEFAULT,
): Type<Subject> {
  @Injectable({ scope })
  class Orders {
    declare run: Subject['run'];
  }
  const descriptor = { value: Object.defineProperty(run, 'name', { value: 'run' }), configurable: true };
  Object.defineProperty(
    Orders.prototype,
    'run',
    Reflect.decorate(decorators, Orders.prototype, 'run', descriptor),
  );
  return Orders;
}

/** Starts an application with a scheduler, and calls the method of its first provider. */
async function call(type: Type<Subject>, args: unknown[] = [], others: Type[] = []): Promise<unknown> {
  const app = await start({}, [type, ...others], [ScheduleModule.forRoot()]);
  return (await app.resolve(type)).run(...args);
}

async function feature<T>(module: Imports[number], service: Type<T>): Promise<T> {
  return (await start({}, [], [module])).get(service);
}

function transaction<T>(work: () => Promise<T>): Promise<T> {
  return trackTransaction({ connection: transaction, transaction: (run) => run(undefined) }, work);
}

const withOptions =
  (...variants: GuardOptions[]) =>
  async (remedy: number): Promise<unknown> =>
    (await locksOf()).using('k', variants[remedy] ?? {}, ran);

const withModule =
  (...variants: LockModuleOptions[]) =>
  (remedy: number): Promise<unknown> =>
    start(variants[remedy]).then(ran);

const withKey =
  (method: () => Subject['run'], args: unknown[], ...keys: string[]) =>
  (remedy: number): Promise<unknown> =>
    call(subject([Locked(keys[remedy] ?? '')], method()), args);

const UNMANAGED: Record<string, () => MethodDecorator[]> = {
  '@Locked': () => [Locked('k')],
  '@LeaderOnly': () => [LeaderOnly()],
  '@Sharded': () => [sharded()],
  '@OncePerTick': () => [cron(), OncePerTick()],
  'a scheduled @LeaderOnly': () => [interval(), LeaderOnly(), Locked('k')],
  'a scheduled @Sharded': () => [interval(), sharded()],
};

const WIRING: Case[] = [
  ...Object.entries(UNMANAGED).map(([name, decorators]): Case => [
    `${name} on an instance created with new`,
    ['provideLocks()'],
    (remedy) => {
      const instance = new (subject(decorators()))();
      return (remedy ? provideLocks(instance) : instance).run();
    },
  ]),
  ...['@Locked', '@LeaderOnly', '@Sharded'].flatMap((name): Case[] => {
    const create = (): Type<Subject> => subject(UNMANAGED[name]?.() ?? []);
    return [
      [
        `${name} without LockModule`,
        ['Import the module'],
        async (remedy) => {
          const type = create();
          return (await compile(remedy ? [LockModule.forRoot()] : [], [type])).get(type).run();
        },
      ],
      [
        `${name} without this`,
        ['bind it'],
        async (remedy) => {
          const type = create();
          const instance = (await start({}, [type])).get(type);
          return Reflect.apply(Reflect.get(instance, 'run'), remedy ? instance : undefined, []);
        },
      ],
    ];
  }),
  [
    'a mock of LockService',
    ['use LockTestingModule'],
    async (remedy) => {
      const type = subject([Locked('k')]);
      const mock = { provide: lockServiceToken(), useValue: {} };
      return (await compile(remedy ? [LockTestingModule.passThrough()] : [], remedy ? [type] : [type, mock]))
        .get(type)
        .run();
    },
  ],
  [
    'provideLocks with another name',
    ['Correct', 'omit the name'],
    (remedy) => {
      const type = subject([LeaderOnly('default', remedy === 2 ? {} : { locks: 'billing' })]);
      return provideLocks(new type(), passThroughLocks(), ['other', 'billing', undefined][remedy]).run();
    },
  ],
  [
    'a missing named service',
    ['correct its locks option', "import LockModule.forRoot({ name: 'billing' })"],
    async (remedy) => {
      const type = subject([Locked('k', remedy === 1 ? {} : { locks: 'billing' })]);
      return (await start({}, [type], remedy === 2 ? [LockModule.forRoot({ name: 'billing' })] : []))
        .get(type)
        .run();
    },
  ],
  [
    'two lock modules',
    ['give them different names', 'override the provider lockServiceToken()'],
    async (remedy) => {
      if (remedy < 2) return start({}, [], [LockModule.forRoot(remedy ? { name: 'second' } : {})]).then(ran);
      const type = subject([LeaderOnly(), Locked('k')]);
      const builder = Test.createTestingModule({ imports: [LockModule.forRoot()], providers: [type] });
      const app = closeLater(
        await builder.overrideProvider(lockServiceToken()).useValue(passThroughLocks()).compile(),
      );
      return (await app.init()).get(type).run();
    },
  ],
  [
    'a name from the factory',
    ['pass it directly'],
    (remedy) => {
      const name = { name: 'billing' };
      return compile([
        LockModule.forRootAsync({ ...(remedy && name), useFactory: () => (remedy ? {} : name) }),
      ]).then(ran);
    },
  ],
  [
    'LeaderGuard without LockModule',
    ['import LockModule.forRoot()'],
    async (remedy) => {
      const app = await compile(remedy ? [LockModule.forRoot()] : [], [LeaderGuard]);
      return (await app.get(LeaderGuard).canActivate(undefined as never)) && RAN;
    },
  ],
  ...(
    [
      ['@Consumes', (locks) => Consumes('q', locks), QueueModule],
      ['@OnSignal', (locks) => OnSignal('s', locks), SignalModule],
    ] satisfies [string, (locks: { locks?: string }) => MethodDecorator, unknown][]
  ).map(([name, decorator, module]): Case => [
    `${name} without its module`,
    ['Import it', 'correct the locks option'],
    (remedy) => {
      const named = [LockModule.forRoot({ name: 'b' }), module.forRoot(remedy === 1 ? { locks: 'b' } : {})];
      return start({}, [subject([decorator(remedy === 2 ? {} : { locks: 'b' })])], named).then(ran);
    },
  ]),
];

const OPTIONS: Case[] = [
  [
    'a bad duration',
    ["'30s'", "'5 minutes'"],
    withOptions({ ttl: 'soon' }, { ttl: '30s' }, { ttl: '5 minutes' }),
  ],
  [
    'minHold above ttl',
    ['set ttl to at least minHold'],
    withOptions({ minHold: '1m', ttl: '30s' }, { minHold: '1m', ttl: '1m' }),
  ],
  ['take without permits', ['set permits'], withOptions({ take: 2 }, { take: 2, permits: 2 })],
  ['mode with permits', ['set only one'], withOptions({ mode: 'shared', permits: 2 }, { permits: 2 })],
  ['a bad prefix', ['_ . / @ -'], withModule({ prefix: 'a:b' }, { prefix: 'a_./@-b' })],
  [
    'a late renew deadline',
    ['about two thirds of ttl'],
    withModule(
      { leadership: { ttl: '150ms', renewDeadline: '149ms' } },
      { leadership: { ttl: '150ms', renewDeadline: '100ms' } },
    ),
  ],
  [
    'an early renew deadline',
    ['several times as long'],
    withModule(
      { leadership: { retry: '2s', renewDeadline: '2s' } },
      { leadership: { retry: '2s', renewDeadline: '6s' } },
    ),
  ],
  [
    'an observer that waits for leadership',
    ['Set candidate: true for this group'],
    async (remedy) => {
      const app = await start({
        leadership: { candidate: false, groups: remedy ? { g: { candidate: true } } : {} },
      });
      return app.get(LeaderService).waitForLeadership({ group: 'g' }).then(ran);
    },
  ],
  [
    'a backend without queues',
    ['Set the locks option'],
    async (remedy) => {
      const backend = changed(memory(), {});
      const imports = [LockModule.forRoot({ name: 'b' }), QueueModule.forRoot(remedy ? { locks: 'b' } : {})];
      const type = subject([Consumes('q', remedy ? { locks: 'b' } : {})]);
      return start({ backend: Object.assign(backend, { link: undefined }) }, [type], imports).then(ran);
    },
  ],
  [
    'the loss of a free key',
    ['acquire it first'],
    async (remedy) => {
      const driver = new LockDriver();
      closeLater({ close: () => driver.locks.stop() });
      if (remedy) await driver.occupy('k');
      return driver.lose('k').then(ran);
    },
  ],
];

const KEYS: Case[] = [
  [
    'adjacent placeholders',
    ["'<a>:<b>'"],
    withKey(() => (a, b) => a && b && RAN, [1, 2], '<a><b>', '<a>:<b>'),
  ],
  [
    'a misspelled parameter',
    ['Correct the name', '<0>'],
    withKey(() => (id) => id && RAN, [1], '<di>', '<id>', '<0>'),
  ],
  [
    'a rest parameter',
    ['<ids.0>', '<0>'],
    withKey(
      () =>
        (...ids) =>
          ids && RAN,
      [1],
      '<ids>',
      '<ids.0>',
      '<0>',
    ),
  ],
  [
    'a property of two destructured parameters',
    ['<0.id> or <1.id>'],
    withKey(
      () =>
        ({ id }: { id: number }, { id: other }: { id: number } = { id: 2 }) =>
          id && other && RAN,
      [{ id: 1 }],
      '<id>',
      '<0.id>',
    ),
  ],
  [
    'an object as a value',
    ['must be a non-empty string, a finite number'],
    withKey(() => (order) => order && RAN, [{ id: 1 }], '<order>', '<order.id>'),
  ],
  [
    'a minified parameter',
    ["@KeyParam('id')"],
    (remedy) => {
      const mark: MethodDecorator = (target, property) => KeyParam('id')(target, property, 0);
      return call(
        subject([Locked('<id>'), ...(remedy ? [mark] : [])], (e) => e && RAN),
        [1],
      );
    },
  ],
  [
    'a computed default value',
    ['Pass the argument', 'use a key function'],
    (remedy) => {
      const locked = remedy === 2 ? (Locked(() => 'k') as MethodDecorator) : Locked('<id>');
      return call(
        subject([locked], (id = Date.now()) => id && RAN),
        remedy === 1 ? [1] : [],
      );
    },
  ],
];

const NESTING: Case[] = [
  [
    'a busy key',
    ['Increase wait', 'onBusy'],
    async (remedy) => {
      const backend = memory();
      const lease = await (await locksOf({ backend })).acquire('k');
      const options = [{ wait: 0 }, { wait: '1m' }, { wait: 0, onBusy: ran }] as const;
      const type = subject([Locked('k', options[remedy])]);
      const app = await start({ backend }, [type]);
      const result = app.get(type).run() as Promise<unknown>;
      if (remedy === 1) await nextTurn().then(() => lease.release());
      return result.finally(() => lease.release());
    },
  ],
  [
    'a call that waits for itself',
    ["reentrant: 'serial'"],
    async (remedy) => {
      const locks = await locksOf({ wait: 0 });
      return locks.using('k', () => locks.using('k', { reentrant: remedy ? 'serial' : false }, ran));
    },
  ],
  [
    'a call under a lease from acquire',
    ['nest both in using()'],
    async (remedy) => {
      const locks = await locksOf({ wait: 0 });
      if (remedy) return locks.using('k', () => locks.using('k', ran));
      const lease = await locks.acquire('k');
      return locks.using('k', ran).finally(() => lease.release());
    },
  ],
  [
    'two orders of keys',
    ['passing an array'],
    async (remedy) => {
      const locks = await locksOf({ wait: remedy ? '1m' : 0 });
      const both = (a: string, b: string): Promise<string> =>
        remedy ? locks.using([a, b], ran) : locks.using(a, () => nextTurn().then(() => locks.using(b, ran)));
      return (await Promise.all([both('a', 'b'), both('b', 'a')]))[0];
    },
  ],
  [
    'a lock upgrade',
    ['stronger lock first'],
    async (remedy) => {
      const locks = await locksOf();
      const [outer, inner] = remedy ? (['exclusive', 'shared'] as const) : (['shared', 'exclusive'] as const);
      return locks.using('k', { mode: outer }, () => locks.using('k', { mode: inner }, ran));
    },
  ],
  [
    'a helper that is not awaited, and awaits a nested call',
    ['Await the function', 'detached()'],
    async (remedy) => {
      const locks = await locksOf();
      const nested = async (): Promise<string> =>
        await locks.using('k', () =>
          nextTurn()
            .then(() => nextTurn())
            .then(() => nextTurn(RAN)),
        );
      const [result] = await locks.using('k', async () => {
        const running = remedy === 2 ? detached(nested) : nested();
        await (remedy === 1 ? running : nextTurn());
        return [running];
      });
      return result;
    },
  ],
  [
    'a suspended transaction',
    ['Join that transaction', 'make this call after it'],
    async (remedy) => {
      const locks = await locksOf({ wait: 0 });
      const locked = (): Promise<string> => locks.using('k', ran);
      if (remedy === 2) return transaction(locked).then(() => transaction(locked));
      return transaction(() => locked().then(() => (remedy ? locked() : transaction(locked))));
    },
  ],
  [
    'no boundary',
    ['locks.scope('],
    async (remedy) => {
      const locks = await locksOf();
      const work = (): Promise<string> => locks.using('k', { holdUntil: 'request' }, ran);
      return remedy ? locks.scope(work) : work();
    },
  ],
  [
    'an Observable as the result of using',
    ['lastValueFrom()', 'return it inside an object'],
    async (remedy) => {
      const bodies = [() => of(RAN), () => lastValueFrom(of(RAN)), () => ({ source: of(RAN) })];
      return (await locksOf()).using('k', bodies[remedy] as () => unknown).then(ran);
    },
  ],
  [
    'a stream as the result of using',
    ['pipeline()'],
    async (remedy) => {
      const stream = Readable.from('a');
      return (await locksOf())
        .using<unknown>('k', () => (remedy ? pipeline(stream, new PassThrough()) : stream))
        .then(ran);
    },
  ],
];

const JOBS: Case[] = [
  [
    '@OncePerTick on a timeout',
    ['with @Cron', 'or @Interval', 'use @Locked', '@LeaderOnly instead'],
    (remedy) => {
      const timeout = Timeout(2 ** 31 - 1);
      const decorators = [
        [timeout, OncePerTick()],
        [everySecond(), OncePerTick()],
        [Interval(60_000), OncePerTick()],
        [timeout, Locked('k')],
        [timeout, LeaderOnly()],
      ];
      return call(subject(decorators[remedy] ?? []));
    },
  ],
  [
    'a wrong order of guards',
    ['@LeaderOnly, @OncePerTick, @Locked'],
    (remedy) => {
      const guards = [LeaderOnly(), OncePerTick(), Locked('k')];
      return call(subject([everySecond(), ...(remedy ? guards : guards.reverse())]));
    },
  ],
  [
    '@Sharded with @LeaderOnly',
    ['Remove the other decorator'],
    (remedy) => call(subject([interval(), ...(remedy ? [] : [LeaderOnly()]), sharded()])),
  ],
  [
    '@OncePerTick without a scheduler',
    ['import ScheduleModule.forRoot()'],
    async (remedy) => {
      const type = subject([everySecond(), OncePerTick()]);
      return (await start({}, [type], remedy ? [ScheduleModule.forRoot()] : [])).get(type).run();
    },
  ],
  [
    'two jobs with one name',
    ['@OncePerTick({ job: … })'],
    (remedy) =>
      call(
        subject([everySecond(), OncePerTick(remedy ? { job: 'a' } : {})]),
        [],
        [subject([cron(), OncePerTick()])],
      ),
  ],
  [
    'two jobs with one key',
    ['different keys'],
    (remedy) => {
      class Invoices extends subject([cron(), Locked('k')]) {}
      return call(subject([interval(), Locked(remedy ? 'a' : 'k')]), [], [Invoices]);
    },
  ],
  [
    'a job with two instances',
    ['provide the class in one module', 'a subclass of its own'],
    async (remedy) => {
      const type = subject([everySecond(), OncePerTick()]);
      class North extends type {}
      class South extends type {}
      const [own, other] = remedy === 2 ? [North, South] : [type, type];
      @Module({ providers: remedy === 1 ? [] : [other] })
      class Other {}
      return (await start({}, [own], [ScheduleModule.forRoot(), Other])).get(own).run();
    },
  ],
  [
    'a request-scoped job',
    ['make the class a singleton'],
    (remedy) => call(subject([interval(), Locked('k')], undefined, remedy ? Scope.DEFAULT : Scope.REQUEST)),
  ],
  [
    'a request-scoped election listener',
    ['make the class a singleton'],
    (remedy) => call(subject([OnElected()], undefined, remedy ? Scope.DEFAULT : Scope.REQUEST)),
  ],
  [
    'a job that returns an Observable',
    ['Return lastValueFrom()'],
    (remedy) =>
      call(
        subject([interval(), Locked('k'), returns(remedy ? Promise : Observable)], () =>
          remedy ? lastValueFrom(of(RAN)) : of(RAN),
        ),
      ),
  ],
  [
    'a guarded method that returns a string',
    ['make it async'],
    (remedy) => call(subject([Locked('k'), returns(remedy ? Promise : String)])),
  ],
  [
    'a leader method that returns a stream',
    ['Await pipeline()'],
    (remedy) =>
      call(
        subject([LeaderOnly()], () =>
          remedy ? pipeline(Readable.from('a'), new PassThrough()).then(ran) : Readable.from('a'),
        ),
      ),
  ],
  [
    'leader work before bootstrap',
    ['Use @OnElected'],
    async (remedy) => {
      const done = new Gate<unknown>();
      const type = subject([remedy ? OnElected() : LeaderOnly()], () => done.open(RAN));
      if (!remedy)
        Object.assign(type.prototype as object, {
          onModuleInit: Reflect.get(type.prototype as Subject, 'run'),
        });
      await start({}, [type]);
      return remedy && done.opened;
    },
  ],
  [
    'rescheduling without records',
    ['remove that option'],
    async (remedy) => {
      const app = await start(
        remedy ? {} : { records: false },
        [subject([cron(), OncePerTick({ job: 'a' })])],
        [ScheduleModule.forRoot()],
      );
      return app.get(JobService).reschedule('a', { cron: '0 0 2 1 *' }).then(ran);
    },
  ],
  [
    'rescheduling a @Locked job',
    ['add @OncePerTick'],
    async (remedy) => {
      const app = await start(
        {},
        [subject([cron(), ...(remedy ? [OncePerTick()] : []), Locked('k')])],
        [ScheduleModule.forRoot()],
      );
      return app.get(JobService).reschedule('Orders.run', { cron: '0 0 2 1 *' }).then(ran);
    },
  ],
  [
    'a shard group that was not joined',
    ['call ShardService.join()'],
    async (remedy) => {
      const shards = (await start()).get(ShardService);
      if (remedy) shards.join({ group: 'g', shards: 2 });
      return shards.owned('g') && RAN;
    },
  ],
  [
    'two sizes of a shard group',
    ['the same values'],
    (remedy) => call(subject([sharded()]), [], [subject([sharded(remedy ? 2 : 3)])]),
  ],
];

const FEATURES: Case[] = [
  [
    'a payload without data',
    ['[{ data: 1 }]'],
    async (remedy) =>
      (await feature(QueueModule.forRoot(), QueueService))
        .pushAll('q', [remedy ? { data: 1 } : (1 as never)])
        .then(ran),
  ],
  [
    'an undefined payload',
    ["{ to: 'anna' }", 'null'],
    async (remedy) =>
      (await feature(QueueModule.forRoot(), QueueService))
        .push('q', [undefined, { to: 'anna' }, null][remedy])
        .then(ran),
  ],
  [
    'a key in a LIFO queue',
    ['Omit the key', 'use a FIFO queue'],
    async (remedy) => {
      const queues = await feature(
        QueueModule.forRoot({ order: remedy === 2 ? 'fifo' : 'lifo' }),
        QueueService,
      );
      return queues.push('q', 1, remedy === 1 ? {} : { key: 'k' }).then(ran);
    },
  ],
  [
    'a full queue',
    ['Retry later', 'increase maxLength'],
    async (remedy) => {
      const queues = await feature(QueueModule.forRoot({ maxLength: remedy === 2 ? 2 : 1 }), QueueService);
      await queues.push('q', 1);
      if (remedy === 1) await queues.pop('q');
      return queues.push('q', 2).then(ran);
    },
  ],
  [
    'a placeholder in a wait',
    ['Use "*"'],
    async (remedy) => {
      const signals = await feature(SignalModule.forRoot(), SignalService);
      return signals.tryWait(remedy ? 'order.*' : 'order.<id>', { timeout: 0 }).then(ran);
    },
  ],
  [
    'a missing signal',
    ['use tryWait'],
    async (remedy) =>
      (await feature(SignalModule.forRoot(), SignalService))
        [remedy ? 'tryWait' : 'wait']('s', { timeout: 0 })
        .then(ran),
  ],
  [
    'a latch that is not open',
    ['Open it before the work starts'],
    async (remedy) => {
      const latches = await feature(LatchModule.forRoot(), LatchService);
      if (remedy) await latches.open('l', { count: 1 });
      return latches.countDown('l').then(ran);
    },
  ],
];

afterEach(() => void jest.restoreAllMocks());

async function outcomeOf(program: () => unknown): Promise<{ result: unknown; messages: string[] }> {
  const messages: string[] = [];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((line) => void messages.push(String(line)));
  const result = await Promise.resolve()
    .then(program)
    .catch((error: unknown) => void messages.push(String(error)));
  await nextTurn();
  return { result, messages: [...messages] };
}

describe.each([...WIRING, ...OPTIONS, ...KEYS, ...NESTING, ...JOBS, ...FEATURES])(
  '%s',
  (_, remedies, program) => {
    test('is reported with its remedies', async () => {
      const { messages } = await outcomeOf(() => program(0));
      for (const remedy of remedies) expect(messages.join('\n')).toContain(remedy);
    });

    test.each(remedies)('is resolved by "%s"', async (remedy) => {
      expect(await outcomeOf(() => program(remedies.indexOf(remedy) + 1))).toEqual({
        result: RAN,
        messages: [],
      });
    });
  },
);

test('provideLocks gives instances one leadership and one set of shards on driven locks, until they stop', async () => {
  const driver = new LockDriver();
  const types = [LeaderOnly(), LeaderOnly(), sharded()].map((decorator) => subject([decorator]));
  const results = types.map((type) => provideLocks(new type(), driver.locks).run());
  expect(await Promise.all(results)).toEqual([RAN, RAN, RAN]);
  await driver.locks.stop();
  expect(driver.clock.pendingTimers).toBe(0);
});
