import { describe, expect, it } from '@jest/globals';
import { JobService, LockModule, LockService, memory, MemoryServer } from 'nestjs-interlock';
import type { ConsoleState, ConsoleSummary } from 'nestjs-interlock/console';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { ManualClock } from 'nestjs-interlock/testing';
import type {
  InstanceLists,
  JobDetails,
  JobListRow,
  ListPage,
  QueueListRow,
} from '../../lib/console/state.js';
import { JobLogClient } from '../../lib/jobs/records/job-log-client.js';
import { runId } from '../../lib/jobs/records/state/run-id.js';
import { HANDLER_LABEL } from '../../lib/jobs/records/membership.js';
import { runtimeOf } from '../../lib/locks/runtime-of.js';
import { ShardMap } from '../../lib/sharding/shard-map.js';
import { shardSettings } from '../../lib/sharding/shard-settings.js';
import { consoleApp } from '../support/apps/console-app.js';

const REPLICA = 'web-1~0123456789';
const UPDATE_BYTES = 20_000;

/** A console on a manual clock, with the records that another instance would write. */
async function start() {
  const clock = new ManualClock();
  const server = new MemoryServer({ clock });
  const imports = [LockModule.forRoot({ clock, backend: memory({ server }) }), QueueModule.forRoot()];
  const { app, ask } = await consoleApp('Express', { open: true }, { imports });
  const locks = app.get(LockService);
  const logs = new JobLogClient(runtimeOf(locks).context.server);
  const live: string[] = [];
  let ticks = 0;
  const read = async <T>(path: string): Promise<T> => (await ask(path)).json() as Promise<T>;
  const heartbeat = () => logs.addReplicaEntry({ type: 'alive', replica: REPLICA, jobs: [...live] }, []);
  return {
    clock,
    server,
    locks,
    logs,
    live,
    jobs: app.get(JobService),
    queues: app.get(QueueService),
    ask,
    read,
    heartbeat,
    summary: () => read<ConsoleSummary>('/state?summary'),
    async declare(job: string, { pattern = '0 0 1 1 *', isLive = true } = {}): Promise<void> {
      await logs.add(job, { type: 'plan', plan: { job, pattern } });
      if (isLive) live.push(job);
    },
    async record(job: string, outcome?: 'done' | 'failed' | 'missed', error?: string): Promise<void> {
      const atMs = Math.floor(logs.nowMs);
      const tickMs = atMs - 100_000 + ++ticks;
      const order = { id: runId(job, tickMs), tickMs, cause: 'cron', attempt: 1 } as const;
      const ending = { beganMs: atMs, endedMs: atMs, ...(error !== undefined && { error }) };
      const run = { order, replica: REPLICA };
      await logs.add(job, outcome ? { type: 'late', ...run, outcome, ...ending } : { type: 'begin', ...run });
    },
  };
}

const totalsOf = ({ alerts }: ConsoleSummary) => alerts.map(({ kind, count }) => [kind, count]);

