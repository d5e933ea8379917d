/** The application calls a leader-only job itself, on a follower. */
import { afterEach, expect, it } from '@jest/globals';
import { Controller, Injectable, Post } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { LeaderOnly, LeaderService, LockModule, memory, MemoryServer } from 'nestjs-interlock';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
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

async function startFollower(hasScheduler = true, strict = true): Promise<HttpApp> {
  const server = new MemoryServer();
  const start = (scheduler: boolean): Promise<HttpApp> => {
    const modules = [LockModule.forRoot({ backend: memory({ server }), strict }), SignalModule.forRoot()];
    const imports = scheduler ? [...modules, ScheduleModule.forRoot()] : modules;
    return serve({ imports, controllers: [Api], providers: [Backups] });
  };
  await (await start(true)).app.get(LeaderService).waitForLeadership();
  const follower = await start(hasScheduler);
  log.warn.length = 0;
  return follower;
}

it.each([
  [true, true],
  [true, false],
  [false, true],
])('a route warns once (scheduler in its process: %s, strict: %s)', async (hasScheduler, strict) => {
  const { post } = await startFollower(hasScheduler, strict);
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
