import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Logger,
  Module,
  Post,
  Scope,
  SetMetadata,
  UseGuards,
} from '@nestjs/common';
import { APP_FILTER, LazyModuleLoader } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import type { DynamicModule, INestApplication } from '@nestjs/common';
import { Observable, of, Subject, takeUntil } from 'rxjs';
import {
  currentLease,
  LeaderGuard,
  leaderServiceToken,
  LeaderOnly,
  LeaderService,
  Locked,
  LockExceptionFilter,
  LockInventory,
  LockModule,
  LockService,
  memory,
  MemoryServer,
  OnDeposed,
  OnElected,
  Sharded,
  ShardService,
  type Leadership,
  type Shard,
} from 'nestjs-interlock';
import { callAsConsumer } from '../../lib/nest/methods/observable-results.js';
import { Test } from '@nestjs/testing';
import { getEventListeners } from 'node:events';
import { Gate } from '../support/gate.js';
import { failureOf, turns } from '../support/apps/guarded-app.js';
import { LeaderApps, type LeaderApp } from '../support/apps/leader-app.js';

const NEVER_BY_ITSELF = '0 0 1 1 *';

let runs: string[] = [];
let reported: string[] = [];
let made: string[] = [];
let gate = new Gate();
let stream = new Subject<number>();

@Injectable()
class Jobs {
  constructor(
    private readonly leaders: LeaderService,
    private readonly locks: LockService,
  ) {}

  @LeaderOnly()
  @Cron(NEVER_BY_ITSELF, { name: 'below' })
  async below(): Promise<void> {
    runs.push(`below ${currentLease()?.key}`);
  }

  @Cron(NEVER_BY_ITSELF, { name: 'above' })
  @LeaderOnly()
  async above(): Promise<void> {
    runs.push('above');
    await gate.opened;
  }

  @Interval('interval', 3_600_000)
  @LeaderOnly()
  async regular(): Promise<void> {
    runs.push('regular');
  }

  @LeaderOnly()
  @Timeout('timeout', 3_600_000)
  async later(): Promise<void> {
    runs.push('later');
  }

  @LeaderOnly('reports')
  async byHand(who: string): Promise<string> {
    return `done for ${who}`;
  }

  @LeaderOnly('reports', { onFollower: 'throw' })
  async strict(): Promise<string> {
    return 'done';
  }

  @LeaderOnly('reports')
  watch(): Observable<number> {
    made.push('watch');
    return stream;
  }

  @LeaderOnly('reports')
  @Locked('import')
  async import(): Promise<object> {
    const lease = currentLease();
    const signal = lease?.signal;
    await gate.opened;
    try {
      lease?.assertHeld();
      return { key: lease?.key, held: lease?.held };
    } catch (error) {
      const thrown = (error as Error).name;
      return { key: lease?.key, held: lease?.held, thrown, isAbortReason: signal?.reason === error };
    }
  }

  @LeaderOnly('reports')
  async lockInside(): Promise<string> {
    const lease = await this.locks.acquire('import');
    const { signal } = lease;
    await gate.opened;
    await lease.release();
    return `${lease.key}: ${(signal.reason as Error | undefined)?.name}`;
  }

  /** Declares no return type. */
  @LeaderOnly('reports')
  undeclared() {
    return stream.asObservable();
  }

  /** The metadata that `@Query` of `@nestjs/graphql` sets. */
  @SetMetadata('graphql:resolver_type', 'Query')
  @LeaderOnly('reports')
  async report(): Promise<string> {
    return 'report';
  }

  @LeaderOnly('reports')
  async giveUp(): Promise<boolean> {
    return this.leaders.resign('reports');
  }

  @OnElected('reports')
  elected({ group, term, signal }: Leadership): void {
    reported.push(`elected ${group} ${term} ${signal.aborted} ${currentLease()?.fence === term}`);
  }

  @OnDeposed('reports')
  async deposed({ group, term, signal }: Leadership): Promise<void> {
    await turns();
    reported.push(`deposed ${group} ${term} ${signal.aborted}`);
  }
}

