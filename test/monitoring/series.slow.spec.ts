/** The series that alerts rely on: they exist before the event, follow the state, and are bounded. */
import { describe, expect, it } from '@jest/globals';
import { Controller, Get, UseInterceptors, type ModuleMetadata } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { MeterProvider, type Histogram } from '@opentelemetry/sdk-metrics';
import {
  JobHandler,
  JobService,
  LeaderService,
  Locked,
  LockInterceptor,
  OncePerKey,
  OncePerKeyInterceptor,
  OncePerTick,
  type NodeHealth,
} from 'nestjs-interlock';
import { instrumentLocks } from 'nestjs-interlock/opentelemetry';
import { runtimeOf } from '../../lib/locks/runtime-of.js';
import { guardedApp } from '../support/apps/guarded-app.js';
import { Reader } from '../support/apps/telemetry-ledger.js';
import { Gate } from '../support/gate.js';

async function start(metadata: ModuleMetadata = {}) {
  const started = await guardedApp(metadata);
  const reader = new Reader();
  const stop = instrumentLocks(started.locks, { meterProvider: new MeterProvider({ readers: [reader] }) });
  /** The values of a metric, by the given attributes. */
  const series = async (name: string, ...by: string[]) => {
    const { resourceMetrics, errors } = await reader.collect();
    expect(errors).toEqual([]);
    const metrics = resourceMetrics.scopeMetrics.flatMap((scope) => scope.metrics);
    const points =
      metrics.find(({ descriptor }) => descriptor.name === `interlock.${name}`)?.dataPoints ?? [];
    return Object.fromEntries(
      points.map(({ attributes, value }) => [
        by.map((key) => attributes[`interlock.${key}`]).join(' '),
        value,
      ]),
    ) as Record<string, number | Histogram>;
  };
  return { ...started, series, stop };
}

describe('the gauge of servers', () => {
  async function startWithNodes() {
    const { backend, clock, series } = await start();
    return async (...nodes: NodeHealth[]) => {
      backend.nodes = async () => nodes;
      await clock.advance(1_000);
      return series('node.up', 'node', 'role');
    };
  }
  const up = (node: string, role: string): NodeHealth => ({ node, role, state: 'up' });
  const down = (node: string): NodeHealth => ({ node, role: 'unknown', state: 'down' });

  it('keeps one series through an outage', async () => {
    const report = await startWithNodes();
    expect(await report(up('a', 'primary'))).toEqual({ 'a primary': 1 });
    expect(await report(down('a'))).toEqual({ 'a primary': 0 });
    expect(await report(up('a', 'primary'))).toEqual({ 'a primary': 1 });
  });

  it('leaves no series at 0 after a failover, or when a server has been replaced', async () => {
    const report = await startWithNodes();
    await report(down('a'), up('b', 'replica'), down('c'));
    expect(await report(up('a', 'replica'), up('b', 'primary'))).toEqual({
      'a unknown': 1,
      'a replica': 1,
      'b replica': 1,
      'b primary': 1,
      'c unknown': 1,
    });
  });

  it('is 0 while the check lists no server, also from the start', async () => {
    const report = await startWithNodes();
    expect(await report()).toEqual({ 'memory unknown': 0 });
    expect(await report(up('a', 'primary'))).toEqual({ 'memory unknown': 1, 'a primary': 1 });
    expect(await report()).toEqual({ 'memory unknown': 0, 'a primary': 0 });
  });
});

describe('the other gauges', () => {
  it('return to 0 for a queue that is no longer sampled', async () => {
    const { locks, series } = await start();
    const samples = [{ queue: 'mail', waiting: 3, delayed: 0, inFlight: 0, dead: 2, oldestAgeMs: 9_000 }];
    runtimeOf(locks).queueTelemetry.samplers.add(async () => samples);
    expect(await series('queue.depth', 'state')).toMatchObject({ waiting: 3, dead: 2 });
    expect(await series('queue.oldest.age', 'queue')).toEqual({ mail: 9 });
    samples.pop();
    expect(await series('queue.depth', 'state')).toMatchObject({ waiting: 0, dead: 0 });
    expect(await series('queue.oldest.age', 'queue')).toEqual({ mail: 0 });
  });

  it('return to 0 when the recording stops', async () => {
    const { locks, series, stop } = await start();
    await using _lease = await locks.acquire('seat:1', { pattern: 'seat' });
    expect(await series('held', 'pattern')).toEqual({ seat: 1 });
    stop();
    expect(await series('held', 'pattern')).toEqual({ seat: 0 });
  });

  it('include a candidate that has never led', async () => {
    const { app, clock, other, series } = await start();
    await using _leader = await other.acquire('leader:prices');
    const leaders = app.get(LeaderService);
    expect(leaders.isLeader('prices')).toBe(false);
    await clock.settle();
    expect(await series('leader', 'group')).toEqual({ prices: 0 });
    await leaders.onModuleDestroy();
  });

  it('give the age of the oldest stuck lock', async () => {
    const { locks, clock, other, series } = await start();
    const held = await other.acquire('seat:1');
    await clock.advance(5_000);
    expect(await series('contended.hold.age')).toEqual({ '': 0 });
    const waiting = locks.using('seat:1', { wait: Infinity, pattern: 'seat' }, () => undefined);
    await clock.advance(90_000);
    expect(await series('contended.hold.age')).toEqual({ '': 0 });
    await clock.advance(40_000);
    expect((await series('contended.hold.age', 'pattern'))['seat']).toBeGreaterThan(125);
    await held.release();
    await waiting;
    await clock.advance(10_000);
    expect(await series('contended.hold.age', 'pattern')).toEqual({ none: 0, seat: 0 });
  });
});