describe('the console summary', () => {
  it('has no alerts for a healthy application, and is complete at once', async () => {
    const { declare, record, heartbeat, queues, summary } = await start();
    await declare('report');
    await record('report', 'done');
    await heartbeat();
    await queues.push('mail', 1);
    const first = await summary();
    expect(first).toMatchObject({
      alerts: [],
      problems: [],
      jobTotals: { count: 1 },
      queueTotals: { waiting: 1 },
    });
    expect(first.isCounting).toBeUndefined();
  });

  it('counts every failed, missed, hung and orphaned job among hundreds, worst first', async () => {
    const { declare, record, heartbeat, clock, summary, read } = await start();
    for (let nth = 0; nth < 512; nth++) {
      await declare(`report:${nth}`);
      await record(`report:${nth}`, nth < 500 ? 'missed' : 'failed', `error ${nth}`);
    }
    await record('report:0', 'missed', 'No instance ran it or the 4 ticks before it.');
    await declare('removed', { isLive: false });
    await declare('export', { pattern: '* * * * * *' });
    for (let nth = 0; nth < 7; nth++) await record('export');
    await clock.advance(121_000);
    for (let nth = 0; nth < 3; nth++) await record('export');
    await heartbeat();

    const now = await summary();
    expect(totalsOf(now)).toEqual([
      ['failed-jobs', 12],
      ['missed-runs', 505],
      ['hung-runs', 7],
      ['unhandled-jobs', 1],
    ]);
    expect(now.alerts[0]).toMatchObject({ hasMore: true });
    expect(now.alerts[0]?.items[0]).toMatchObject({
      name: 'report:511',
      detail: 'error 511',
      rerun: expect.any(String),
    });
    expect(now.jobTotals).toEqual({
      count: 514,
      conditions: { failed: 12, missed: 500, hung: 1, running: 1, unhandled: 1, scheduled: 513 },
    });

    const full = await read<ConsoleState>('/state');
    expect(full).toMatchObject({ missedCount: 505, runningCount: 10 });
    expect([full.jobs?.length, full.jobs?.[0]?.runs.length, full.missed?.length]).toEqual([514, 10, 50]);
  });

  it('warns of a queue without a consumer and one that grows, among more queues than one poll reads', async () => {
    const { queues, clock, summary, read } = await start();
    for (let nth = 0; nth < 120; nth++) await queues.push(`idle-${nth}`, 1, { delay: '1h' });
    await queues.push('unread', 1);
    await queues.pushAll('slow', [{ data: 1 }, { data: 2 }]);
    await queues.take('slow');
    await queues.pause('idle-7');
    await clock.advance(11_000);
    expect(await summary()).toMatchObject({ isCounting: true, queueTotals: { count: 122 } });
    for (let step = 0; step < 12; step++) {
      await queues.pushAll(
        'slow',
        Array.from({ length: 10 }, () => ({ data: 1 })),
      );
      await clock.advance(5_000);
      await summary();
    }
    const now = await summary();
    expect(totalsOf(now)).toEqual([
      ['no-consumer', 1],
      ['stuck-messages', 1],
      ['growing-queues', 1],
    ]);
    expect([now.isCounting, now.queueTotals?.delayed]).toEqual([undefined, 120]);
    expect(now.queueTotals?.pausedCount).toBe(1);
    const page = await read<ListPage<QueueListRow>>('/queues');
    expect([page.count, ...page.rows.slice(0, 3).map(({ queue }) => queue)]).toEqual([
      122,
      'unread',
      'slow',
      'idle-0',
    ]);
    expect(await read('/queues?condition=growing')).toMatchObject({ count: 1, rows: [{ queue: 'slow' }] });
    expect(await read('/queues?search=IDLE-11')).toMatchObject({ count: 11 });
    expect(await read('/queue?name=unread')).toMatchObject({ waiting: 1, conditions: ['no-consumer'] });
  });

  it('warns of an election that has lost all its candidates, and of lost instances', async () => {
    const { locks, heartbeat, clock, summary, read } = await start();
    const lease = await locks.acquire('leader:prices');
    await heartbeat();
    expect((await summary()).alerts).toEqual([]);
    await lease.release();
    await clock.advance(9_000);
    await summary();
    await clock.advance(4_000);
    expect(totalsOf(await summary())).toEqual([
      ['no-instance', 1],
      ['no-leader', 1],
      ['lost-instances', 1],
    ]);
    const lists = await read<InstanceLists>('/instances?search=pri');
    expect([lists.instances.rows, lists.leaders.rows]).toEqual([[], [{ group: 'prices', candidates: 0 }]]);
  });

  it('warns of an election whose leader keeps changing, until it has settled', async () => {
    const { locks, clock, summary } = await start();
    let lease = await locks.acquire('leader:prices');
    for (let changes = 0; changes < 4; changes++) {
      expect((await summary()).alerts).toEqual([]);
      await lease.release();
      lease = await locks.acquire('leader:prices');
      await clock.advance(4_000);
    }
    expect((await summary()).alerts).toMatchObject([
      { kind: 'unstable-leaders', items: [{ name: 'prices', count: 4 }] },
    ]);
    for (let step = 0; step < 40; step++) await clock.advance(8_000).then(summary);
    expect((await summary()).alerts).toEqual([]);
    await lease.release();
  });

  it('has no alerts while a deployment passes the leadership through five instances', async () => {
    const { server, clock, summary } = await start();
    for (let nth = 0; nth < 6; nth++) {
      const leader = new LockService(memory({ server }), { clock });
      const lease = await leader.acquire('leader:prices');
      expect((await clock.advance(4_000).then(summary)).alerts).toEqual([]);
      await lease.release();
      await leader.stop();
      expect((await clock.advance(4_000).then(summary)).alerts).toEqual([]);
    }
  });

  it('warns of the shards that an instance has given up, until another owns them', async () => {
    const { locks, clock, summary } = await start();
    const settings = shardSettings({ group: 'mailboxes', shards: 5 });
    const member = (): ShardMap => new ShardMap(runtimeOf(locks).leases, settings);
    const [first, second] = [member(), member()];
    await first.publish([0, 1]);
    await second.publish([2, 3, 4]);
    expect((await summary()).alerts).toEqual([]);
    await second.publish([]);
    await clock.advance(8_000);
    expect((await summary()).alerts).toEqual([]);
    await clock.advance(6_000);
    expect((await summary()).alerts).toEqual([
      { kind: 'unowned-shards', count: 3, items: [{ name: 'mailboxes', count: 3 }], hasMore: false },
    ]);
    await first.publish([0, 1, 2, 3, 4]);
    await clock.advance(4_000);
    expect((await summary()).alerts).toEqual([]);
    await first.publish([]);
  });

  it('points to the run that hangs, the guard that refuses every tick, and the run that never starts', async () => {
    const { declare, record, logs, heartbeat, clock, summary, read } = await start();
    for (const job of ['hung', 'refused', 'pending']) await declare(job, { pattern: '* * * * * *' });
    await record('hung');
    const nowMs = Math.floor(logs.nowMs);
    const orderOf = (job: string, tickMs: number) =>
      ({ id: runId(job, tickMs), tickMs, cause: 'cron', attempt: 1 }) as const;
    const error = 'the lock "stock" is held';
    for (const tickMs of [nowMs - 20_000, nowMs - 10_000, nowMs]) {
      const times = { beganMs: tickMs, endedMs: tickMs };
      await logs.add('refused', {
        type: 'late',
        order: orderOf('refused', tickMs),
        replica: REPLICA,
        outcome: 'skipped',
        error,
        ...times,
      });
    }
    await logs.add('pending', { type: 'order', order: { ...orderOf('pending', nowMs), cause: 'manual' } });
    await clock.advance(121_000);
    await heartbeat();
    expect((await summary()).alerts).toMatchObject([
      { kind: 'hung-runs' },
      { kind: 'blocked-jobs', items: [{ name: 'refused', count: 3, detail: error }] },
      { kind: 'overdue-jobs', items: [{ name: 'pending' }] },
    ]);
    expect(await read('/job?name=hung')).toMatchObject({ stalled: { outcome: 'running' } });
    expect(await read('/job?name=refused')).toMatchObject({ stalled: { outcome: 'skipped', error } });
  });

  it('warns of a stored job that its live handler has not started for over a minute', async () => {
    const { jobs, logs, live, heartbeat, summary } = await start();
    live.push(`${HANDLER_LABEL}report`);
    await heartbeat();
    const nowMs = Math.floor(logs.nowMs);
    await jobs.schedule('late', { handler: 'report', at: nowMs - 90_000 });
    await jobs.schedule('due', { handler: 'report', at: nowMs - 30_000 });
    expect((await summary()).alerts).toEqual([
      { kind: 'overdue-jobs', count: 1, items: [{ name: 'late', atMs: nowMs - 90_000 }], hasMore: false },
    ]);
  });
});

