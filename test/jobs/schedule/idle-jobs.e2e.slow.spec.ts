import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Logger, type ModuleMetadata } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { LeaderOnly, Locked, OnElected, Sharded, ShardService, type Shard } from 'nestjs-interlock';
import { LeaderApps } from '../../support/apps/leader-app.js';

const HOUR_MS = 3_600_000;
const NEVER_BY_ITSELF = '0 0 1 1 *';

@Injectable()
class Jobs {
  @Interval(HOUR_MS)
  @LeaderOnly('prices')
  async refresh(): Promise<string> {
    return 'refreshed';
  }

  @Interval(HOUR_MS)
  @Sharded({ group: 'outbox', shards: 4, ttl: '2s' })
  async send(shards: readonly Shard[]): Promise<number> {
    return shards.length;
  }

  @Cron(NEVER_BY_ITSELF, { disabled: true })
  @LeaderOnly('audit')
  async audit(): Promise<void> {}

  @OnElected('prices')
  async open(): Promise<void> {}

  @LeaderOnly('unscheduled')
  async unscheduled(): Promise<void> {}
}

const apps = new LeaderApps();

afterEach(() => apps.close());

describe('an instance that schedules no jobs', () => {
  it.each<[string, ModuleMetadata['imports']]>([
    ['without ScheduleModule', []],
    ['with intervals switched off', [ScheduleModule.forRoot({ intervals: false })]],
  ])('leaves leadership and shards to one that does: %s', async (_, imports = []) => {
    const api = await apps.start({ imports, providers: [Jobs] });
    const worker = await apps.start({ imports: [ScheduleModule.forRoot()], providers: [Jobs] });
    await apps.clock.advance(2_000);
    expect(await worker.app.get(Jobs).refresh()).toBe('refreshed');
    expect(await worker.app.get(Jobs).send([])).toBe(4);
    expect(await worker.leaders.whoLeads('audit')).toBeNull();
    expect(api.leaders.isLeader('unscheduled')).toBe(true);
  });

  it('participates after the first manual call', async () => {
    const { app, clock } = await apps.start({ providers: [Jobs] });
    expect(() => app.get(ShardService).owned('outbox')).toThrow(
      /^This process has not joined the shard group "outbox"/,
    );
    expect([await app.get(Jobs).refresh(), await app.get(Jobs).send([])]).toEqual(['refreshed', 4]);
    await clock.advance(2_000);
    expect([await app.get(Jobs).refresh(), await app.get(Jobs).send([])]).toEqual(['refreshed', 4]);
  });

  it('lists unscheduled jobs in one informational line', async () => {
    @Injectable()
    class Reports {
      @Cron(NEVER_BY_ITSELF)
      @LeaderOnly()
      @Locked('report')
      async write(): Promise<void> {}
    }
    const said: unknown[] = [];
    const log = jest.spyOn(Logger.prototype, 'log').mockImplementation((text) => void said.push(text));
    const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation((text) => void said.push(text));
    await apps.start({ providers: [Jobs, Reports] });
    log.mockRestore();
    warn.mockRestore();
    expect(said.filter((text) => String(text).includes('Jobs.'))).toEqual([
      'No scheduler runs Jobs.refresh, Jobs.send, Jobs.audit, Reports.write in this process, which is fine if other instances do. To run them here, import ScheduleModule.forRoot() of @nestjs/schedule and do not disable these jobs or their schedule type.',
    ]);
  });
});
