/** The application calls a leader-only job itself, on a follower. */
import { afterEach, describe, expect, it } from '@jest/globals';
import { Controller, Inject, Injectable, Param, Post, SetMetadata, type Type } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import {
  LeaderOnly,
  LeaderService,
  LockModule,
  LockService,
  memory,
  MemoryServer,
  NotLeaderError,
  OncePerTick,
  OnElected,
  Sharded,
  type Shard,
} from 'nestjs-interlock';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { LockTestingModule } from 'nestjs-interlock/testing';
import { filter, firstValueFrom, mergeMap, timer, type Observable } from 'rxjs';
import { serve, type HttpApp } from '../support/apps/http-app.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { until } from '../support/until.js';

const log = recordLog();
const calls = { made: 0, run: 0 };
afterEach(() => void Object.assign(calls, { made: 0, run: 0 }));

@Injectable()
class Backups {
  @Cron('0 1 1 1 *')
  @LeaderOnly()
  async create(_customer?: string): Promise<void> {
    calls.run++;
  }

  @Cron('0 1 1 1 *')
  @OncePerTick()
  async report(): Promise<string> {
    calls.run++;
    return 'report';
  }
}

@Controller()
class Api {
  constructor(private readonly backups: Backups) {}

  @Post()
  async runNow(): Promise<void> {
    await this.backups.create();
  }

  @Post('awaited/:customer')
  async runFor(@Param('customer') customer: string): Promise<void> {
    await this.backups.create(customer);
  }

  @Post(['ignored', 'ignored/:customer'])
  start(@Param('customer') customer?: string): void {
    void this.backups.create(customer);
  }

  @Post('observable')
  observe(): Observable<unknown> {
    return timer(1).pipe(mergeMap(() => this.backups.create()));
  }

  @Post('report')
  report(): Promise<string> {
    return this.backups.report();
  }

  @OnSignal('back-up')
  async onSignal(): Promise<void> {
    await this.backups.create();
    calls.made++;
  }
}

/** Has no dependency that shows its way to the job. */
@Controller('unlisted')
class Unlisted {
  static backups: Backups;

  @Post()
  async runNow(): Promise<void> {
    await Unlisted.backups.create();
  }
}

async function startFollower({
  hasScheduler = true,
  ...options
}: { hasScheduler?: boolean; requestScope?: boolean } = {}) {
  const server = new MemoryServer();
  const start = (scheduler: boolean): Promise<HttpApp> => {
    const locks = LockModule.forRoot({ backend: memory({ server }), ...options });
    const imports = [locks, SignalModule.forRoot(), ...(scheduler ? [ScheduleModule.forRoot()] : [])];
    return serve({ imports, controllers: [Api, Unlisted], providers: [Backups] });
  };
  const leader = await start(true);
  await leader.app.get(LeaderService).waitForLeadership();
  const follower = await start(hasScheduler);
  Unlisted.backups = follower.app.get(Backups);
  log.warn.length = 0;
  return follower;
}

it.each([
  ['a route', '/', {}],
  ['a route with requestScope: false', '/', { requestScope: false }],
  ['a route in a process without a scheduler', '/', { hasScheduler: false }],
  ['a route that does not await the call', '/ignored', {}],
  ['the Observable of a route', '/observable', {}],
  ['a route that reaches the job without injection', '/unlisted', {}],
] as const)('%s has the leader run the job', async (_name, path, options) => {
  const { post } = await startFollower(options);
  expect((await post(path)).status).toBe(201);
  await until(() => calls.run === 1, 'the leader has run it');
  expect(log.warn).toEqual([]);
});

it('a call with arguments fails its route, and is only logged if the route does not await it', async () => {
  const { post } = await startFollower();
  expect(await post('/ignored/ada')).toMatchObject({ status: 201 });
  await until(() => log.warn.length > 0, 'the refusal is logged');
  expect(log.warn).toEqual([expect.stringMatching(/^Backups\.create did not run.*does not lead/)]);
  expect(await post('/awaited/ada')).toMatchObject({ status: 503, body: { code: 'NOT_LEADER' } });
});

it('a process without a scheduler leaves a once-per-tick job to the instance that has it', async () => {
  const { post } = await startFollower({ hasScheduler: false });
  expect(await post('/report')).toMatchObject({ status: 201, body: '' });
  await until(() => calls.run === 1, 'the other instance has run it');
});

it.each([
  ['real', () => LockModule.forRoot()],
  ['pass-through', () => LockTestingModule.passThrough()],
])('a once-per-tick job that no instance schedules runs in the route, under %s locks', async (_, locks) => {
  const { post } = await serve({ imports: [locks()], controllers: [Api], providers: [Backups] });
  expect(await post('/report')).toMatchObject({ status: 201, body: 'report' });
});