@Controller()
class Pages {
  @Get('page')
  @LeaderOnly('reports')
  page(): string {
    return 'page';
  }

  @LeaderOnly('reports')
  @Get('stream')
  rows(): Observable<string> {
    return of('rows');
  }

  @Post('guarded')
  @UseGuards(LeaderGuard.of('reports'))
  guarded(): string {
    return 'guarded';
  }

  @Get('usual')
  @UseGuards(LeaderGuard)
  usual(): string {
    return 'usual';
  }
}

const apps = new LeaderApps();

beforeEach(() => {
  runs = [];
  reported = [];
  made = [];
  gate = new Gate();
  stream = new Subject();
});
afterEach(() => apps.close());

const replica = (address?: string): Promise<LeaderApp> =>
  apps.start(
    {
      imports: [ScheduleModule.forRoot()],
      providers: [Jobs, { provide: APP_FILTER, useClass: LockExceptionFilter }],
      controllers: [Pages],
    },
    { ttl: '3s', ...(address === undefined ? {} : { address }) },
  );

async function tick({ app }: LeaderApp, name: string): Promise<void> {
  void app.get(SchedulerRegistry).getCronJob(name).fireOnTick();
  await turns(10);
}

const skips = ({ events }: LeaderApp): unknown[] =>
  events.flatMap((event) => (event.type === 'skipped' ? [`${event.site}: ${event.why}`] : []));

