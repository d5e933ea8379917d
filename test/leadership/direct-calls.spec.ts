/** The application calls a leader-only job itself, on a follower. */
import { afterEach, describe, expect, it } from '@jest/globals';
import { Controller, Inject, Injectable, Post, type Type } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import {
  LeaderOnly,
  LeaderService,
  LockModule,
  LockService,
  memory,
  MemoryServer,
  OnElected,
  Sharded,
  type Shard,
} from 'nestjs-interlock';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { filter, firstValueFrom } from 'rxjs';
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
  async create(): Promise<void> {
    calls.run++;
  }
}

@Controller()
class Api {
  constructor(private readonly backups: Backups) {}

  @Post()
  async runNow(): Promise<void> {
    await this.backups.create();
  }

  @OnSignal('back-up')
  async onSignal(): Promise<void> {
    await this.backups.create();
    calls.made++;
  }
}

async function startFollower(hasScheduler = true): Promise<HttpApp> {
  const server = new MemoryServer();
  const start = (scheduler: boolean): Promise<HttpApp> => {
    const modules = [LockModule.forRoot({ backend: memory({ server }) }), SignalModule.forRoot()];
    const imports = scheduler ? [...modules, ScheduleModule.forRoot()] : modules;
    return serve({ imports, controllers: [Api], providers: [Backups] });
  };
  await (await start(true)).app.get(LeaderService).waitForLeadership();
  const follower = await start(hasScheduler);
  log.warn.length = 0;
  return follower;
}

it.each([true, false])('a route warns once (scheduler in its process: %s)', async (hasScheduler) => {
  const { post } = await startFollower(hasScheduler);
  expect([(await post('/')).status, (await post('/')).status, calls.run]).toEqual([201, 201, 0]);
  expect(log.warn).toEqual([
    expect.stringMatching(/^Backups\.create was called directly.*trigger\("Backups\.create"\)/),
  ]);
});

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
