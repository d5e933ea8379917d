import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { context, trace, type Attributes } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { DataPointType, MeterProvider, type Histogram, type MetricData } from '@opentelemetry/sdk-metrics';
import {
  TracerProvider,
  InMemorySpanExporter,
  SimpleSpanProcessor,
  type ReadableSpan,
} from '@opentelemetry/sdk-trace';
import { createRequire } from 'node:module';
import { Injectable, Logger } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LeaderService, LockModule, Locked, LockService, memory, MemoryServer } from 'nestjs-interlock';
import {
  instrumentLocks,
  LockTelemetryModule,
  type LockTelemetryOptions,
} from 'nestjs-interlock/opentelemetry';
import { defer, lastValueFrom, Observable, of } from 'rxjs';
import type { HeldLease } from '../../lib/core/lease/lease.js';
import { runtimeOf } from '../../lib/locks/runtime-of.js';
import { LockSpans } from '../../lib/integrations/opentelemetry/lock-spans.js';
import { faulty, ManualClock, type FaultyBackend } from 'nestjs-interlock/testing';
import { Reader } from '../support/apps/telemetry-ledger.js';

const reader = new Reader();
const meterProvider = new MeterProvider({ readers: [reader] });
const exporter = new InMemorySpanExporter();
const tracerProvider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
const tracer = tracerProvider.getTracer('test');
const providers = { meterProvider, tracerProvider };

let clock: ManualClock;
let backend: FaultyBackend;
let server: MemoryServer;
let locks: LockService;
let nth = 0;

beforeAll(() => {
  Logger.overrideLogger(false);
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
});
afterAll(async () => {
  context.disable();
  await meterProvider.shutdown();
  await tracerProvider.shutdown();
});
beforeEach(async () => {
  exporter.reset();
  clock = new ManualClock();
  server = new MemoryServer({ clock });
  backend = faulty(memory({ server }));
  // the reader is cumulative, so each test uses its own labels
  locks = new LockService(backend, { clock }, `t${++nth}`);
  await locks.start();
});
afterEach(() => locks.stop());

const instrument = (options: LockTelemetryOptions = {}): (() => void) =>
  instrumentLocks(locks, { ...providers, ...options });

const other = (): LockService => new LockService(memory({ server }), { clock, identity: 'other' });

async function metric(name: string): Promise<MetricData | undefined> {
  const { resourceMetrics } = await reader.collect();
  return resourceMetrics.scopeMetrics
    .flatMap(({ metrics }) => metrics)
    .find(({ descriptor }) => descriptor.name === name);
}

/** This test's data points, with their distinguishing labels, except for counters that are still at 0. */
async function points(name: string): Promise<[Attributes, unknown][]> {
  const found = await metric(name);
  return (found?.dataPoints ?? []).flatMap(({ attributes, value }): [Attributes, unknown][] => {
    if (value === 0 && found?.dataPointType === DataPointType.SUM) return [];
    const { 'interlock.name': owner, 'interlock.backend': kind, ...labels } = attributes;
    return owner === `t${nth}` && kind === 'memory' ? [[labels, value]] : [];
  });
}

const seat = { 'interlock.mode': 'exclusive', 'interlock.pattern': 'seat:<id>' };
const pattern = 'seat:<id>';

