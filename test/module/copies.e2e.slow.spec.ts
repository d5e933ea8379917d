import { beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import * as application from 'nestjs-interlock';
import { memory, type Shard } from 'nestjs-interlock';
import { until } from '../support/gate.js';

/** A second copy of this package, as loaded by a library in the other module format. */
let library: typeof application;

beforeAll(async () => {
  jest.resetModules();
  library = await import('nestjs-interlock');
  expect(library.LockService).not.toBe(application.LockService);
});

describe('jobs that another copy of the package guards', () => {
  it("use the application's locks and run once although their class is provided twice", async () => {
    const runs: unknown[] = [];

    @Injectable()
    class Jobs {
      @Cron('* * * * * *')
      @library.OncePerTick()
      async ticks(): Promise<void> {
        runs.push(application.currentLease()?.key);
      }

      @Cron('* * * * * *')
      @library.Locked('job')
      async locked(): Promise<void> {
        runs.push(application.currentLease()?.key);
      }

      @Cron('* * * * * *')
      @library.LeaderOnly()
      async leads(): Promise<void> {
        runs.push(application.currentLease()?.key);
      }

      @Cron('* * * * * *')
      @library.Sharded({ group: 'parts', shards: 3 })
      async sharded(shards: readonly Shard[]): Promise<void> {
        runs.push(shards.length);
      }
    }

    const module = await Test.createTestingModule({
      imports: [ScheduleModule.forRoot(), application.LockModule.forRoot({ backend: memory() })],
      providers: [Jobs, { provide: 'twin', useClass: Jobs }],
    }).compile();
    const skips: string[] = [];
    module.get(application.LockService).events$.subscribe((event) => {
      if (event.type === 'skipped') skips.push(event.why);
    });
    await module.init();
    await until(() => new Set(runs).size >= 5);
    await module.close();
    const ticks = runs.filter((run) => String(run).startsWith('tick:Jobs.ticks:'));
    expect(new Set(ticks).size).toBe(ticks.length);
    expect(runs).toEqual(expect.arrayContaining([ticks[0], 'job', 'leader:default', 3]));
    expect(skips).toContain('its class is provided twice, and the other one runs it');
  });
});