describe('an update of the console', () => {
  it('stays under 20 kB with the longest names and errors, and paging still reaches everything', async () => {
    const { declare, record, heartbeat, ask, read, clock } = await start();
    const names = Array.from({ length: 45 }, (_, nth) => `${'界'.repeat(148)}${nth + 10}`);
    const [first = ''] = names;
    for (const [nth, name] of names.entries()) {
      await declare(name, { isLive: nth % 2 === 0 });
      for (let run = 0; run < (nth === 0 ? 30 : 2); run++)
        await record(name, run % 2 ? 'failed' : 'missed', '"界'.repeat(400));
    }
    await heartbeat();
    const bytesOf = async (path: string) => Buffer.byteLength(await (await ask(path)).text());
    const summaryBytes = await bytesOf('/state?summary');
    const collect = async <Row>(path: string, pageOf: (body: never) => ListPage<Row>): Promise<Row[]> => {
      const rows: Row[] = [];
      for (let offset: number | undefined = 0; offset !== undefined;) {
        const address: string = `${path}&offset=${offset}`;
        expect(summaryBytes + (await bytesOf(address))).toBeLessThan(UPDATE_BYTES);
        const page: ListPage<Row> = pageOf(await read<never>(address));
        rows.push(...page.rows);
        offset = page.next;
        await clock.advance(100);
      }
      return rows;
    };
    const jobs = await collect('/jobs?search=', (page: ListPage<JobListRow>) => page);
    expect(jobs.map(({ job }) => job)).toEqual(names);
    const runs = await collect(`/job?name=${first}`, (job: JobDetails) => job.runs);
    expect(new Set(runs.map(({ id }) => id)).size).toBe(20);
  });
});
