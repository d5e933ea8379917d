import { afterEach, expect, it } from '@jest/globals';
import { Injectable, type INestApplication, type Type } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  currentLease,
  LeaderOnly,
  LeaderService,
  Locked,
  LockModule,
  OncePerTick,
  Sharded,
  type Shard,
} from 'nestjs-interlock';
import { RedisQuorum } from '../../support/servers/redis-quorum.js';
import { until } from '../../support/until.js';

/** Scheduled tick times, by instance. */
const runs: { readonly tick: string; readonly fence: bigint }[] = [];
const led: string[] = [];

@Injectable()
class Jobs {
  sold = 0;

  @Cron('* * * * * *')
  @OncePerTick()
  report(): void {
    const { key = '', fence = 0n } = currentLease() ?? {};
    runs.push({ tick: key, fence });
  }

  @LeaderOnly()
  lead(name: string): void {
    led.push(name);
  }

  @Locked('seat:<id>', { wait: '20s' })
  async sell(id: string): Promise<string> {
    const before = this.sold;
    await new Promise((resolve) => {
      setTimeout(resolve, 1);
    });
    this.sold = before + 1;
    return id;
  }
}

@Injectable()
class ShardedJobs {
  @Sharded({ group: 'imports', shards: 4 })
  work(_shards: readonly Shard[]): void {
    // never called
  }
}

let quorum: RedisQuorum | undefined;
const apps: INestApplication[] = [];

async function start(provider: Type, identity: string): Promise<INestApplication> {
  const locks = LockModule.forRoot({ backend: quorum!.backend(), prefix: 'app', identity });
  const module = await Test.createTestingModule({
    imports: [locks, ScheduleModule.forRoot()],
    providers: [provider],
  }).compile();
  const app = module.createNestApplication({ logger: false });
  apps.push(app);
  return app.init();
}

afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
  await quorum?.stop();
});

it('runs locks, elections and ticks while a minority is unreachable', async () => {
  quorum = await RedisQuorum.start(3);
  const replicas = await Promise.all(['a', 'b', 'c'].map((name) => start(Jobs, name)));
  const jobs = replicas.map((app) => app.get(Jobs));
  await until(() => runs.length >= 2, 'two ticks');
  await quorum.server(1).kill();
  const before = runs.length;
  await until(() => runs.length >= before + 2, 'two more ticks');
  expect(new Set(runs.map(({ tick }) => tick)).size).toBe(runs.length);
  await Promise.all(Array.from({ length: 30 }, (_, n) => jobs[0]!.sell(`${n % 2}`)));
  const leaders = replicas.map((app) => app.get(LeaderService));
  await until(() => leaders.some((leader) => leader.isLeader()), 'a leader');
  expect(leaders.filter((leader) => leader.isLeader())).toHaveLength(1);
  await Promise.allSettled(jobs.map(async (job, nth) => job.lead('abc'[nth]!)));
  expect(led).toHaveLength(1);
});

it('rejects shards at startup, with the reason', async () => {
  quorum = await RedisQuorum.start(3);
  await expect(start(ShardedJobs, 'a')).rejects.toThrow(
    /has no shared locks, .* Independent nodes can establish a majority for one holder, but cannot count several holders/,
  );
});
