import { afterEach, expect, it } from '@jest/globals';
import { Injectable, Scope } from '@nestjs/common';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { LeaderOnly, Locked, Sharded } from 'nestjs-interlock';
import { LeaderApps } from '../../support/apps/leader-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';

const YEARLY = '0 0 1 1 *';
const log = recordLog();
const apps = new LeaderApps();

afterEach(() => apps.close());

it('names a disabled job, unless the application starts it at bootstrap', async () => {
  @Injectable()
  class Jobs {
    constructor(private readonly registry: SchedulerRegistry) {}

    onApplicationBootstrap(): void {
      this.registry.getCronJob('started').start();
    }

    @Cron(YEARLY, { name: 'started', disabled: true })
    @Locked('started')
    async started(): Promise<void> {}

    @Cron(YEARLY, { disabled: true })
    @Locked('idle')
    async idle(): Promise<void> {}
  }
  await apps.start({ imports: [ScheduleModule.forRoot()], providers: [Jobs] });
  expect(log.log.filter((line) => line.includes('Jobs.'))).toEqual([
    expect.stringMatching(/^No scheduler runs Jobs\.idle in this process yet.*disabled: true/),
  ]);
});

it.each<[string, () => MethodDecorator]>([
  ['@LeaderOnly', () => LeaderOnly()],
  ['@Sharded', () => Sharded({ group: 'outbox', shards: 4, ttl: '2s' }) as MethodDecorator],
])('warns of a request-scoped %s job only for its scope', async (_, Guard) => {
  @Injectable({ scope: Scope.REQUEST })
  class Scoped {
    @Cron(YEARLY)
    @Guard()
    async sweep(): Promise<void> {}
  }
  @Injectable()
  class Singleton {
    @Cron(YEARLY)
    @Guard()
    async purge(): Promise<void> {}
  }
  const start = () => apps.start({ imports: [ScheduleModule.forRoot()], providers: [Scoped, Singleton] });
  await start();
  await start();
  await apps.clock.advance(20_000);
  expect([...new Set(log.warn)].filter((line) => /^(Scoped|Singleton)\./.test(line))).toEqual([
    expect.stringMatching(/^Scoped\.sweep .* request-scoped/),
  ]);
});