describe('a leader-only method', () => {
  it('runs on one instance, above and below its schedule, in the scope of the term', async () => {
    const leader = await replica();
    const follower = await replica();
    for (const one of [leader, follower]) {
      await tick(one, 'below');
      await tick(one, 'above');
      await one.app.get(Jobs).regular();
      await one.app.get(Jobs).later();
    }
    expect(runs).toEqual(['below leader:default', 'above', 'regular', 'later']);
    expect(skips(follower)).toEqual(
      ['below', 'above', 'regular', 'later'].map((name) => `Jobs.${name}: this instance does not lead`),
    );
    gate.open();
  });

  it('skips or throws on a follower according to onFollower', async () => {
    const leader = await replica('http://10.0.0.7:3000');
    const follower = await replica();
    expect(await leader.app.get(Jobs).byHand('me')).toBe('done for me');
    expect(await follower.app.get(Jobs).byHand('me')).toBeUndefined();
    expect(await leader.app.get(Jobs).strict()).toBe('done');
    // a skipped query must not look like an empty result
    expect(await failureOf(follower.app.get(Jobs).report())).toMatchObject({ name: 'NotLeaderError' });
    expect(await failureOf(follower.app.get(Jobs).strict())).toMatchObject({
      name: 'NotLeaderError',
      group: 'reports',
      leader: { identity: 'replica-1', address: 'http://10.0.0.7:3000' },
      message:
        'This instance does not lead "reports": the leader is replica-1, at http://10.0.0.7:3000. Nothing has run; send the request to the leader.',
    });
  });

  it('keeps a returned Observable in the term until it ends', async () => {
    const leader = await replica();
    const follower = await replica();
    const seen: number[] = [];
    leader.app
      .get(Jobs)
      .watch()
      .subscribe((value) => void seen.push(value));
    await turns();
    stream.next(1);
    const resigned = leader.leaders.resign('reports');
    await turns(10);
    expect(follower.leaders.isLeader('reports')).toBe(false);
    stream.next(2);
    stream.complete();
    await resigned;
    await turns(10);
    expect([seen, follower.leaders.isLeader('reports')]).toEqual([[1, 2], true]);
  });

  it('creates its Observable before a resignation can intervene', async () => {
    const leader = await replica();
    const jobs = leader.app.get(Jobs);
    for (let steps = 0; steps < 8; steps++) {
      reported = [];
      const stopped = new Subject<void>();
      jobs.watch().pipe(takeUntil(stopped)).subscribe();
      for (let step = 0; step < steps; step++) await Promise.resolve();
      const resigned = leader.leaders.resign('reports');
      const wasMade = made.length;
      await turns();
      expect({ steps, made: made.length }).toEqual({ steps, made: wasMade });
      stopped.next();
      await resigned;
      await leader.clock.advance(1_000);
      expect(leader.leaders.isLeader('reports')).toBe(true);
    }
  });

  it('checks leadership on each subscription to the undeclared Observable of a handler', async () => {
    const leader = await replica();
    const follower = await replica();
    const result = callAsConsumer('Jobs.undeclared', () => leader.app.get(Jobs).undeclared());
    const late = (await result) as Observable<number>;
    const seen: unknown[] = [];
    const subscription = late.subscribe((value) => void seen.push(value));
    await turns();
    stream.next(1);
    const resigned = leader.leaders.resign('reports');
    await turns(10);
    expect([seen, follower.leaders.isLeader('reports')]).toEqual([[1], false]);
    subscription.unsubscribe();
    await resigned;
    await turns(10);
    expect(follower.leaders.isLeader('reports')).toBe(true);
    late.subscribe((value) => void seen.push(value));
    await turns();
    stream.next(2);
    expect(seen).toEqual([1, undefined]);
  });

  it.each([
    ['a resignation', 'NotLeaderError', ({ leaders }: LeaderApp) => leaders.resign('reports')],
    ['a loss', 'LockLostError', ({ locks }: LeaderApp) => locks.forceRelease('leader:reports')],
  ])('is signalled under an inner lock when the leadership ends by %s', async (_by, thrown, end) => {
    const leader = await replica();
    const run = leader.app.get(Jobs).import();
    await turns();
    const ended = end(leader);
    await turns();
    gate.open();
    // Only the term has ended. The inner lock is still held, but its lease throws the term's error.
    expect(await run).toEqual({ key: 'import', held: true, thrown, isAbortReason: true });
    await ended;
  });

  it('is signalled through a manually acquired lease when the leadership ends', async () => {
    const leader = await replica();
    const run = leader.app.get(Jobs).lockInside();
    await turns();
    const ended = leader.leaders.resign('reports');
    await turns();
    gate.open();
    expect(await run).toBe('import: NotLeaderError');
    await ended;
  });

  it('does not start if the leadership ends while it waits for an inner lock', async () => {
    const leader = await replica();
    const other = await leader.locks.acquire('import');
    const run = failureOf(leader.app.get(Jobs).import());
    await turns();
    const ended = leader.leaders.resign('reports');
    expect(await run).toMatchObject({ name: 'NotLeaderError' });
    await ended;
    expect((await leader.locks.inspect('import'))?.waiting).toBe(0);
    await other.release();
  });

  it('leaks no listeners on the term signal', async () => {
    const leader = await replica();
    const { signal } = leader.leaders.assertLeader('reports');
    const before = getEventListeners(signal, 'abort').length;
    const run = leader.app.get(Jobs).import();
    await turns();
    expect(getEventListeners(signal, 'abort')).toHaveLength(before + 1);
    gate.open();
    expect(await run).toEqual({ key: 'import', held: true });
    expect(getEventListeners(signal, 'abort')).toHaveLength(before);
  });

  it('is signalled outside the scope of the caller that ends the term', async () => {
    const { leaders, locks } = await replica();
    let tried: Promise<unknown> | undefined;
    leaders.assertLeader('reports').signal.addEventListener('abort', () => {
      tried = locks.tryAcquire('k');
    });
    await locks.using('k', async () => {
      await leaders.resign('reports');
      expect((await tried) === null).toBe(true);
    });
  });

  it('can resign, and the next candidate takes over immediately', async () => {
    const leader = await replica();
    const follower = await replica();
    expect(await leader.app.get(Jobs).giveUp()).toBe(true);
    await turns(10);
    expect([leader, follower].map(({ leaders }) => leaders.isLeader('reports'))).toEqual([false, true]);
  });

  it('can be created at run time, and is skipped during shutdown', async () => {
    const leader = await replica();
    const wrapped = leader.leaders.wrap((count: number) => count + 1, 'reports');
    expect(await wrapped(1)).toBe(2);
    await tick(leader, 'above');
    let closed = false;
    const closing = leader.app.close().then(() => (closed = true));
    await turns(10);
    expect([closed, leader.leaders.isLeader()]).toEqual([false, true]);
    expect(await wrapped(1)).toBeUndefined();
    gate.open();
    await closing;
  });

  it('never runs without a leader service', async () => {
    const jobs = new Jobs({} as LeaderService, {} as LockService);
    await expect(async () => jobs.byHand('me')).rejects.toThrow(
      /^Jobs\.byHand is guarded by a lock, but no lock service was injected into this instance/,
    );
  });
});