describe('the metrics', () => {
  it('count acquisitions by outcome, and measure waits and holds in seconds', async () => {
    instrument();
    const first = await locks.acquire('seat:1', { pattern });
    const second = locks.acquire('seat:1', { pattern });
    expect(await locks.tryAcquire('seat:1', { pattern })).toBeNull();
    await clock.advance(200);
    await first.release();
    await clock.advance(50);
    await (await second).release();
    expect(await points('interlock.acquisitions')).toEqual([
      [{ ...seat, 'interlock.outcome': 'acquired' }, 2],
      [{ ...seat, 'interlock.outcome': 'busy' }, 1],
    ]);
    const [[, waits] = []] = await points('interlock.wait.duration');
    expect(waits).toMatchObject({ count: 2, sum: expect.closeTo(0.2, 2) });
    const [[labels, holds] = []] = await points('interlock.hold.duration');
    expect(labels).toEqual(seat);
    expect(holds).toMatchObject({ count: 2, min: expect.closeTo(0.05, 2), max: expect.closeTo(0.2, 2) });
    expect((await metric('interlock.wait.duration'))?.descriptor.unit).toBe('s');
  });

  it('measure waits of every outcome, so that a contended lock does not look fast', async () => {
    instrument();
    const holder = await locks.acquire('seat:1', { pattern });
    const gone = new AbortController();
    const waits = [
      locks.acquire('seat:1', { pattern, wait: '2s' }),
      locks.acquire('seat:1', { pattern, wait: '1m', signal: gone.signal }),
    ].map((wait) => wait.catch(() => undefined));
    await clock.advance(3_000);
    gone.abort();
    await Promise.all(waits);
    await holder.release();
    backend.plan = { method: 'claim', call: 1, onward: true, fault: 'hang' };
    const unanswered = locks.acquire('seat:1', { pattern, wait: '4s' }).catch(() => undefined);
    await clock.advance(5_000);
    await unanswered;
    const sums = (await points('interlock.wait.duration')).map(([labels, value]) => [
      labels['interlock.outcome'],
      Math.round((value as Histogram).sum ?? NaN),
    ]);
    expect(sums).toEqual([
      ['acquired', 0],
      ['busy', 2],
      ['aborted', 3],
      ['unknown', 4],
    ]);
  });

  it('measure the waits for a service that does not start, too', async () => {
    const late = new LockService(faulty(memory({ server }), { method: 'start', call: 1, fault: 'hang' }), {
      clock,
    });
    const stop = instrumentLocks(late, { ...providers, nodes: false });
    const refused = late.acquire('seat:1', { pattern: 'start', wait: '2s' }).catch(() => undefined);
    await clock.advance(2_000);
    await refused;
    const waits = (await metric('interlock.wait.duration'))?.dataPoints ?? [];
    const found = waits.find(({ attributes }) => attributes['interlock.pattern'] === 'start');
    expect(found).toMatchObject({ attributes: { 'interlock.outcome': 'denied' }, value: { sum: 2 } });
    stop();
    const stopped = late.stop();
    await clock.advance(60_000);
    await stopped;
  });

  it('distinguish losses, rejections, skips and cleanups', async () => {
    instrument();
    const lease = await locks.acquire('seat:1', { pattern });
    await locks.forceRelease('seat:1');
    await clock.settle();
    await lease.release();
    backend.plan = ({ method }) =>
      method === 'claim' ? 'after' : method === 'abandon' ? 'before' : undefined;
    await locks.tryAcquire('seat:1', { pattern }).catch(() => undefined);
    backend.plan = [];
    await clock.advance(200);
    backend.plan = { method: 'claim', call: 1, onward: true, fault: 'before' };
    await locks.tryAcquire('seat:1', { pattern }).catch(() => undefined);
    await new LeaderService(locks).wrap(function nightly() {})();
    expect(await points('interlock.losses')).toEqual([[{ ...seat, 'interlock.reason': 'gone' }, 1]]);
    expect(await points('interlock.acquisitions')).toEqual([
      [{ ...seat, 'interlock.outcome': 'acquired' }, 1],
      [{ ...seat, 'interlock.outcome': 'unknown' }, 1],
      [{ ...seat, 'interlock.outcome': 'denied' }, 1],
    ]);
    expect(await points('interlock.skips')).toEqual([[{ 'interlock.site': 'nightly' }, 1]]);
    expect(await points('interlock.cleanups')).toEqual([
      [{ 'interlock.state': 'owed' }, 1],
      [{ 'interlock.state': 'paid' }, 1],
    ]);
  });

  it('count the jobs that failed or were missed, by job and outcome', async () => {
    instrument();
    const failure = {
      type: 'job-failed',
      job: 'nightly',
      run: 'any',
      error: '',
      attempt: 1,
      cause: 'cron',
    } as const;
    for (const outcome of ['failed', 'missed', 'failed'] as const)
      runtimeOf(locks).context.events.alert({ ...failure, outcome });
    expect(await points('interlock.job.failures')).toEqual([
      [{ 'interlock.job': 'nightly', 'interlock.outcome': 'failed' }, 2],
      [{ 'interlock.job': 'nightly', 'interlock.outcome': 'missed' }, 1],
    ]);
  });

  it('have patterns for labels, never keys, however many keys there are', async () => {
    instrument();
    for (let id = 0; id < 200; id++) await locks.using(`seat:${id}`, { pattern }, () => undefined);
    await locks.using('by hand', () => undefined);
    expect((await points('interlock.acquisitions')).map(([labels]) => labels['interlock.pattern'])).toEqual([
      'seat:<id>',
      'none',
    ]);
    expect(JSON.stringify((await reader.collect()).resourceMetrics)).not.toMatch(/seat:1|by hand/);
  });

  it('are limited to a thousand labels if patterns contain keys', async () => {
    instrument();
    for (let id = 0; id < 1_050; id++) await locks.using('k', { pattern: `seat:${id}` }, () => undefined);
    const leases = [await locks.acquire('a', { pattern: 'a' }), await locks.acquire('b', { pattern: 'b' })];
    const held = await points('interlock.held');
    expect(held).toHaveLength(1_001);
    expect(held.at(-1)).toEqual([{ 'interlock.mode': 'exclusive', 'interlock.pattern': 'other' }, 2]);
    for (const lease of leases) await lease.release();
  });

  it('include gauges of holders, waiters and pending cleanups that return to 0', async () => {
    instrument();
    const a = await locks.acquire(['seat:1', 'seat:2'], { pattern });
    const b = await locks.acquire('report', { pattern: 'report', mode: 'shared' });
    const waits = [1, 2, 3].map(() =>
      locks.acquire('seat:1', { pattern, wait: '2s' }).catch(() => undefined),
    );
    await clock.settle();
    const report = { 'interlock.mode': 'shared', 'interlock.pattern': 'report' };
    expect(await points('interlock.held')).toEqual([
      [seat, 2],
      [report, 1],
    ]);
    expect(await points('interlock.waiting')).toEqual([
      [seat, 3],
      [report, 0],
    ]);
    await clock.advance(3_000);
    await Promise.all(waits);
    await a.release();
    await b.release();
    for (const name of ['interlock.held', 'interlock.waiting'])
      expect(await points(name)).toEqual([
        [seat, 0],
        [report, 0],
      ]);
    expect(await points('interlock.owed')).toEqual([[{}, 0]]);
  });

  it('include gauges that return to 0 for every lock outcome', async () => {
    instrument();
    const faults = ['before', 'after', 'hang', 'hang-after', 'rubbish', 'throw'] as const;
    for (const method of ['claim', 'release', 'renew', 'abandon'] as const) {
      for (const fault of faults) {
        backend.reset();
        backend.plan = { method, call: 1, fault };
        const work = locks
          .using('seat:1', { pattern, ttl: '1s', wait: '2s' }, async () => clock.advance(700))
          .catch(() => undefined);
        await clock.advance(5_000);
        await work;
        backend.plan = [];
        await clock.advance(5_000);
      }
    }
    expect(await points('interlock.held')).toEqual([[seat, 0]]);
    expect(await points('interlock.waiting')).toEqual([[seat, 0]]);
    expect(await points('interlock.owed')).toEqual([[{}, 0]]);
  });

  it('report leadership and server availability', async () => {
    instrument();
    const leaders = new LeaderService(locks);
    leaders.onApplicationBootstrap();
    await leaders.waitForLeadership({ group: 'reports' });
    expect(await points('interlock.leader')).toEqual([[{ 'interlock.group': 'reports' }, 1]]);
    await leaders.resign('reports');
    expect(await points('interlock.leader')).toEqual([[{ 'interlock.group': 'reports' }, 0]]);
    expect(await points('interlock.node.up')).toEqual([
      [{ 'interlock.node': 'memory', 'interlock.role': 'embedded' }, 1],
    ]);
  });

  it('declare their units and the package version', async () => {
    instrument();
    await (await locks.acquire('k')).release();
    const { resourceMetrics } = await reader.collect();
    const [scope, ...others] = resourceMetrics.scopeMetrics;
    const { version } = createRequire(import.meta.url)('../../package.json') as { version: string };
    expect([scope?.scope, others]).toMatchObject([{ name: 'nestjs-interlock', version }, []]);
    expect(byName('lock hold').instrumentationScope.version).toBe(version);
    const units = scope?.metrics.map(({ descriptor: { name, unit } }) => [name, unit]) ?? [];
    expect(units).toContainEqual(['interlock.acquisitions', '{acquisition}']);
    // Prometheus appends a unit to the name unless it is an annotation
    expect(units.filter(([, unit]) => !/^(\{[a-z]+\}|s)$/.test(unit ?? ''))).toEqual([]);
  });

  it('count cleanups abandoned at shutdown', async () => {
    instrument();
    backend.plan = ({ method }) =>
      method === 'claim' ? 'after' : method === 'abandon' ? 'before' : undefined;
    for (const key of ['a', 'b']) await locks.tryAcquire(key).catch(() => undefined);
    const stopped = locks.stop();
    await clock.advance(60_000);
    await stopped;
    const [left] = (await points('interlock.cleanups')).slice(-1);
    expect(left).toEqual([{ 'interlock.state': 'left' }, 2]);
  });

  it('stop at shutdown or on request', async () => {
    instrument()();
    await locks.using('k', () => undefined);
    expect(await points('interlock.acquisitions')).toEqual([]);
    expect(await points('interlock.held')).toEqual([]);
    instrument();
    await locks.using('k', () => undefined);
    await locks.stop();
    expect(await points('interlock.held')).toEqual([]);
    expect(await points('interlock.acquisitions')).toHaveLength(1);
  });
});