describe('the counters', () => {
  it('of a pattern start at 0 with its first acquisition', async () => {
    const { locks, series } = await start();
    await locks.using('seat:1', { pattern: 'seat' }, () => undefined);
    expect(await series('losses', 'pattern', 'reason')).toEqual({ 'seat gone': 0, 'seat silent': 0 });
    expect(await series('acquisitions', 'outcome')).toMatchObject({ acquired: 1, denied: 0, unknown: 0 });
    expect(await series('renewals.late', 'pattern')).toEqual({ seat: 0 });
    expect(await series('backend.errors')).toEqual({ '': 0 });
  });

  it('of skips start at 0 before the first call of a decorated or wrapped method', async () => {
    class Importer {
      @Locked('import', { wait: 0, onBusy: 'skip' })
      async run(): Promise<void> {}
    }
    class Orders extends Importer {
      @OncePerKey('order:<id>', { within: '1h' })
      async place(id: string): Promise<string> {
        return id;
      }
    }
    const { app, other, series } = await start({ providers: [Orders] });
    const leaders = app.get(LeaderService);
    leaders.wrap(function nightly() {});
    const zeros = { 'Importer.run': 0, 'Orders.place': 0, nightly: 0 };
    expect(await series('skips', 'site')).toEqual(zeros);
    await using _held = await other.acquire('import');
    await app.get(Orders).run();
    expect(await series('skips', 'site')).toEqual({ ...zeros, 'Importer.run': 1 });
    await leaders.onModuleDestroy();
  });

  it('of skips start at 0 with the first call behind an interceptor that can skip', async () => {
    @Controller()
    class Hooks {
      @Get('once')
      @UseInterceptors(OncePerKeyInterceptor.on('hook', { within: '1h' }))
      once(): void {}

      @Get('busy')
      @UseInterceptors(LockInterceptor.on('hook', { onBusy: 'skip' }))
      busy(): void {}

      @Get('plain')
      @UseInterceptors(LockInterceptor.on('hook'))
      plain(): void {}
    }
    const { app, locks, series } = await start({ controllers: [Hooks] });
    await app.listen(0, '127.0.0.1');
    for (const path of ['once', 'busy', 'plain']) await (await fetch(`${await app.getUrl()}/${path}`)).text();
    expect(await series('skips', 'site')).toEqual({ 'Hooks.once': 0, 'Hooks.busy': 0 });
    await locks.clearOnce('hook');
  });
});

describe('the metrics of jobs', () => {
  const gate = new Gate();
  class Reports {
    @Cron('0 3 29 2 *')
    @OncePerTick({ keep: '1m' })
    async leap(): Promise<void> {
      await gate.opened;
    }

    @JobHandler('digest')
    async digest(): Promise<void> {
      throw new Error('out of paper');
    }
  }
  const startJobs = () => start({ imports: [ScheduleModule.forRoot()], providers: [Reports] });

  it('start at 0 for every job and handler', async () => {
    const { series } = await startJobs();
    const zeros = { 'Reports.leap failed': 0, 'digest failed': 0 };
    expect(await series('job.failures', 'job', 'outcome')).toMatchObject({ ...zeros, 'digest missed': 0 });
    expect(await series('job.runs', 'job', 'outcome')).toMatchObject({ ...zeros, 'digest done': 0 });
  });

  it('count and time each run', async () => {
    const { app, clock, series } = await startJobs();
    await app.get(JobService).trigger('Reports.leap');
    await clock.advance(2_000);
    expect(await series('job.running', 'job')).toEqual({ 'Reports.leap': 1, digest: 0 });
    gate.open();
    await clock.advance(120_000);
    expect(await series('job.running', 'job')).toEqual({ 'Reports.leap': 0, digest: 0 });
    expect(await series('job.runs', 'job', 'outcome')).toMatchObject({ 'Reports.leap done': 1 });
    expect(await series('job.duration', 'job')).toEqual({
      'Reports.leap': expect.objectContaining({ count: 1, sum: 2 }),
    });
  });

  it('label stored jobs by their handler, never by their name', async () => {
    const { app, clock, series } = await startJobs();
    for (let n = 0; n < 30; n++)
      await app
        .get(JobService)
        .schedule(`digest:${n}@example.com`, { handler: 'digest', at: Date.UTC(2001, 0) });
    await clock.advance(60_000);
    for (const name of ['job.failures', 'job.runs']) {
      const found = await series(name, 'job', 'handler', 'outcome');
      expect(found).toMatchObject({ 'digest digest failed': 30 });
      expect(Object.keys(found).join()).not.toContain('@');
    }
  });

  it('share one label beyond 300 jobs', async () => {
    const { locks, series } = await start();
    const failure = {
      type: 'job-failed',
      run: '',
      outcome: 'failed',
      error: '',
      attempt: 1,
      cause: 'cron',
    } as const;
    for (let n = 0; n < 500; n++) runtimeOf(locks).context.events.alert({ ...failure, job: `tenant:${n}` });
    const found = await series('job.failures', 'job', 'outcome');
    expect([Object.keys(found).length, found['other failed']]).toEqual([301 * 5, 200]);
  });
});