describe('election listeners', () => {
  it('are called once per start and end of a term, before the lock is handed off', async () => {
    const leader = await replica();
    const first = leader.leaders.term('reports');
    expect(reported).toEqual([`elected reports ${first} false true`]);
    const next = await replica();
    await leader.leaders.resign('reports');
    await turns(10);
    const second = next.leaders.term('reports');
    expect(reported.slice(1)).toEqual([
      `deposed reports ${first} true`,
      `elected reports ${second} false true`,
    ]);
    await next.app.close();
    expect(reported.slice(3)).toEqual([`deposed reports ${second} true`]);
  });

  it('in a lazily loaded module are notified of the current term immediately', async () => {
    @Injectable()
    class Late {
      @OnElected('reports')
      elected({ term }: Leadership): void {
        reported.push(`late ${term} ${currentLease()?.fence === term}`);
      }

      @OnDeposed('reports')
      deposed({ term }: Leadership): void {
        reported.push(`late, over ${term}`);
      }
    }
    @Module({ providers: [Late, { provide: 'alias', useExisting: Late }] })
    class LateModule {}
    const { app, leaders } = await replica();
    const first = leaders.term('reports');
    reported = [];
    await app.get(LazyModuleLoader).load(() => LateModule);
    await apps.clock.settle();
    expect(reported).toEqual([`late ${first} true`]);
    await leaders.resign('reports');
    await apps.clock.advance(1_000);
    const second = leaders.term('reports');
    expect(reported.filter((what) => what.startsWith('late'))).toEqual([
      `late ${first} true`,
      `late, over ${first}`,
      `late ${second} true`,
    ]);
  });
});

describe('an application that is closed twice', () => {
  it('waits for the listeners in both calls before releasing locks', async () => {
    @Injectable()
    class Slow {
      @OnDeposed('slow')
      async deposed(): Promise<void> {
        reported.push('deposed');
        await gate.opened;
        reported.push('deposed ended');
      }
    }
    const { app, clock, leaders, events } = await apps.start({ providers: [Slow] }, { ttl: '1m' });
    expect(leaders.isLeader('slow')).toBe(true);
    const closings = [app.close(), app.close()];
    await turns(10);
    expect(reported).toEqual(['deposed']);
    gate.open();
    await clock.settle();
    await Promise.all(closings);
    expect(events.map(({ type }) => type).filter((type) => type === 'lost' || type === 'released')).toEqual([
      'released',
    ]);
  });
});

describe('a leader-only handler', () => {
  const ask = async (app: INestApplication, path: string, method = 'GET'): Promise<unknown[]> => {
    const server = app.getHttpServer() as { address(): { port: number } | null };
    if (!server.address()) await app.listen(0, '127.0.0.1');
    const response = await fetch(`http://127.0.0.1:${server.address()?.port}/${path}`, { method });
    const text = await response.text();
    return [response.status, response.status === 503 ? (JSON.parse(text) as unknown) : text];
  };

  it("responds with 503 and the leader's address on a follower", async () => {
    const leader = await replica('http://10.0.0.7:3000');
    const follower = await replica();
    const refusal = [
      503,
      {
        statusCode: 503,
        error: 'NotLeaderError',
        code: 'NOT_LEADER',
        message: 'This cannot be done right now; try again soon.',
        leader: 'http://10.0.0.7:3000',
      },
    ];
    for (const [path, method, answer] of [
      ['page', 'GET', [200, 'page']],
      ['stream', 'GET', [200, 'rows']],
      ['guarded', 'POST', [201, 'guarded']],
      ['usual', 'GET', [200, 'usual']],
    ] as const) {
      expect([path, await ask(leader.app, path, method)]).toEqual([path, answer]);
      expect([path, await ask(follower.app, path, method)]).toEqual([path, refusal]);
    }
    // a failed leader lookup must not hang the request
    follower.backend.plan = () => 'before';
    await apps.clock.advance(1_000);
    expect((await ask(follower.app, 'page'))[1]).not.toHaveProperty('leader');
  });
});