const byName = (name: string): ReadableSpan => {
  const found = exporter.getFinishedSpans().filter((span) => span.name === name);
  expect(found.map((span) => span.name)).toEqual([name]);
  return found[0]!;
};
const parentOf = (span: ReadableSpan): string | undefined => span.parentSpanContext?.spanId;
const idOf = (span: ReadableSpan): string => span.spanContext().spanId;

/** Runs a callback inside a request span. */
const asRequest = <T>(work: () => Promise<T>, name = 'request'): Promise<T> =>
  tracer.startActiveSpan(name, async (span) => {
    try {
      return await work();
    } finally {
      span.end();
    }
  });

describe('the spans', () => {
  it("nest in the caller's trace: the wait, the hold, and what runs under the lock", async () => {
    instrument();
    await asRequest(() =>
      locks.using('seat:1', { pattern }, async () => {
        await Promise.resolve();
        await asRequest(async () => undefined, 'payment');
      }),
    );
    const request = byName('request');
    const acquire = byName('lock acquire seat:<id>');
    const hold = byName('lock hold seat:<id>');
    expect([parentOf(acquire), parentOf(hold), parentOf(byName('payment'))]).toEqual([
      idOf(request),
      idOf(request),
      idOf(hold),
    ]);
    expect(acquire.attributes).toEqual({
      'interlock.backend': 'memory',
      'interlock.name': `t${nth}`,
      'interlock.mode': 'exclusive',
      'interlock.pattern': 'seat:<id>',
      'interlock.outcome': 'acquired',
    });
    expect(JSON.stringify(exporter.getFinishedSpans().map(({ attributes }) => attributes))).not.toContain(
      'seat:1',
    );
  });

  it('enclose the requests to the lock server', async () => {
    instrument();
    const active: (string | undefined)[] = [];
    backend.plan = ({ method }) => {
      if (method === 'claim') active.push(trace.getActiveSpan()?.spanContext().spanId);
      return undefined;
    };
    await asRequest(() => locks.using('seat:1', { pattern }, () => undefined));
    expect(active).toEqual([idOf(byName('lock acquire seat:<id>'))]);
  });

  it('belong to the waiter, not to the holder whose release wakes it', async () => {
    instrument();
    const first = await asRequest(() => locks.acquire('k', { pattern: 'first' }), 'first request');
    const second = asRequest(
      () => locks.using('k', { pattern: 'second' }, () => asRequest(async () => undefined, 'work')),
      'second request',
    );
    await clock.advance(20);
    await asRequest(() => first.release(), 'third request');
    await clock.advance(20);
    await second;
    expect(parentOf(byName('lock hold second'))).toBe(idOf(byName('second request')));
    expect(parentOf(byName('work'))).toBe(idOf(byName('lock hold second')));
    expect(parentOf(byName('lock hold first'))).toBe(idOf(byName('first request')));
  });

  it('cover the whole hold, across multiple keys and reentrancy', async () => {
    instrument({ keys: true });
    const lease = await locks.acquire(['a', 'b']);
    expect(exporter.getFinishedSpans().map(({ name }) => name)).toEqual(['lock acquire']);
    await lease.release();
    expect(byName('lock hold').attributes).toMatchObject({ 'interlock.keys': ['a', 'b'] });
    exporter.reset();
    await locks.using('k', () => locks.using('k', () => undefined));
    const names = exporter.getFinishedSpans().map(({ name }) => name);
    expect(names.sort()).toEqual(['lock acquire', 'lock acquire', 'lock hold']);
  });

  it.each([
    [{}, '… is held in shared mode around this call'],
    [{ keys: true }, '"patient:anna" is held in shared mode around this call'],
  ])('include keys only if enabled: %j', async (options, message) => {
    instrument(options);
    const inner = (): Promise<unknown> => locks.acquire('patient:anna', { pattern: 'inner' });
    await locks.using('patient:anna', { mode: 'shared' }, () => inner().catch(() => undefined));
    const { status, attributes } = byName('lock acquire inner');
    expect(status.message).toContain(message);
    expect(attributes['error.type']).toBe('LockError');
  });

  it('record rejections, failures and losses', async () => {
    instrument();
    const busy = other();
    const lease = await busy.acquire('k');
    await locks.tryAcquire('k', { pattern: 'busy' });
    await lease.release();
    backend.plan = { method: 'claim', call: 1, onward: true, fault: 'before' };
    await locks.tryAcquire('k', { pattern: 'down' }).catch(() => undefined);
    backend.plan = [];
    const held = await locks.acquire('k', { pattern: 'lost' });
    await busy.forceRelease('k');
    await clock.settle();
    await held.release();
    await busy.stop();
    const reported = exporter
      .getFinishedSpans()
      .map(({ name, status, attributes }) => [
        name,
        attributes['interlock.outcome'] ?? attributes['interlock.reason'],
        status.code,
      ]);
    expect(reported).toEqual([
      ['lock acquire busy', 'busy', 0],
      ['lock acquire down', 'unavailable', 2],
      ['lock acquire lost', 'acquired', 0],
      ['lock hold lost', 'gone', 2],
    ]);
  });

  it.each([false, true])('describe the holder of a busy key, with keys: %s', async (keys) => {
    instrument({ keys });
    const holder = other();
    await locks.acquire('stock:7');
    let traceId: string | undefined;
    const holding = asRequest(() => {
      traceId = trace.getActiveSpan()?.spanContext().traceId;
      return holder.using('cart:1', () => holder.acquire('stock:7', { wait: '4s' })).catch(() => undefined);
    });
    await clock.advance(2_000);
    const refused = locks
      .using('cart:1', { wait: '1s', pattern: 'cart' }, () => undefined)
      .catch(() => undefined);
    await clock.advance(2_000);
    await Promise.all([holding, refused, holder.stop()]);
    const { attributes } = byName('lock acquire cart');
    expect(traceId).toMatch(/^[0-9a-f]{32}$/);
    expect(attributes).toMatchObject({
      'interlock.holder.identity': 'other',
      'interlock.holder.site': expect.stringContaining('telemetry.e2e.slow.spec.ts:'),
      'interlock.holder.held_ms': 3_000,
      'interlock.holder.trace_id': traceId,
    });
    expect(JSON.stringify(attributes).includes('stock:7')).toBe(keys);
  });

  it('are all ended when the locks are shut down', async () => {
    instrument();
    await locks.acquire('k', { pattern: 'left' });
    await locks.stop();
    expect(byName('lock hold left').attributes['interlock.reason']).toBe('shutdown');
  });
});

