import { expect, test } from '@jest/globals';
import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { scenarios } from '../../bench/scenarios/index.js';
import type { Report, Section } from '../../bench/report/sections.js';
import { findCurator } from '../../scripts/servers/programs.mjs';

const root = fileURLToPath(new URL('../..', import.meta.url));
const everybody = [
  'interlock',
  'bare',
  'redlock',
  'redlock-universal',
  'redis-semaphore',
  'verrou',
  'node-redisson',
];
const onQuorum = [
  'interlock',
  'interlock, unfenced',
  'bare',
  'redlock',
  'redlock-universal',
  'redis-semaphore',
];
const everybodyIn: Readonly<Record<string, readonly string[]>> = {
  postgres: ['interlock', 'bare', 'pg_advisory_lock', 'ShedLock', 'verrou, Knex', 'verrou, Kysely'],
  mariadb: ['interlock', 'bare', 'GET_LOCK', 'ShedLock', 'verrou, Knex', 'verrou, Kysely'],
};
const onZookeeper = ['interlock', 'bare', 'Curator'];
const onEtcd = ['interlock', 'bare', 'etcd3'];
const inDatabases = Object.entries(everybodyIn).flatMap(([database, rows]) =>
  ['sequential', 'hand-off', 'herd'].map((name) => [`${database}-${name}`, rows]),
);
/** Scenarios that repeat another at a different scale or on a different server. */
const LEFT_OUT = [
  'herd-10',
  'herd-1000',
  'herd-5000',
  'renewal-100',
  'renewal-10000',
  'burst',
  'postgres-burst',
  'postgres-cost',
  'import',
  'durable-mariadb',
  'durable-mariadb-contended',
  'durable-redis',
  'postgres-idle-follower',
  'mariadb-idle-follower',
  'mariadb-idle',
];
const renewals = ['renewal-1000'];

async function bench(...options: string[]): Promise<string> {
  const args = ['--import', './scripts/ts.mjs', 'bench/main.ts', ...options];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root });
  return stdout;
}

/** Whether a remark is an acceptable reason for a missing figure. */
function mayRemark({ name }: Section, entry: string, remark: string): boolean {
  if (entry === 'Curator' && remark.startsWith('not run: needs Apache Curator')) return true;
  if (renewals.includes(name)) return ['bare', 'verrou'].includes(entry) && remark === 'does not renew';
  const isSlow = /^not finished within 1 s \(\d+ of \d+ had their turn\)$/.test(remark);
  // verrou does not retry after a deadlock
  const isDeadlock = /^failed: .*deadlock/i.test(remark);
  if (/(^|-)burst$/.test(name))
    return !entry.startsWith('interlock') && /^\d+ of \d+ had their lock|^failed: /.test(remark);
  return /(^|-)herd(-|$)/.test(name) && entry !== 'interlock' && (isSlow || isDeadlock);
}