describe('the inventory', () => {
  it('lists the guards, and warns of methods that can never run', async () => {
    @Injectable({ scope: Scope.REQUEST })
    class PerRequest {
      @Cron(NEVER_BY_ITSELF)
      @Locked('per-request')
      run(): void {}
    }
    @Injectable()
    class Others {
      @Cron(NEVER_BY_ITSELF)
      @Locked('per-request')
      same(): void {}

      @Sharded({ group: 'imports', shards: 4 })
      @Interval(1_000_000)
      async import(shards: readonly Shard[]): Promise<string[]> {
        return shards.map(({ index, of: all, fence }) => `${index} of ${all} ${typeof fence}`);
      }
    }
    @Module({ providers: [Others] })
    class Second {}
    const { app } = await apps.start({
      imports: [ScheduleModule.forRoot(), Second],
      providers: [PerRequest, Others, Jobs],
    });
    const { methods } = app.get(LockInventory);
    expect(methods.find(({ site }) => site === 'Jobs.above')).toEqual({
      kind: 'leader-only',
      site: 'Jobs.above',
      subject: 'default',
      schedule: 'cron',
      instances: 1,
      warnings: [],
    });
    expect(methods.find(({ site }) => site === 'Others.import')).toMatchObject({
      kind: 'sharded',
      subject: 'imports',
      instances: 2,
    });
    const warnings = methods.flatMap((method) => method.warnings);
    expect(warnings).toEqual([
      'PerRequest.run is scheduled and guarded, but its class is request-scoped, so it will never run on its schedule; make the class a singleton.',
      expect.stringMatching(/^Others\.same .* has 2 instances/),
      'PerRequest.run and Others.same are jobs with the same key "per-request", so one is skipped while the other runs; give them different keys unless that is intended.',
      expect.stringMatching(/^Others\.import .* has 2 instances/),
    ]);
    await apps.clock.settle();
    expect(await app.get(Others).import([])).toEqual([
      '0 of 4 bigint',
      '1 of 4 bigint',
      '2 of 4 bigint',
      '3 of 4 bigint',
    ]);
    expect(app.get(ShardService).owned('imports')).toHaveLength(4);
  });

  it('warns once of a job whose class has several instances, but not of an alias', async () => {
    @Injectable()
    class Drainer {
      constructor(@Inject('queue') readonly queue: string) {}

      @Interval(3_600_000)
      @LeaderOnly()
      @Locked('drain')
      async drain(): Promise<string> {
        return this.queue;
      }
    }
    class Mails extends Drainer {}
    class Orders extends Drainer {}
    const feature = (queue: string, type: typeof Drainer): DynamicModule => ({
      module: class Feature {},
      providers: [type, { provide: 'queue', useValue: queue }, { provide: 'alias', useExisting: type }],
    });
    const warned: unknown[] = [];
    const spy = jest.spyOn(Logger.prototype, 'warn').mockImplementation((text) => void warned.push(text));
    await apps.start({ imports: [feature('mails', Drainer), feature('orders', Drainer)] });
    expect(warned.splice(0)).toEqual([
      'Drainer.drain is scheduled and guarded, and its class has 2 instances, of which only one runs it; provide the class in one module, or, if they differ on purpose, give each a subclass of its own.',
    ]);
    await apps.close();
    const features = [feature('mails', Mails), feature('orders', Orders)];
    const { app } = await apps.start({ imports: [ScheduleModule.forRoot(), ...features] });
    spy.mockRestore();
    expect(warned.filter((text) => String(text).includes('instances'))).toEqual([]);
    expect([await app.get(Mails).drain(), await app.get(Orders).drain()]).toEqual(['mails', 'orders']);
  });

  it('warns of methods that name a lock service which no module provides', async () => {
    @Injectable()
    class Billing {
      @OnElected('bills', { locks: 'biling' })
      elected(): void {}

      @LeaderOnly('bills', { locks: 'billing' })
      bill(): void {}

      @Locked('bill', { locks: 'biling' })
      pay(): void {}
    }
    const warned: unknown[] = [];
    const spy = jest.spyOn(Logger.prototype, 'warn').mockImplementation((text) => void warned.push(text));
    await apps.start({
      imports: [LockModule.forRoot({ name: 'billing', clock: apps.clock })],
      providers: [Billing],
    });
    spy.mockRestore();
    const problem = 'uses the lock service "biling", which no module provides, so';
    const remedy = "correct its locks option, or import LockModule.forRoot({ name: 'biling' }).";
    expect(warned).toEqual([
      `Billing.elected ${problem} it is never called; ${remedy}`,
      `Billing.pay ${problem} every call to it fails; ${remedy}`,
    ]);
  });

  it('warns of guarded methods declared synchronous, except handlers and jobs', async () => {
    @Injectable()
    class Rooms {
      @LeaderOnly()
      @Locked('free')
      isFree(): boolean {
        return false;
      }

      @Locked('count')
      count(): number {
        return 0;
      }

      @Locked('name')
      async name(): Promise<string> {
        return '';
      }

      @Cron(NEVER_BY_ITSELF)
      @Locked('clean')
      clean(): number {
        return 0;
      }
    }
    @Controller('rooms')
    class RoomsController {
      @Get()
      @Locked('above')
      above(): string {
        return '';
      }

      @Locked('below')
      @Get('below')
      below(): string {
        return '';
      }
    }
    const { app } = await apps.start({
      imports: [ScheduleModule.forRoot()],
      providers: [Rooms],
      controllers: [RoomsController],
    });
    const { methods } = app.get(LockInventory);
    const remedy = 'and the compiler will find the callers that do not await it.';
    expect(new Set(methods.flatMap(({ warnings }) => warnings))).toEqual(
      new Set([
        `Rooms.isFree returns a Promise because it is guarded, though it is declared to return a boolean; make it async, with Promise<boolean>, ${remedy}`,
        `Rooms.count returns a Promise because it is guarded, though it is declared to return a number; make it async, with Promise<number>, ${remedy}`,
      ]),
    );
  });

  it('rejects request-scoped election listeners', async () => {
    @Injectable({ scope: Scope.REQUEST })
    class PerRequest {
      @OnElected()
      elected(): void {}
    }
    await expect(apps.start({ providers: [PerRequest] })).rejects.toThrow(
      '@OnElected is on PerRequest.elected, but its class is request-scoped, so there is no instance to notify; make the class a singleton.',
    );
  });

  it('rejects misplaced decorators', () => {
    expect(() => LeaderOnly()({}, 'x', {})).toThrow(/@LeaderOnly is on Object\.x, which is not a method/);
    expect(() => LeaderOnly('a b')({}, 'x', { value: () => undefined })).toThrow(/The name of a group/);
    expect(() =>
      LeaderOnly('a', { onFollower: 'wait' as never })({}, 'x', { value: () => undefined }),
    ).toThrow("onFollower of Object.x is \"wait\"; expected 'skip' or 'throw'.");
    expect(() =>
      LeaderOnly('a', { onfollower: 'throw' } as never)({}, 'x', { value: () => undefined }),
    ).toThrow(
      'There is no option "onfollower" of @LeaderOnly on Object.x; expected one of: onFollower, locks.',
    );
    expect(() => OnElected('a', { lock: 'b' } as never)({}, 'x', { value: () => undefined })).toThrow(
      'There is no option "lock" of @OnElected on Object.x; expected one of: locks.',
    );
    expect(() => OnDeposed('a', null as never)({}, 'x', { value: () => undefined })).toThrow(
      'The options of @OnDeposed on Object.x are null; expected an object such as { locks: … }.',
    );
    expect(() => LeaderGuard.of('a', { lock: 'b' } as never)).toThrow(
      'There is no option "lock" of LeaderGuard; expected one of: locks.',
    );
    expect(() => OnElected()(class {}, 'x', { value: () => undefined })).toThrow(/which is static/);
  });
});