describe('the module', () => {
  it('instruments all lock services of an application', async () => {
    @Injectable()
    class Seats {
      @Locked('seat:<0>')
      async sell(_id: string): Promise<void> {}

      @Locked('seat:<0>', { locks: 'billing' })
      async bill(_id: string): Promise<void> {}
    }
    const module = await Test.createTestingModule({
      imports: [
        LockModule.forRoot(),
        LockModule.forRoot({ name: 'billing' }),
        LockTelemetryModule.forRoot(providers),
      ],
      providers: [Seats],
    }).compile();
    await module.init();
    await module.get(Seats).sell('12');
    await module.get(Seats).bill('12');
    await module.close();
    const spans = exporter.getFinishedSpans().filter(({ name }) => name === 'lock hold seat:<0>');
    expect(spans.map(({ attributes }) => attributes['interlock.name'])).toEqual([undefined, 'billing']);
  });

  it('recognizes a lease from a copy loaded in another module format', async () => {
    const spans = new LockSpans(tracer, {}, false);
    const lease = { fences: new Map([['k', 1n]]), held: true } as unknown as HeldLease;
    const terms = { mode: 'exclusive', pattern: undefined } as const;
    expect(await spans.acquiring([{ key: 'p:k', name: 'k' }], terms, async () => lease, undefined)).toBe(
      lease,
    );
    spans.stop();
    expect(exporter.getFinishedSpans().map(({ name }) => name)).toEqual(['lock acquire', 'lock hold']);
  });

  it.each([
    [{ meters: true }, /no option "meters" of telemetry/],
    [{ spans: 'yes' }, /spans is "yes"; use true or false/],
  ])('rejects %j', (options, message) => {
    expect(() => LockTelemetryModule.forRoot(options as LockTelemetryOptions)).toThrow(message);
  });
});