it.each(['bull:module_queue_process', 'PG_BOSS_JOB_METADATA'])(
  'the handler of a worker library with the mark %s throws on a follower',
  async (mark) => {
    class Mails {
      @SetMetadata(mark, {})
      @LeaderOnly()
      async send(_job: object): Promise<void> {}
    }
    const leadership = { candidate: false };
    const { app } = await serve({ imports: [LockModule.forRoot({ leadership })], providers: [Mails] });
    await expect(app.get(Mails).send({ moveToDelayed: () => undefined })).rejects.toThrow(NotLeaderError);
  },
);

it('a signal, which the leader receives too, causes no warning', async () => {
  const { app } = await startFollower();
  await app.get(SignalService).broadcast('back-up');
  await until(() => calls.made === 2, 'both instances have called the job');
  expect([calls.run, log.warn]).toEqual([1, []]);
});

describe('a rolling deployment', () => {
  const YEARLY = '0 1 1 1 *';
  const UNSCHEDULED: MethodDecorator = () => undefined;

  /** Starts an instance that leads, and then one that does not. Returns the first. */
  async function deploy(provider: Type): Promise<HttpApp> {
    const server = new MemoryServer();
    const start = (): Promise<HttpApp> =>
      serve({
        imports: [LockModule.forRoot({ backend: memory({ server }) }), ScheduleModule.forRoot()],
        providers: [provider],
      });
    const old = await start();
    await old.app.get(LeaderService).waitForLeadership();
    expect(log.warn).toEqual([]);
    await start();
    return old;
  }

  function catalog(schedule: MethodDecorator, hook: (scan: () => Promise<void>) => unknown): Type {
    class Catalog {
      async onApplicationBootstrap(): Promise<void> {
        await hook(() => this.scan());
      }

      @schedule
      @LeaderOnly()
      async scan(): Promise<void> {
        calls.run++;
      }
    }
    return Catalog;
  }

  const WARNING = expect.stringMatching(
    /^Catalog\.scan was called during startup and did not run.*@OnElected/,
  );

  it.each([
    ['@Cron', Cron(YEARLY)],
    ['@Interval', Interval(3_600_000)],
  ])('warns once if a bootstrap hook calls a method with %s', async (_, schedule) => {
    await deploy(catalog(schedule, (scan) => scan().then(scan)));
    expect([calls.run, log.warn]).toEqual([2, [WARNING]]);
  });

  it('warns if the hook does not await the call', async () => {
    await deploy(catalog(Cron(YEARLY), (scan) => void scan().then(() => calls.made++)));
    await until(() => calls.made === 2, 'both calls have ended');
    expect([calls.run, log.warn]).toEqual([1, [WARNING]]);
  });

  it('does not warn of an unscheduled method', async () => {
    await deploy(catalog(UNSCHEDULED, (scan) => scan()));
    expect([calls.run, log.warn]).toEqual([1, []]);
  });

  it('does not warn of a call that a hook has put off until after startup', async () => {
    const later: (() => Promise<void>)[] = [];
    await deploy(catalog(Cron(YEARLY), (scan) => later.push(scan)));
    for (const scan of later) await scan();
    expect([calls.run, log.warn]).toEqual([1, []]);
  });

  it.each([
    ['@Cron', Cron('* * * * * *')],
    ['@Interval', Interval(50)],
    ['@Timeout', Timeout(50)],
  ])('does not warn of a tick of %s during a slow bootstrap', async (_, schedule) => {
    class Catalog {
      constructor(@Inject(LockService) private readonly locks: LockService) {}

      async onApplicationBootstrap(): Promise<void> {
        if (calls.made++ === 0) return;
        await firstValueFrom(this.locks.events$.pipe(filter(({ type }) => type === 'skipped')));
      }

      @schedule
      @LeaderOnly()
      async scan(): Promise<void> {}
    }
    await deploy(Catalog);
    expect(log.warn).toEqual([]);
  });

  it('does not warn of a sharded job, whose shards run where they are', async () => {
    class Catalog {
      async onApplicationBootstrap(): Promise<void> {
        await this.scan([]);
      }

      @Cron(YEARLY)
      @Sharded({ group: 'catalog', shards: 1 })
      async scan(_shards: readonly Shard[]): Promise<void> {
        calls.run++;
      }
    }
    await deploy(Catalog);
    expect(log.warn).toEqual([]);
  });

  it('runs a job that @OnElected calls on the new instance, without a warning', async () => {
    class Catalog {
      @OnElected()
      async onElected(): Promise<void> {
        await this.scan();
      }

      @Cron(YEARLY)
      @LeaderOnly()
      async scan(): Promise<void> {
        calls.run++;
      }
    }
    const old = await deploy(Catalog);
    await until(() => calls.run === 1, 'the old instance has run it');
    await old.app.close();
    await until(() => calls.run === 2, 'the new instance has run it');
    expect(log.warn).toEqual([]);
  });
});