describe('a named lock service', () => {
  it('has elections, ticks and shards of its own', async () => {
    @Injectable()
    class Billing {
      @LeaderOnly('reports', { locks: 'billing' })
      async bill(): Promise<string> {
        return `billed under ${currentLease()?.key}`;
      }

      @OnElected('reports', { locks: 'billing' })
      elected({ term }: Leadership): void {
        reported.push(`billing elected ${term}`);
      }

      @Sharded({ group: 'bills', shards: 2, locks: 'billing' })
      async all(shards: readonly Shard[]): Promise<number> {
        return shards.length;
      }
    }
    const name = 'billing';
    const { app } = await apps.start({
      imports: [LockModule.forRoot({ name, clock: apps.clock, leadership: { ttl: '2s' } })],
      providers: [Billing],
    });
    expect(await app.get(Billing).bill()).toBe('billed under leader:reports');
    expect(await app.get(Billing).all([])).toBe(2);
    expect(reported).toEqual(['billing elected 1']);
    expect(app.get<LeaderService>(leaderServiceToken(name)).isLeader('reports')).toBe(true);
    expect(await app.get(LeaderService).whoLeads('reports')).toBeNull();
  });
});

describe('concurrent runs', () => {
  @Injectable()
  class Slow {
    readonly gate = new Gate();
    running = 0;

    @LeaderOnly()
    async run(): Promise<void> {
      this.running++;
      await this.gate.opened;
    }

    @LeaderOnly()
    @Locked('slow', { wait: 0, onBusy: 'skip' })
    async oneRun(): Promise<void> {
      await this.run();
    }
  }

  it.each<['run' | 'oneRun', number]>([
    ['run', 2],
    ['oneRun', 1],
  ])('of %s on the leader: %i', async (method, count) => {
    const module = Test.createTestingModule({ imports: [LockModule.forRoot()], providers: [Slow] });
    const app = (await module.compile()).createNestApplication({ logger: false });
    await app.init();
    await app.get(LeaderService).waitForLeadership();
    const slow = app.get(Slow);
    const runs = [slow[method](), slow[method]()];
    await turns(20);
    expect(slow.running).toBe(count);
    slow.gate.open();
    await Promise.all(runs);
    await app.close();
  });
});

describe('two unnamed lock services in non-global modules', () => {
  it('each hold elections only for the classes they are injected into', async () => {
    const server = new MemoryServer();
    const locks = (): DynamicModule => LockModule.forRoot({ global: false, backend: memory({ server }) });
    @Injectable()
    class Reporting {
      @OnElected('reports')
      elected(): void {
        reported.push('reporting');
      }

      @LeaderOnly('reports')
      async run(): Promise<string> {
        return 'reported';
      }
    }
    @Injectable()
    class Cleaning {
      @LeaderOnly('cleaning')
      async run(): Promise<string> {
        return 'cleaned';
      }
    }
    @Module({ imports: [locks()], providers: [Reporting], exports: [Reporting] })
    class ReportingModule {}
    @Module({ imports: [locks()], providers: [Cleaning], exports: [Cleaning] })
    class CleaningModule {}
    const module = await Test.createTestingModule({ imports: [CleaningModule, ReportingModule] }).compile();
    const app = module.createNestApplication({ logger: false });
    await app.init();
    await turns(20);
    expect([await app.get(Reporting).run(), await app.get(Cleaning).run()]).toEqual(['reported', 'cleaned']);
    expect(reported).toEqual(['reporting']);
    await app.close();
  });
});