describe('without subscribers', () => {
  it('no event is built and no span is started', async () => {
    const emitted: unknown[] = [];
    const events = locks['events'];
    const emit = events.emit.bind(events);
    events.emit = (event) => {
      emitted.push(event);
      emit(event);
    };
    const active = trace.getActiveSpan();
    for (let id = 0; id < 10; id++)
      await locks.using(`k${id}`, () => expect(trace.getActiveSpan()).toBe(active));
    expect(emitted).toEqual([]);
    locks.events$.subscribe();
    await locks.using('k', () => undefined);
    expect(emitted).toHaveLength(2);
  });
});

it('makes a locked method and its Observable children of the hold span', async () => {
  @Injectable()
  class Seats {
    @Locked('seat')
    sell(): Observable<void> {
      tracer.startSpan('method').end();
      return defer(() => of(tracer.startSpan('subscription').end()));
    }
  }
  const imports = [LockModule.forRoot(), LockTelemetryModule.forRoot({ tracerProvider, meterProvider })];
  const app = await (await Test.createTestingModule({ imports, providers: [Seats] }).compile()).init();
  await asRequest(() => lastValueFrom(app.get(Seats).sell())).finally(() => app.close());
  const hold = idOf(byName('lock hold seat'));
  expect(['method', 'subscription'].map(byName).map(parentOf)).toEqual([hold, hold]);
});

it("passes a method's tags to its Observable, if each context forks them as with Sentry", async () => {
  const TAGS = Symbol('tags');
  const tagsOf = (active = context.active()) => (active.getValue(TAGS) ?? []) as string[];
  @Injectable()
  class Seats {
    @Locked('seat')
    sell(): Observable<string[]> {
      tagsOf().push('method');
      return defer(() => of(tagsOf()));
    }
  }
  const imports = [LockModule.forRoot(), LockTelemetryModule.forRoot({ tracerProvider, meterProvider })];
  const app = await (await Test.createTestingModule({ imports, providers: [Seats] }).compile()).init();
  const enter = context.with.bind(context);
  const forking = jest
    .spyOn(context, 'with')
    .mockImplementation((given, work): unknown => enter(given.setValue(TAGS, [...tagsOf(given)]), work));
  const tags = await lastValueFrom(app.get(Seats).sell()).finally(() => (forking.mockRestore(), app.close()));
  expect(tags).toEqual(['method']);
});
