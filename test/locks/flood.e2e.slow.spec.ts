import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { MeterProvider, type DataPoint } from '@opentelemetry/sdk-metrics';
import { LockService, type Duration, type LockEvent } from 'nestjs-interlock';
import { instrumentLocks } from 'nestjs-interlock/opentelemetry';
import { redis } from 'nestjs-interlock/redis';
import { RedisServer } from '../support/servers/redis-server.js';
import { Reader } from '../support/apps/telemetry-ledger.js';
import { until } from '../support/until.js';

const CALLS = 6_000;
/** The limit of in-flight Redis requests per process. */
const MAX_IN_FLIGHT = 256;
/** Five single requests, and batches until they have 1,024 entries. The last batch is filled. */
const MAX_CALLS_IN_FLIGHT = 5 + 1_024 + 64;

let server: RedisServer;
let locks: LockService;
let events: LockEvent[];
let warnings: string[];
let reader: Reader;

beforeAll(async () => {
  server = await RedisServer.start();
});
afterAll(() => server.stop());
beforeEach(async () => {
  warnings = [];
  events = [];
  const nothing = (): void => undefined;
  const warn = (text: unknown): void => void warnings.push(String(text));
  Logger.overrideLogger({ log: nothing, error: nothing, warn });
  reader = new Reader();
  locks = new LockService(redis(server.url), { prefix: 'interlock' });
  await locks.start();
  instrumentLocks(locks, { meterProvider: new MeterProvider({ readers: [reader] }), nodes: false });
  locks.events$.subscribe((event) => void events.push(event));
});
afterEach(async () => {
  await locks.stop();
  Logger.overrideLogger(false);
});

/** The values of a metric, by outcome if it has one. */
async function metric(name: string): Promise<Record<string, unknown>> {
  const { resourceMetrics } = await reader.collect();
  const all = resourceMetrics.scopeMetrics.flatMap(({ metrics }) => metrics);
  const points: DataPoint<unknown>[] =
    all.find(({ descriptor }) => descriptor.name === name)?.dataPoints ?? [];
  return Object.fromEntries(
    points.map(({ attributes, value }) => [
      (attributes['interlock.outcome'] as string | undefined) ?? 'all',
      value,
    ]),
  );
}

const flood = (wait: Duration): Promise<string>[] =>
  Array.from({ length: CALLS }, (_, id) =>
    locks.using(`row:${id}`, { wait, pattern: 'row:<id>' }, () => 'ran').catch(String),
  );

it('thousands of concurrent calls succeed, and metrics, events and log report the local backlog', async () => {
  const calls = flood('2m');
  expect(CALLS - locks.unsent).toBeGreaterThan(1_024);
  expect(CALLS - locks.unsent).toBeLessThan(MAX_CALLS_IN_FLIGHT);
  expect(locks.gauges.waiting).toBe(CALLS);
  expect(await metric('interlock.unsent')).toEqual({ all: expect.any(Number) });
  expect(await metric('interlock.waiting')).toEqual({ all: locks.gauges.waiting });
  expect(new Set(await Promise.all(calls))).toEqual(new Set(['ran']));
  expect(events.filter(({ type }) => type === 'congested')).toEqual(
    [1_000, 2_000, 4_000].map((waiting) => ({ type: 'congested', waiting, room: MAX_IN_FLIGHT })),
  );
  expect([await metric('interlock.unsent'), await metric('interlock.acquisitions')]).toEqual([
    { all: 0 },
    { acquired: CALLS, busy: 0, unsent: 0, denied: 0, unknown: 0 },
  ]);
  // one line in total, not one per thousand
  await until(() => warnings.length > 0, 'the log says so as well');
  expect(warnings.filter((line) => !line.startsWith('The event loop was blocked'))).toEqual([
    expect.stringMatching(/^4000 requests are queued in this process for the lock server, which accepts 256/),
  ]);
});

it('distinguishes calls that timed out unsent from calls whose key was busy', async () => {
  await Promise.all(flood(1));
  const unsent = events.filter((event) => event.type === 'busy' && event.unsent === true).length;
  expect(unsent).toBeGreaterThan(CALLS / 2);
  const counted = await metric('interlock.acquisitions');
  expect([counted['unsent'], counted['busy']]).toEqual([unsent, 0]);
  const other = new LockService(redis(server.url), { prefix: 'interlock' });
  const holder = await other.acquire('row:0');
  expect(await locks.tryAcquire('row:0')).toBeNull();
  expect(events.at(-1)).toMatchObject({ type: 'busy', holder: expect.any(String) });
  expect(events.at(-1)).not.toHaveProperty('unsent');
  await holder.release();
  await other.stop();
});
