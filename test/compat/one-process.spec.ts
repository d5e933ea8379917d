/**
 * Two releases in one process, as when an application and a library it uses depend on different versions. The `host`
 * copy provides the lock service; the `guest` copy provides decorators, feature modules and helpers.
 */
import { describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Logger,
  UseFilters,
  UseGuards,
  UseInterceptors,
  type ModuleMetadata,
} from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import {
  BasicTracerProvider,
  InMemorySpanExporter,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-base';
import type {
  JobContext,
  JobRecord,
  JobService,
  LeaderService,
  LockEvent,
  LockModuleOptions,
  LockService,
  Shard,
} from 'nestjs-interlock';
import type { ConsoleState, LockPage } from 'nestjs-interlock/console';
import type { Message } from 'nestjs-interlock/queues';
import type { Signal } from 'nestjs-interlock/signals';
import { Observable, Subject } from 'rxjs';
import { closeLater, serve } from '../support/apps/http-app.js';
import { Reader } from '../support/apps/telemetry-ledger.js';
import { failure } from '../support/failure.js';
import { Gate } from '../support/gate.js';
import { until } from '../support/until.js';
import { loadCopy, type LoadedCopy } from './loaded-copy.js';
import { RELEASES } from './releases/index.mjs';
import { isSupported, type Capability } from './unsupported-mixes.js';

const EVERY_SECOND = '* * * * * *';

Logger.overrideLogger(false);

const current = await loadCopy();
for (const release of RELEASES) {
  const { version } = release;
  const released = await loadCopy(release);
  describe(`LockModule of ${version} with the current release`, () => {
    describeMix(released, current, (capability) => isSupported(version, 'host', capability));
  });
  describe(`the current LockModule with ${version}`, () => {
    describeMix(current, released, (capability) => isSupported(version, 'guest', capability));
  });
}

function describeMix(
  host: LoadedCopy,
  guest: LoadedCopy,
  supports: (capability: Capability) => boolean,
): void {
  const scenario = (capability: Capability, title: string, body: () => Promise<void>): void => {
    if (supports(capability)) it(title, body, 90_000);
  };
  const lockModule = (options: Partial<LockModuleOptions> = {}) =>
    host.LockModule.forRoot({ backend: host.memory(), ...options });
  const locksOf = (app: Pick<TestingModule, 'get'>): LockService => app.get(host.lockServiceToken());
  const jobsOf = (app: TestingModule): JobService => app.get(host.jobServiceToken());
  const isHeld = async (app: Pick<TestingModule, 'get'>, key: string): Promise<boolean> =>
    ((await locksOf(app).inspect(key))?.holders.length ?? 0) > 0;
  const start = async (
    providers: ModuleMetadata['providers'] = [],
    imports: ModuleMetadata['imports'] = [],
    module = lockModule(),
  ): Promise<TestingModule> => {
    const app = await Test.createTestingModule({ imports: [module, ...imports], providers }).compile();
    return closeLater(app).init();
  };
  const startJobs = (providers: ModuleMetadata['providers'], options?: Partial<LockModuleOptions>) =>
    start(providers, [ScheduleModule.forRoot()], lockModule(options));
  const eventsOf = (app: TestingModule): LockEvent[] => {
    const events: LockEvent[] = [];
    locksOf(app).events$.subscribe((event) => events.push(event));
    return events;
  };
  const recorded = async (app: TestingModule, job: string, expected: Partial<JobRecord>): Promise<void> => {
    const matches = (run: JobRecord): boolean =>
      Object.entries(expected).every(([name, value]) => run[name as keyof JobRecord] === value);
    const jobs = jobsOf(app);
    await until(async () => (await jobs.list()).some((info) => info.job === job), `${job} is listed`);
    await until(async () => (await jobs.runs(job)).some(matches), `${job} has ${JSON.stringify(expected)}`);
  };
  const aborted = (signal: AbortSignal | undefined): Promise<void> =>
    until(() => signal?.aborted === true, 'the signal aborts');

  scenario('context', 'currentLease() and errors are recognized across copies', async () => {
    expect(guest.LockService).not.toBe(host.LockService);
    const locks = locksOf(await start());
    await locks.using('a', async (lease) => {
      expect(guest.currentLease()?.fence).toBe(lease.fence);
      const error = await failure(locks.acquire('a', { wait: 0, reentrant: false }));
      expect(error).toBeInstanceOf(guest.LockTimeoutError);
    });
  });

  scenario('backend', "LockModule accepts the other copy's backend", async () => {
    const app = await start([], [], lockModule({ backend: guest.memory() }));
    expect(await locksOf(app).using('a', () => isHeld(app, 'a'))).toBe(true);
  });

  scenario('injection', 'services are injected by class', async () => {
    const app = await start();
    expect(app.get(guest.LockService)).toBe(locksOf(app));
    expect(app.get(guest.LeaderService)).toBe(app.get(host.leaderServiceToken()));
    expect(app.get(guest.ShardService)).toBe(app.get(host.shardServiceToken()));
    expect(app.get(guest.JobService)).toBe(jobsOf(app));
  });

  scenario('locked', '@Locked excludes callers, applies onBusy and releases', async () => {
    const gate = new Gate();
    class Orders {
      @guest.Locked('order:<id>', { wait: 0 })
      async settle(@guest.KeyParam('id') _id: string): Promise<unknown> {
        await gate.opened;
        return host.currentLease()?.key;
      }

      @guest.Locked('order:7', { wait: 0, onBusy: 'skip' })
      async remind(): Promise<unknown> {
        return 'ran';
      }
    }
    const app = await start([Orders]);
    const events = eventsOf(app);
    const orders = app.get(Orders);
    const first = orders.settle('7');
    await until(() => isHeld(app, 'order:7'), 'the lock is held');
    expect(await failure(orders.settle('7'))).toBeInstanceOf(host.LockTimeoutError);
    expect(await orders.remind()).toBeUndefined();
    expect(events).toContainEqual(expect.objectContaining({ type: 'skipped', site: 'Orders.remind' }));
    gate.open();
    expect(await first).toBe('order:7');
    expect(await isHeld(app, 'order:7')).toBe(false);
  });

  scenario('locked', '@Locked is reentrant across copies', async () => {
    class Orders {
      @host.Locked('a', { wait: 0 })
      async outer(): Promise<unknown[]> {
        return [guest.currentLease()?.fence, ...(await this.middle())];
      }

      @guest.Locked('a', { wait: 0 })
      async middle(): Promise<unknown[]> {
        return [host.currentLease()?.fence, await this.inner()];
      }

      @host.Locked('a', { wait: 0 })
      async inner(): Promise<unknown> {
        return guest.currentLease()?.fence;
      }
    }
    const [fence, ...others] = await (await start([Orders])).get(Orders).outer();
    expect(typeof fence).toBe('bigint');
    expect(others).toEqual([fence, fence]);
  });

  scenario('locked', '@Locked holds the lock until an Observable completes', async () => {
    const source = new Subject<number>();
    class Feed {
      @guest.Locked('feed')
      read(): Observable<number> {
        return source;
      }
    }
    const app = await start([Feed]);
    const values: number[] = [];
    const done = app
      .get(Feed)
      .read()
      .forEach((value) => values.push(value));
    await until(() => source.observed, 'the source has a subscriber');
    source.next(1);
    expect(await isHeld(app, 'feed')).toBe(true);
    source.complete();
    await done;
    expect(values).toEqual([1]);
    await until(async () => !(await isHeld(app, 'feed')), 'the lock is released');
  });

  scenario('atMost', '@Locked aborts the lease after atMost', async () => {
    class Reports {
      @guest.Locked('report', { atMost: 100 })
      async build(): Promise<void> {
        await aborted(host.currentLease()?.signal);
      }
    }
    const app = await start([Reports]);
    await app.get(Reports).build();
    await until(async () => !(await isHeld(app, 'report')), 'the lock is released');
  });

  scenario('holdUntil', 'holdUntil keeps the lock until the scope or request ends', async () => {
    @Injectable()
    class Stock {
      @guest.Locked('stock', { holdUntil: 'request' })
      async reserve(): Promise<void> {}
    }
    @Controller()
    class Shop {
      constructor(@Inject(Stock) private readonly stock: Stock) {}

      @Get('buy')
      async buy(): Promise<{ held: boolean }> {
        await this.stock.reserve();
        return { held: await isHeld(http.app, 'stock') };
      }
    }
    const http = await serve({ imports: [lockModule()], providers: [Stock], controllers: [Shop] });
    expect(await locksOf(http.app).scope(() => http.app.get(Shop).buy())).toEqual({ held: true });
    expect(await isHeld(http.app, 'stock')).toBe(false);
    expect((await http.get('/buy')).body).toEqual({ held: true });
    await until(async () => !(await isHeld(http.app, 'stock')), 'the lock is released');
  });

  for (const [whose, copy] of [
    ['its own', host],
    ["the other copy's", guest],
  ] as const)
    scenario('strict', `with strict, @Locked lasts until the commit of ${whose} transaction`, async () => {
      const steps: string[] = [];
      class Stock {
        @guest.Locked('stock')
        async reserve(): Promise<void> {
          steps.push('enter');
          await new Promise(setImmediate);
          steps.push('leave');
        }
      }
      const app = await start([Stock], [], lockModule({ strict: true }));
      const stock = app.get(Stock);
      const transaction = async <T>(work: (client: undefined) => Promise<T>): Promise<T> => {
        const result = await work(undefined);
        steps.push((await isHeld(app, 'stock')) ? 'commit' : 'commit without the lock');
        return result;
      };
      const reserveTwice = () =>
        copy.trackTransaction({ connection: {}, transaction }, () =>
          Promise.all([stock.reserve(), stock.reserve()]),
        );
      await Promise.all([reserveTwice(), reserveTwice()]);
      const once = ['enter', 'leave', 'enter', 'leave', 'commit'];
      expect(steps).toEqual([...once, ...once]);
      expect(await isHeld(app, 'stock')).toBe(false);
    });

  scenario('storedJobs', '@JobHandler runs a stored job with its data', async () => {
    const received: unknown[] = [];
    class Digests {
      @guest.JobHandler('digest')
      async send({ data }: JobContext): Promise<void> {
        received.push(data);
      }
    }
    const jobs = jobsOf(await start([Digests]));
    await jobs.schedule('welcome', { handler: 'digest', at: new Date(), data: 7 });
    await until(async () => (await jobs.runs('welcome'))[0]?.outcome === 'done', 'the job has run');
    expect(received).toEqual([7]);
  });

  scenario('interceptor', 'LockInterceptor guards a route, and the filter maps a busy lock', async () => {
    @Controller()
    @UseFilters(guest.LockExceptionFilter)
    class Seats {
      @Get('seat')
      @UseInterceptors(guest.LockInterceptor.on('seat', { wait: 0 }))
      book(): unknown {
        return { key: host.currentLease()?.key };
      }
    }
    const http = await serve({ imports: [lockModule()], controllers: [Seats] });
    const lease = await locksOf(http.app).acquire('seat');
    expect((await http.get('/seat')).status).toBe(409);
    await lease.release();
    expect((await http.get('/seat')).body).toEqual({ key: 'seat' });
  });

  scenario('leadership', '@LeaderOnly, @OnElected and @OnDeposed follow the election', async () => {
    const calls: string[] = [];
    class Relay {
      constructor(@Inject('name') private readonly name: string) {}

      @guest.OnElected()
      elected(): void {
        calls.push(`${this.name} elected`);
      }

      @guest.OnDeposed()
      deposed(): void {
        calls.push(`${this.name} deposed`);
      }

      @guest.LeaderOnly('default', { onFollower: 'throw' })
      async relay(): Promise<unknown> {
        return guest.currentLease()?.key;
      }
    }
    const server = new host.MemoryServer();
    const join = (name: string) =>
      start(
        [{ provide: 'name', useValue: name }, Relay],
        [],
        lockModule({ backend: host.memory({ server }) }),
      );
    const one = await join('one');
    await until(() => calls.includes('one elected'), 'the first is elected');
    const two = await join('two');
    expect(await one.get(Relay).relay()).toBe('leader:default');
    expect(await failure(two.get(Relay).relay())).toBeInstanceOf(guest.NotLeaderError);
    await one.close();
    await until(() => calls.length === 3, 'the second is elected');
    expect(calls).toEqual(['one elected', 'one deposed', 'two elected']);
  });

  scenario('leaderGuard', 'LeaderGuard admits requests only on the leader', async () => {
    @Controller()
    @UseFilters(host.LockExceptionFilter)
    class Admin {
      @Get('admin')
      @UseGuards(guest.LeaderGuard)
      read(): void {}
    }
    const server = new host.MemoryServer();
    const join = () =>
      serve({ imports: [lockModule({ backend: host.memory({ server }) })], controllers: [Admin] });
    const leader = await join();
    await until(() => leader.app.get<LeaderService>(host.leaderServiceToken()).isLeader(), 'the first leads');
    const follower = await join();
    expect((await leader.get('/admin')).status).toBe(200);
    expect((await follower.get('/admin')).status).toBe(503);
  });

  scenario(
    'scheduled',
    '@Locked and @LeaderOnly jobs run under their locks, and skip a busy one',
    async () => {
      const keys = new Set<unknown>();
      class Jobs {
        @Cron(EVERY_SECOND)
        @guest.Locked('import')
        async locked(): Promise<void> {
          keys.add(host.currentLease()?.key);
        }

        @Cron(EVERY_SECOND)
        @guest.LeaderOnly()
        async leads(): Promise<void> {
          keys.add(host.currentLease()?.key);
        }
      }
      const app = await startJobs([Jobs]);
      await until(() => keys.size === 2, 'both jobs run');
      expect(keys).toEqual(new Set(['import', 'leader:default']));
      const events = eventsOf(app);
      await locksOf(app).using('import', () =>
        until(() => events.some((event) => event.type === 'skipped' && event.key === 'import'), 'a skip'),
      );
    },
  );

  scenario('ticks', '@OncePerTick runs each tick once, with instances and classes duplicated', async () => {
    const ticks: unknown[] = [];
    class Jobs {
      @Cron(EVERY_SECOND)
      @guest.OncePerTick()
      async tick(): Promise<void> {
        ticks.push(host.currentLease()?.key);
      }
    }
    const server = new host.MemoryServer();
    await startJobs([Jobs, { provide: 'twin', useClass: Jobs }], { backend: host.memory({ server }) });
    await startJobs([Jobs], { backend: host.memory({ server }) });
    await until(() => ticks.length >= 2, 'two ticks run');
    expect(new Set(ticks).size).toBe(ticks.length);
    expect(ticks[0]).toMatch(/^tick:Jobs\.tick:/);
  });

  scenario('shards', '@Sharded receives the shards of its instance', async () => {
    let count = 0;
    class Jobs {
      @Cron(EVERY_SECOND)
      @guest.Sharded({ group: 'parts', shards: 3 })
      async work(shards: readonly Shard[]): Promise<void> {
        count = shards.length;
      }
    }
    await startJobs([Jobs]);
    await until(() => count === 3, 'the job has every shard');
  });

  scenario('records', 'runs of every kind of job are recorded', async () => {
    const runs = new Set<unknown>();
    class Jobs {
      @Cron(EVERY_SECOND)
      @guest.OncePerTick()
      async tick(): Promise<void> {
        runs.add(jobsOf(await started).current?.job);
      }

      @Cron(EVERY_SECOND)
      @host.OncePerTick()
      @guest.Locked('stacked')
      async stacked(): Promise<void> {}

      @Cron(EVERY_SECOND)
      @guest.Locked('import')
      async locked(): Promise<void> {}

      @Cron(EVERY_SECOND)
      @guest.LeaderOnly()
      async leads(): Promise<void> {}
    }
    const started = startJobs([Jobs]);
    for (const job of ['tick', 'stacked', 'locked', 'leads'])
      await recorded(await started, `Jobs.${job}`, { outcome: 'done', cause: 'cron' });
    expect(runs).toEqual(new Set(['Jobs.tick']));
  });

  scenario('records', 'a triggered job is retried, and its failure reaches @OnJobFailed', async () => {
    const failures: JobRecord[] = [];
    class Jobs {
      @Cron('0 0 29 2 *')
      @guest.OncePerTick({ retry: { times: 1, backoff: 0 } })
      async print(): Promise<void> {
        throw new Error('no paper');
      }

      @guest.OnJobFailed('Jobs.print')
      alert(record: JobRecord): void {
        failures.push(record);
      }
    }
    const app = await startJobs([Jobs]);
    await until(async () => (await jobsOf(app).list()).length > 0, 'the job is listed');
    await jobsOf(app).trigger('Jobs.print');
    await recorded(app, 'Jobs.print', { outcome: 'failed', attempt: 2 });
    await until(() => failures.length > 0, 'the failure is reported');
    expect(failures.at(-1)).toMatchObject({ job: 'Jobs.print', outcome: 'failed', error: 'no paper' });
  });

  scenario('inventory', 'LockInventory lists the guarded methods', async () => {
    class Orders {
      @guest.Locked('order')
      async settle(): Promise<void> {}
    }
    const inventory = (await start([Orders])).get(host.LockInventory);
    expect(JSON.stringify(inventory.methods)).toContain('settle');
  });

  for (const [whose, module, decorators] of [
    ['module and decorator', guest, guest],
    ['module', guest, host],
    ['decorator', host, guest],
  ] as const) {
    scenario(
      module === guest ? 'queueModule' : 'consumes',
      `a queue delivers with the other copy's ${whose}`,
      async () => {
        const received: unknown[] = [];
        class Mails {
          @decorators.queues.Consumes('mail')
          @guest.Locked('mailbox')
          async send({ data }: Message): Promise<void> {
            received.push([data, host.currentLease()?.key]);
          }
        }
        const app = await start([Mails], [module.queues.QueueModule.forRoot()]);
        const queues = app.get(decorators.queues.QueueService);
        await queues.push('mail', 'hello');
        await until(() => received.length > 0, 'the message arrives');
        expect(received).toEqual([['hello', 'mailbox']]);
      },
    );

    scenario(
      module === guest ? 'signalModule' : 'onSignal',
      `a signal arrives with the other copy's ${whose}`,
      async () => {
        const received: unknown[] = [];
        class Orders {
          @decorators.signals.OnSignal('order.<id>')
          paid({ data }: Signal, id: string): void {
            received.push([data, id]);
          }
        }
        const app = await start([Orders], [module.signals.SignalModule.forRoot()]);
        // repeated, because 0.1b does not await its subscriptions at startup
        await until(
          async () => {
            await app.get(decorators.signals.SignalService).broadcast('order.7', 'paid');
            return received.length > 0;
          },
          'the signal arrives',
          10_000,
        );
        expect(received[0]).toEqual(['paid', '7']);
      },
    );
  }

  scenario('latches', 'latches and counters use the lock server, and shutdown ends a wait', async () => {
    const app = await start([], [guest.latches.LatchModule.forRoot()]);
    const latches = app.get(guest.latches.LatchService);
    await latches.open('import', { count: 1 });
    const opened = latches.wait('import', { timeout: '1m' });
    await latches.countDown('import');
    await opened;
    expect(await app.get(guest.latches.CounterService).add('visits', 2)).toBe(2n);
    await latches.open('export', { count: 1 });
    const waiting = failure(latches.wait('export', { timeout: '10m' }));
    await app.close();
    expect(await waiting).toBeInstanceOf(host.LockError);
  });

  scenario('console', 'the console shows locks, leaders and jobs', async () => {
    class Jobs {
      @Cron('0 0 29 2 *')
      @host.OncePerTick()
      async leap(): Promise<void> {}

      @host.OnElected()
      elected(): void {}
    }
    const http = await serve({
      imports: [
        lockModule(),
        ScheduleModule.forRoot(),
        guest.console.LockConsoleModule.forRoot({ open: true, path: 'console' }),
      ],
      providers: [Jobs],
    });
    await locksOf(http.app).using('seat', async () => {
      const { rows } = (await http.get('/console/locks')).body as LockPage;
      expect(rows.map(({ key }) => key)).toContain('seat');
    });
    await until(async () => {
      const { jobs, leaders } = (await http.get('/console/state')).body as ConsoleState;
      const hasJob = !supports('consoleJobs') || jobs?.[0]?.job === 'Jobs.leap';
      return hasJob && leaders?.[0]?.group === 'default';
    }, 'the job and the leader are shown');
  });

  scenario('terminus', 'the health indicator checks the lock server', async () => {
    const app = await start([], [guest.terminus.LockHealthModule]);
    expect(await app.get(guest.terminus.LockHealthIndicator).isHealthy('locks')).toMatchObject({
      locks: { status: 'up' },
    });
  });

  scenario('telemetry', 'OpenTelemetry records metrics and spans', async () => {
    const reader = new Reader();
    const exporter = new InMemorySpanExporter();
    const app = await start(
      [],
      [
        guest.opentelemetry.LockTelemetryModule.forRoot({
          meterProvider: new MeterProvider({ readers: [reader] }),
          tracerProvider: new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }),
        }),
      ],
    );
    await locksOf(app).using('a', () => {});
    const { resourceMetrics, errors } = await reader.collect();
    const metrics = resourceMetrics.scopeMetrics.flatMap((scope) => scope.metrics);
    expect(errors).toEqual([]);
    expect(metrics.map(({ descriptor }) => descriptor.name)).toEqual(
      expect.arrayContaining(['interlock.acquisitions', 'interlock.held']),
    );
    await until(() => exporter.getFinishedSpans().length > 0, 'a span ends');
  });

  scenario('testing', 'pass-through locks run guarded methods and jobs on every call', async () => {
    class Jobs {
      @guest.Locked('a', { reentrant: false, wait: 0 })
      async nested(depth: number): Promise<unknown> {
        return depth === 0 ? guest.currentLease()?.key : this.nested(depth - 1);
      }

      @Cron('0 0 29 2 *')
      @guest.OncePerTick()
      async tick(): Promise<unknown> {
        return 'ran';
      }

      @guest.LeaderOnly()
      async leads(): Promise<unknown> {
        return 'led';
      }
    }
    const jobs = (await start([Jobs], [], host.testing.LockTestingModule.passThrough())).get(Jobs);
    expect(await jobs.nested(1)).toBe('a');
    expect([await jobs.tick(), await jobs.tick(), await jobs.leads()]).toEqual(['ran', 'ran', 'led']);
  });

  scenario('testLocks', "the other copy's pass-through locks replace those of LockModule", async () => {
    class Jobs {
      @Cron('0 0 29 2 *')
      @host.OncePerTick()
      async tick(): Promise<unknown> {
        return 'ran';
      }

      @host.LeaderOnly()
      async leads(): Promise<unknown> {
        return 'led';
      }
    }
    const app = await Test.createTestingModule({ imports: [lockModule()], providers: [Jobs] })
      .overrideProvider(host.lockServiceToken())
      .useValue(guest.testing.passThroughLocks())
      .compile();
    const jobs = (await closeLater(app).init()).get(Jobs);
    expect([await jobs.tick(), await jobs.tick(), await jobs.leads()]).toEqual(['ran', 'ran', 'led']);
  });

  scenario('queueModule', 'queue delays elapse under pass-through locks', async () => {
    const app = await start(
      [],
      [guest.queues.QueueModule.forRoot()],
      host.testing.LockTestingModule.passThrough(),
    );
    const queues = app.get(guest.queues.QueueService);
    await queues.push('mail', 'later', { delay: 20 });
    expect(await queues.pop('mail', { wait: '1m' })).toMatchObject({ data: 'later' });
  });

  scenario('provideLocks', "provideLocks accepts the other copy's driver", async () => {
    class Orders {
      @guest.Locked('order', { wait: '5s' })
      async settle(): Promise<unknown> {
        return 'settled';
      }
    }
    const driver = new host.testing.LockDriver();
    const orders = guest.testing.provideLocks(new Orders(), driver.locks);
    await driver.occupy('order');
    const refused = failure(orders.settle());
    await driver.advance('6s');
    expect(await refused).toBeInstanceOf(guest.LockTimeoutError);
    await driver.free('order');
    expect(await orders.settle()).toBe('settled');
    await driver.locks.stop();
  });

  for (const [capability, guard] of [
    ['ticks', () => guest.OncePerTick()],
    ['scheduled', () => guest.Locked('job')],
  ] as const)
    scenario(capability, `shutdown waits for a running job (${capability})`, async () => {
      const steps: string[] = [];
      const gate = new Gate();
      class Jobs {
        @Cron(EVERY_SECOND)
        @guard()
        async work(): Promise<void> {
          if (steps.length > 0) return;
          steps.push('started');
          await gate.opened;
          steps.push(host.currentLease()?.signal.aborted ? 'lost' : 'finished');
        }
      }
      const app = await startJobs([Jobs]);
      await until(() => steps.length > 0, 'the job starts');
      const closed = app.close().then(() => steps.push('closed'));
      setTimeout(gate.open, 100);
      await closed;
      expect(steps).toEqual(['started', 'finished', 'closed']);
    });

  scenario('queueModule', 'shutdown waits for a running consumer', async () => {
    const steps: string[] = [];
    const gate = new Gate();
    class Mails {
      @guest.queues.Consumes('mail')
      async send(): Promise<void> {
        steps.push('started');
        await gate.opened;
        steps.push('finished');
      }
    }
    const app = await start([Mails], [guest.queues.QueueModule.forRoot()]);
    await app.get(guest.queues.QueueService).push('mail', 1);
    await until(() => steps.length > 0, 'the consumer starts');
    const closed = app.close().then(() => steps.push('closed'));
    setTimeout(gate.open, 100);
    await closed;
    expect(steps).toEqual(['started', 'finished', 'closed']);
  });
}