test('every library has figures or a remark in every kind of scenario, and all results are stored', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'interlock-bench-'));
  const file = join(folder, 'results.json');
  const played = scenarios.map(({ name }) => name).filter((name) => !LEFT_OUT.includes(name));
  expect(played).toHaveLength(scenarios.length - LEFT_OUT.length);
  const output = await bench('--quick', '--json', '--only', played.join(), '--write-to', file);
  const stored = await readFile(file, 'utf8');
  await rm(folder, { recursive: true });
  const { machine, sections } = JSON.parse(output) as Report;

  for (const name of ['Node', 'Redis', 'PostgreSQL', 'MariaDB', 'ZooKeeper', 'etcd', 'MongoDB'])
    expect(machine).toMatch(new RegExp(`\\b${name} \\d+\\.\\d+`));
  expect(sections.map(({ name, table }) => [name, table.rows.map(([entry]) => entry)])).toEqual([
    ['sequential', everybody],
    ['keys-in-turn', everybody],
    ['callers', everybody],
    ['hand-off', [...everybody, 'BLPOP']],
    ['hand-off-across', [...everybody, 'BLPOP']],
    ['herd-200', everybody],
    ['herd-processes', everybody],
    ['mariadb-burst', everybodyIn['mariadb']],
    [
      'cost',
      [
        'a lock taken and given back',
        'a hand-off between processes',
        'the renewal of a lease',
        'a key waited for, a second',
      ],
    ],
    ['fairness', everybody],
    ...['hot-key', 'hot-key-across'].map((name) => [
      name,
      ['interlock, turns', 'interlock', 'bare, asks every 10 ms'],
    ]),
    ...renewals.map((name) => [name, everybody]),
    ['decorator', ['using', '@Locked']],
    ...['free', 'busy', 'unlocked'].map((route) => [
      `route-${route}`,
      ['interlock', 'interlock, LockService', 'murlock', 'nest-redlock', 'no lock'],
    ]),
    ['telemetry', ['nobody', 'events$', 'metrics and spans']],
    ['start', everybody],
    ['start-nest', ['without locks', 'LockModule, memory', 'LockModule, redis']],
    ['startup-cpu', ['300 providers', '3000 providers']],
    ['import-own', ['nestjs-interlock to @nestjs/core', 'nestjs-interlock/redis to ioredis']],
    ['safety', ['one primary', 'replicas: 1', 'five masters']],
    ...['sequential', 'hand-off', 'herd'].map((name) => [`quorum-${name}`, onQuorum]),
    ['quorum-minority', ['interlock', 'interlock, unfenced']],
    ...inDatabases,
    ['zookeeper-sequential', onZookeeper],
    ['zookeeper-hand-off', [...onZookeeper, 'watch event']],
    ['zookeeper-herd', ['interlock', 'interlock, recipe: simple']],
    ['etcd-sequential', onEtcd],
    ['etcd-hand-off', [...onEtcd, 'etcdctl lock']],
    ['etcd-herd', onEtcd],
    ...['sequential', 'new-keys', 'hand-off', 'herd', 'callers'].map((name) => [
      `mongodb-${name}`,
      ['interlock', 'bare'],
    ]),
    ['mongodb-counter', ['interlock', '$inc']],
    ...['push', 'work', 'wake-up'].map((name) => [`queue-${name}`, ['interlock', 'BullMQ']]),
    ['queue-backlog', ['interlock']],
    ['signal', ['interlock', 'Pub/Sub']],
    ...['idle', 'burst'].map((name) => [`schedules-${name}`, ['interlock', 'BullMQ']]),
    ['schedules-delay', ['interlock', 'BullMQ', 'interlock, PostgreSQL']],
    [
      'durable-postgres',
      ['interlock', 'interlock, 4 connections', 'bare', 'pg_advisory_lock', 'verrou, Kysely'],
    ],
    ['durable-postgres-contended', ['interlock', 'bare', 'pg_advisory_lock', 'interlock, no collisions']],
    ['durable-queue', ['interlock', 'interlock, prefetch', 'graphile-worker', 'pg-boss']],
    ['read-write', ['behind a writer', 'free key']],
    ['shared-key', ['interlock, semaphore', 'redis-semaphore, semaphore']],
    [
      'durable-postgres-shared-key',
      ['interlock, read lock', 'interlock, semaphore', 'pg_advisory_lock_shared'],
    ],
    ...['once-per-key', 'postgres-once-per-key'].map((name) => [name, ['first call', 'duplicate']]),
    ...['idle', 'mongodb-idle', 'pgbouncer-idle', 'postgres-idle'].map((name) => [name, ['interlock']]),
  ]);
  for (const section of sections) {
    const { name, figures, remarks, table, title } = section;
    expect(new Set(Object.keys({ ...figures, ...remarks }))).toEqual(
      new Set(table.rows.map(([entry]) => entry)),
    );
    expect(Object.entries(remarks).filter(([entry, why]) => !mayRemark(section, entry, why))).toEqual([]);
    const values = Object.entries(figures).flatMap(([entry, row]) =>
      Object.entries(row).map(([column, value]) => ({ name, entry, column, value })),
    );
    expect(values.filter(({ value }) => !Number.isFinite(value))).toEqual([]);
    expect(stored).toContain(title);
  }
  const bars = sections.flatMap(({ bars }) => bars);
  const wanted = scenarios.filter(({ name }) => played.includes(name)).flatMap((one) => one.targets);
  // one of them is about Curator
  expect(bars).toHaveLength(wanted.length - (findCurator() ? 0 : 1));
  for (const { title } of bars) expect(stored).toContain(title);
  expect(stored).toContain(machine);

  // shows that the benchmark can detect reordering
  const figure = (scenario: string, entry: string, column: string): number =>
    sections.find(({ name }) => name === scenario)?.figures[entry]?.[column] ?? NaN;
  expect(figure('herd-200', 'interlock', 'out of order, %')).toBe(0);
  expect(figure('herd-200', 'bare', 'out of order, %')).toBeGreaterThan(0);
  // Two statements per cycle. The libraries share a process here, so sweeps and holder reports add a fraction to both.
  for (const database of [...Object.keys(everybodyIn), 'mongodb'])
    for (const library of ['bare', 'interlock'])
      expect(Math.floor(figure(`${database}-sequential`, library, 'calls/acquisition'))).toBe(2);
  expect(figure('zookeeper-herd', 'interlock', 'watch events')).toBe(1);
  expect(figure('zookeeper-herd', 'interlock, recipe: simple', 'watch events')).toBeGreaterThan(1);
  for (const name of renewals) expect(figure(name, 'interlock', 'lost')).toBe(0);
}, 1_800_000);
