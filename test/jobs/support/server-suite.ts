import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  JobService,
  LeaderService,
  LockModule,
  LockService,
  OnJobFailed,
  ShardService,
  type Duration,
  type JobRecord,
} from 'nestjs-interlock';
import { until, untilReady } from '../../support/until.js';
import type { JobServer, RunningServer } from './document-servers.js';

/** Outlasts a stall of the machine, which would otherwise move more shards than a rebalance needs. */
const TTL_MS = 4_000;

interface Replica {
  readonly name: string;
  readonly locks: LockService;
  readonly leaders: LeaderService;
  readonly shards: ShardService;
}

/** Tests shards, leadership and recorded jobs on a real server. */
export function serverSuite({ Server, backend }: Omit<JobServer, 'name'>): void {
  let server: RunningServer;
  const open: Replica[] = [];
  beforeAll(async () => {
    server = await Server.start();
  });
  afterEach(async () => {
    for (const replica of open.splice(0)) await close(replica);
  });
  afterAll(() => server.stop());

  async function start(name: string, ttl: Duration = TTL_MS): Promise<Replica> {
    const locks = new LockService(backend(server.url), { prefix: 'test', identity: name });
    const leaders = new LeaderService(locks, { ttl, address: `http://${name}:3000/api` });
    const shards = new ShardService(locks);
    await locks.onModuleInit();
    leaders.onApplicationBootstrap();
    shards.join({ group: 'imports', shards: 16, ttl: TTL_MS });
    shards.onApplicationBootstrap();
    const replica = { name, locks, leaders, shards };
    open.push(replica);
    return replica;
  }

  async function close({ locks, leaders, shards }: Replica): Promise<void> {
    await Promise.all([locks.onModuleDestroy(), leaders.onModuleDestroy(), shards.onModuleDestroy()]);
    await locks.onApplicationShutdown();
  }

  const leave = (replica: Replica): Promise<void> => {
    open.splice(open.indexOf(replica), 1);
    return close(replica);
  };

  /** Returns the owner and fencing token of each shard; fails if one has two owners. */
  function owners(): Map<number, { readonly name: string; readonly fence: bigint }> {
    const found = new Map<number, { readonly name: string; readonly fence: bigint }>();
    for (const { name, shards } of open) {
      for (const { index, fence } of shards.owned('imports')) {
        expect({ index, other: found.get(index)?.name }).toEqual({ index, other: undefined });
        found.set(index, { name, fence });
      }
    }
    return found;
  }

  const isSpread = (most: number, least: number): boolean => {
    const all = owners();
    const counts = open.map(({ name }) => [...all.values()].filter((owner) => owner.name === name).length);
    return all.size === 16 && Math.max(...counts) <= most && Math.min(...counts) >= least;
  };

  it('sixteen shards are spread over 1, 4, 3 and 1 replicas, with the fewest moves', async () => {
    const first = await start('a');
    await until(() => isSpread(16, 16), 'one has them all');
    let before = owners();
    const settle = async (most: number, least: number, mostMoves: number): Promise<void> => {
      await until(() => isSpread(most, least), `at most ${most} each`);
      const now = owners();
      const moved = [...now].filter(([index, { name }]) => before.get(index)?.name !== name);
      expect(moved.length).toBeLessThanOrEqual(mostMoves);
      for (const [index, { fence }] of moved) expect(fence > (before.get(index)?.fence ?? 0n)).toBe(true);
      before = now;
    };
    const others: Replica[] = [];
    for (const name of ['b', 'c', 'd']) others.push(await start(name));
    await settle(4, 4, 13);
    await leave(others[0] as Replica);
    await settle(6, 5, 5);
    await Promise.all(others.slice(1).map(leave));
    await settle(16, 16, 11);
    expect(first.shards.owned('imports')).toHaveLength(16);
  });

  it('one instance leads, and all others know its identity and address', async () => {
    const first = await start('one');
    const second = await start('two');
    await first.leaders.waitForLeadership();
    expect(second.leaders.isLeader()).toBe(false);
    const leader = {
      group: 'default',
      identity: 'one',
      address: 'http://one:3000/api',
      term: first.leaders.term(),
    };
    expect(await second.leaders.whoLeads()).toEqual(leader);
    expect((await second.locks.inspect('leader:default'))?.holders).toMatchObject([{ fence: leader.term }]);
    const elected = second.leaders.waitForLeadership();
    await first.leaders.resign();
    const { term } = await elected;
    expect(term > (leader.term ?? 0n)).toBe(true);
  });

  it('with the default ttl, a standby takes over as soon as the leader resigns', async () => {
    const first = await start('one', '15s');
    await first.leaders.waitForLeadership();
    const second = await start('two', '15s');
    expect(second.leaders.isLeader()).toBe(false);
    await until(
      async () => (await first.locks.inspect('leader:default'))?.waiting === 1,
      'the next candidate',
    );
    await first.leaders.resign();
    await untilReady(() => second.leaders.isLeader(), 'the next leader', 500);
  });

  it('retries a failed tick, reports it once, and then runs its dependent job after a successful tick', async () => {
    const alerts: JobRecord[] = [];
    const ran: string[] = [];
    let failingMs: number | undefined;
    class Alerts {
      @OnJobFailed('load')
      alert(record: JobRecord): void {
        if (record.outcome === 'failed') alerts.push(record);
      }
    }
    const startApp = async () => {
      const locks = LockModule.forRoot({
        backend: backend(server.url),
        prefix: 'interlock',
        callTimeout: '10s',
      });
      const app = await Test.createTestingModule({
        imports: [locks, ScheduleModule.forRoot()],
        providers: [Alerts],
      }).compile();
      app.useLogger(false);
      const jobs = (await app.init()).get(JobService);
      const cron = '* * * * * *';
      await jobs.register('load', { cron, retry: { times: 1, backoff: 0 } }, ({ id, tick, log }) => {
        ran.push(id);
        log('loading');
        failingMs ??= tick.getTime();
        if (tick.getTime() === failingMs) throw new Error('upload failed', { cause: new Error('disk full') });
      });
      await jobs.register('report', { cron, after: 'load' }, ({ id }) => void ran.push(id));
      return { jobs, [Symbol.asyncDispose]: () => app.close() };
    };
    await using first = await startApp();
    await using second = await startApp();
    await until(() => alerts.length > 0 && ran.some((id) => id.startsWith('report')), 'both jobs have run');
    await first.jobs.pause('load');
    expect(await second.jobs.list()).toMatchObject([{ job: 'load', paused: true }, { job: 'report' }]);
    expect(alerts).toMatchObject([{ attempt: 2, error: 'upload failed: disk full' }]);
    expect(await second.jobs.run(alerts[0]?.id ?? '')).toMatchObject({
      cause: 'retry',
      log: [{ message: 'loading' }],
    });
    expect(ran).toEqual([...new Set(ran)]);
  });
}
