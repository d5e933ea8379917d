import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService, memory, ShardService, type LockEvent } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { faulty, ManualClock, type FaultyBackend } from 'nestjs-interlock/testing';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

/** Log lines by logger context. */
let logged: { level: string; text: string; context: string }[];
const linesOf = (context: string, ...levels: string[]): string[] =>
  logged
    .filter((line) => line.context === context && levels.includes(line.level))
    .map(({ level, text }) => `${level}: ${text}`);

beforeEach(() => {
  logged = [];
  const write = (level: string) => (text: unknown, context: unknown) =>
    void logged.push({ level, text: String(text), context: String(context) });
  Logger.overrideLogger({
    log: write('log'),
    warn: write('warn'),
    error: write('error'),
    debug: write('debug'),
  });
});
afterEach(() => {
  Logger.overrideLogger(false);
});

it('each instance logs one line each for an outage, its recovery and the lost locks', async () => {
  await using server = await RedisServer.start();
  const replicas = ['a', 'b'].map((name) => {
    const locks = new LockService(redis(server.url), { prefix: 'interlock' }, name);
    const shards = new ShardService(locks);
    const events: LockEvent[] = [];
    locks.events$.subscribe((event) => void events.push(event));
    shards.join({ group: 'orders', shards: 16, ttl: '2s' });
    shards.onApplicationBootstrap();
    return { name, locks, shards, events, context: `LockService ${name}` };
  });
  await until(() => replicas.every(({ shards }) => shards.owned('orders').length === 8), 'they share');
  logged = [];
  await server.kill();
  const isAllLost = (): boolean => replicas.every(({ locks }) => locks.gauges.held === 0);
  await until(isAllLost, 'all leases are over');
  await server.restart();
  const saysUp = (context: string): boolean => linesOf(context, 'log').length > 0;
  await until(() => replicas.every(({ context }) => saysUp(context)), 'both say that it is up again');
  for (const { shards, locks } of replicas) {
    await shards.onModuleDestroy();
    await locks.stop();
  }
  for (const { events, context } of replicas) {
    const lost = events.flatMap((event) => (event.type === 'lost' ? [event.key] : []));
    // a loaded machine may stall, which is logged too
    const lines = linesOf(context, 'log', 'warn').filter((line) => !line.includes('event loop was blocked'));
    expect(lines.filter((line) => / is down/.test(line))).toHaveLength(1);
    expect(lines).toContainEqual(
      expect.stringMatching(/^log: The lock server 127.* is up again, after \d+(\.\d)? s\.$/),
    );
    // the first loss immediately, later ones in a batch
    const losses = lines.filter((line) => / lost: /.test(line));
    for (const key of lost) expect(losses.join()).toContain(`"${key}"`);
    expect(losses.length).toBeLessThan(lost.length / 2);
    // Shard maintenance logs the first two if it ran before the client noticed the disconnect, and the last one if it
    // ran in the pause after the restart.
    const optional = [
      /could not be rebalanced(?!.*just restarted)/,
      /may remain on the lock server/,
      /could not be rebalanced.*just restarted/,
    ].flatMap((pattern) => lines.find((line) => pattern.test(line)) ?? []);
    expect(lines).toHaveLength(2 + losses.length + optional.length);
    expect(linesOf(context, 'debug').join()).toContain('may remain on the lock server');
  }
});

it('servers that fail or recover together share one line', async () => {
  const backend = memory();
  let isUp = true;
  backend.nodes = async () =>
    ['a:1', 'b:1'].map((node) => ({
      node,
      role: 'primary',
      state: isUp ? 'up' : 'down',
      error: 'no answer',
    }));
  const locks = new LockService(backend);
  await locks.start();
  for (isUp of [true, false, false, true]) await locks.health({ maxAge: 0 });
  await locks.stop();
  expect(linesOf('LockService', 'warn', 'log')).toEqual([
    'warn: The lock server a:1 (primary) is down: no answer; the lock server b:1 (primary) is down: no answer',
    'log: The lock server a:1 (primary) is up again; the lock server b:1 (primary) is up again.',
  ]);
});

describe('the log of a lock service in an outage', () => {
  let clock: ManualClock;
  let backend: FaultyBackend;
  let locks: LockService;
  beforeEach(async () => {
    clock = new ManualClock();
    backend = faulty(memory({ clock }));
    locks = new LockService(backend, { clock });
    await locks.start();
  });
  afterEach(async () => {
    backend.plan = [];
    const stopped = locks.stop();
    await clock.advance(10_000);
    await stopped;
  });

  it('names all simultaneously lost locks, in lines of bounded length', async () => {
    const keys = Array.from({ length: 120 }, (_, nth) => `seat:${nth}`);
    for (const key of keys) await locks.acquire(key);
    backend.plan = { method: 'renew', call: 1, onward: true, fault: 'before' };
    await clock.advance(60_000);
    const lines = linesOf('LockService', 'warn').filter((line) => line.includes('lost: no renewal'));
    expect(lines).toHaveLength(3);
    for (const key of keys) expect(lines.join()).toContain(`"${key}" (fence `);
  });

  it('warns of the first unconfirmed operation and logs the rest at debug level', async () => {
    const leases = await Promise.all(['a', 'b', 'c'].map((key) => locks.acquire(key)));
    backend.plan = ({ method }) => (method === 'release' ? 'before' : undefined);
    const releases = leases.map((lease) => lease[Symbol.asyncDispose]());
    await clock.advance(2_000);
    await Promise.all(releases);
    expect(linesOf('LockService', 'warn')).toEqual([expect.stringContaining('"a"')]);
    const reported = linesOf('LockService', 'debug').join();
    expect(reported).toContain('The release of "b" was not confirmed');
    expect(reported).toContain('The release of "c" was not confirmed');
  });
});
