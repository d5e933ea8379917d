/** Compares the defaults and ranges in the manual's tables with the code. */
import { describe, expect, it } from '@jest/globals';
import { memory, type LockBackend } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { durationMs } from '../../lib/common/input/duration.js';
import { LOCK_OPTION_NAMES, resolveLockOptions } from '../../lib/core/input/options.js';
import { resolveSettings } from '../../lib/core/input/settings.js';
import { POLICY_OPTIONS, tickSettings } from '../../lib/jobs/definitions/tick-settings.js';
import { ElectionConfig } from '../../lib/leadership/leadership-settings.js';
import { ROOT_SETTINGS } from '../../lib/module/module-options.js';
import { shardSettings } from '../../lib/sharding/shard-settings.js';
import { tableOf } from './pages.js';

const SETTINGS = 'docs/reference/options.md';
const ANY_DURATION = { minMs: 0, maxMs: Infinity };

type Resolve = (options: object) => unknown;

/** The rows of a section's tables, by option. */
function rowsOf(heading: string): Map<string, { readonly usual: string; readonly range: string }> {
  return new Map(
    tableOf(SETTINGS, heading).flatMap(([names = '', usual = '', range = '']) =>
      [...names.matchAll(/`([\w.]+)`/g)].map(([, name = '']) => [name, { usual, range }] as const),
    ),
  );
}

/** The literal that a cell starts with, such as `'30s'`, `true` or 0. */
function literalOf(cell: string): unknown {
  const text = /^`('[^']*'|true|false)`/.exec(cell)?.[1] ?? /^\d+$/.exec(cell)?.[0];
  return text === undefined ? undefined : JSON.parse(text.replaceAll("'", '"'));
}

/** The bounds of a range of durations, such as "20 ms–24 h" or "0–10 min". */
function boundsOf(cell: string): readonly [number, number] | undefined {
  const [, min = '', max] = /^(0|\d+ \w+)–(\d+ (?:ms|min|h|days))\b/.exec(cell) ?? [];
  return max === undefined
    ? undefined
    : [durationMs('min', min, ANY_DURATION), durationMs('max', max, ANY_DURATION)];
}

/** Each resolver with the options of its table that the module or a decorator handles instead. */
const SECTIONS: readonly (readonly [string, Resolve, readonly string[]])[] = [
  // the table says what setting `shutdownTimeout` changes, even to its default
  [
    'Module',
    (options) => ({ ...resolveSettings(options), hasDefaultShutdownTimeout: true }),
    ['requestScope', 'trackTransactions', 'records', 'global'],
  ],
  [
    'Locks',
    (options) => resolveLockOptions(options, resolveSettings({})),
    ['take', 'onBusy', 'onUnavailable', 'atMost'],
  ],
  ['Elections', (options) => new ElectionConfig(options, 'web-1').forGroup('default'), []],
  ['Jobs', (options) => tickSettings(options, 'Jobs.nightly'), ['ttl', 'overlap', 'retry.backoff']],
  ['Shards', (options) => shardSettings({ group: 'rows', shards: 4, ...options }), []],
];

describe.each(SECTIONS)('the options under "%s"', (heading, resolve, others) => {
  const rows = [...rowsOf(heading)].filter(([name]) => !others.includes(name));

  it('have the documented defaults', () => {
    const defaults = rows
      .map(([name, { usual }]) => [name, literalOf(usual)] as const)
      .filter(([, value]) => value !== undefined);
    expect(defaults.length).toBeGreaterThan(0);
    for (const [name, value] of defaults)
      expect([name, resolve({ [name]: value })]).toEqual([name, resolve({})]);
  });

  it('accept durations up to the documented bounds, and none beyond', () => {
    const accepts = (name: string, ms: number): boolean => {
      try {
        resolve({ [name]: ms });
        return true;
      } catch {
        return false;
      }
    };
    const bounded = rows.flatMap(([name, { range }]) => {
      const bounds = boundsOf(range);
      return bounds ? [[name, bounds] as const] : [];
    });
    // The options of a call have the module's ranges.
    expect(bounded.length > 0).toBe(heading !== 'Locks');
    for (const [name, [min, max]] of bounded)
      expect([name, ...[min - 1, min, max, max + 1].map((ms) => accepts(name, ms))]).toEqual([
        name,
        false,
        true,
        true,
        false,
      ]);
  });
});

it('documents the defaults of retries', () => {
  const rows = rowsOf('Jobs');
  const [ttl, backoff] = ['ttl', 'retry.backoff'].map((name) =>
    String(literalOf(rows.get(name)?.usual ?? '')),
  );
  const { ttlMs, policy } = tickSettings(
    { ttl: ttl ?? '', retry: { times: 1, backoff: backoff ?? '' } },
    'job',
  );
  expect(tickSettings({ retry: { times: 1 } }, 'job')).toMatchObject({ ttlMs, policy });
});

it.each<[string, Iterable<string>]>([
  ['Module', ROOT_SETTINGS],
  ['Locks', LOCK_OPTION_NAMES],
  ['Jobs', POLICY_OPTIONS],
])('lists every option under "%s" that is not deprecated', (heading, names) => {
  const listed = new Set([...rowsOf(heading).keys()].map((name) => name.split('.')[0]));
  expect([...names].filter((name) => name !== 'strict' && !listed.has(name))).toEqual([]);
});

// Creating a backend does not connect it.
it.each<[string, () => LockBackend]>([
  ['Redis Sentinel', () => redis({ sentinels: [{ host: 'localhost', port: 26379 }], name: 'locks' })],
  ['Redis Cluster', () => redis({ cluster: ['localhost:7000'] })],
  ['Single Redis', () => redis('redis://localhost')],
  ['MongoDB', () => mongodb('mongodb://localhost/locks')],
  ['ZooKeeper', () => zookeeper('localhost:2181')],
  ['PostgreSQL', () => postgres('postgres://localhost/locks', { schema: 'public' })],
  ['MySQL', () => mysql('mysql://localhost/locks')],
  ['etcd', () => etcd('localhost:2379')],
  ['`memory()`', () => memory()],
])('documents the durations that outlast a failover of %s', (name, create) => {
  const settings = resolveSettings({ prefix: 'shop' }, create().traits);
  const durations = [
    settings.failoverMs,
    settings.ttlMs,
    shardSettings({ group: 'rows', shards: 4 }, settings).leaseMs,
    new ElectionConfig({}, 'web-1', settings).forGroup('default').ttlMs,
    settings.startTimeoutMs,
  ];
  const row = tableOf('docs/guides/production.md', 'Outages').find(([first = '']) =>
    first.split(', ').includes(name),
  );
  expect(row?.slice(1).map((cell) => durationMs(name, cell, ANY_DURATION))).toEqual(durations);
});
