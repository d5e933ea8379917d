import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { SignalService } from 'nestjs-interlock/signals';
import { checkTiming } from '../../lib/testing/contract/overload-detector.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';
import { nth, FaultProxy } from '../support/network/fault-proxy.js';

/** A service behind a fault proxy. */
interface Party {
  readonly signals: SignalService;
  readonly wire: FaultProxy;
}

let server: RedisServer;
const closers: (() => Promise<unknown>)[] = [];

beforeAll(async () => {
  Logger.overrideLogger(false);
  server = await RedisServer.start();
});

afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
});

afterAll(() => server.stop());

let parties = 0;

async function several(count: number): Promise<[Party, Party, ...Party[]]> {
  const prefix = `faults-${++parties}`;
  const all = Array.from({ length: count }, async () => {
    const wire = await FaultProxy.to(server.port);
    const locks = new LockService(redis(wire.url), { prefix, ttl: '3s' });
    const signals = new SignalService(locks);
    await signals.onModuleInit();
    closers.push(
      () => wire.stop(),
      () => locks.stop(),
      () => signals.stop(),
    );
    return { signals, wire };
  });
  return (await Promise.all(all)) as [Party, Party, ...Party[]];
}

const isScript = (words: readonly string[]): boolean => /^eval/i.test(words[0] ?? '');

describe('signals on Redis with different TTLs', () => {
  async function subscriber(prefix: string, ttl: '1s' | '1h'): Promise<SignalService> {
    const locks = new LockService(redis(server.url), { prefix, ttl });
    const signals = new SignalService(locks);
    closers.push(
      () => locks.stop(),
      () => signals.stop(),
    );
    return signals;
  }

  it('keep the subscriber index for as long as the longest subscription', async () => {
    const [long, short] = [await subscriber('mixed', '1h'), await subscriber('mixed', '1s')];
    const received = long.wait('flush', { timeout: '1m' });
    await long.tryWait('other', { timeout: 0 });
    await short.tryWait('other', { timeout: 0 });
    const remainingMs = await server.call('PTTL', '{mixed}:signals:1:who');
    await short.broadcast('flush');
    await received;
    expect(remainingMs).toBeGreaterThan(60_000);
  });

  it('report a possible loss when the index has gone', async () => {
    const signals = await subscriber('expired', '1h');
    const error = signals.wait('flush', { timeout: '10s' }).catch(String);
    await signals.tryWait('other', { timeout: 0 });
    await server.call('DEL', '{expired}:signals:1:who');
    expect(await error).toContain('may have been missed');
  });
});

describe('signals under Redis faults', () => {
  it('a partitioned waiter receives the signal after reconnecting', async () => {
    const [one, two] = await several(2);
    const all = one.signals.wait('x.*', { timeout: '10s' });
    await one.signals.tryWait('nothing', { timeout: 0 });
    await one.wire.refuse();
    expect(await two.signals.broadcast('x.1', 'meanwhile')).toBe(0);
    await sleep(100);
    await one.wire.accept();
    expect(await all).toEqual({ name: 'x.1', data: 'meanwhile' });
  });

  it('a unicast is delivered once even if the first waiter is partitioned', async () => {
    const [one, two, three] = (await several(3)) as [Party, Party, Party];
    const cutOff = one.signals.tryWait('x', { timeout: 1_500 });
    const there = two.signals.wait('x');
    for (const { signals } of [one, two]) await signals.tryWait('nothing', { timeout: 0 });
    await one.wire.refuse();
    expect(await three.signals.unicast('x', 1)).toBe(true);
    await one.wire.accept();
    expect((await there).data).toBe(1);
    expect(await cutOff).toBeNull();
  });

  it('each signal is delivered once and confirmed, whichever response is lost', async () => {
    const scenario = async (victim: 0 | 1, n: number): Promise<void> => {
      const [one, two] = await several(2);
      const heard: unknown[] = [];
      const { arrived } = [one, two][victim]!.wire.loseReply(nth(n, isScript));
      const waits = ['all', 'one'].map(async (name) => {
        heard.push((await one.signals.wait(name, { timeout: '10s' })).data);
        const more = await one.signals.tryWait(name, { timeout: '2s' });
        if (more) heard.push(more);
      });
      await one.signals.tryWait('nothing', { timeout: 0 });
      const reached = await two.signals.broadcast('all', 'to all');
      const isTaken = await two.signals.unicast('one', 'to one');
      await Promise.all(waits);
      expect(heard).toEqual(['to all', 'to one']);
      // a late acknowledgement is not counted
      if (victim === 1) expect([reached, isTaken]).toEqual([1, true]);
      // the exchange may have needed fewer requests
      if (n <= 2) await arrived;
    };
    const numbers = [1, 2, 3, 4, 5, 6];
    await Promise.all(numbers.flatMap((n) => [scenario(0, n), scenario(1, n)]));
  });

  it('a restart without data rejects waiters, which can then wait again', async () => {
    const own = await RedisServer.start();
    closers.push(() => own.stop());
    const locks = new LockService(redis(own.url), { prefix: 'restart' });
    const signals = new SignalService(locks);
    closers.push(
      () => locks.stop(),
      () => signals.stop(),
    );
    const outcome = Promise.allSettled([signals.wait('x', { timeout: '30s' })]);
    await signals.tryWait('nothing', { timeout: 0 });
    await own.restart();
    const [settled] = await outcome;
    expect(settled).toMatchObject({
      reason: {
        name: 'LockUnavailableError',
        key: 'x',
        message: expect.stringMatching(/^Signals "x" may have been missed: /),
      },
    });
    const again = signals.wait('x');
    await until(async () => (await signals.broadcast('x', 2)) > 0, 'a signal');
    expect((await again).data).toBe(2);
  });

  it('a wait that begins during an outage receives a signal sent after it', async () => {
    const [one, two] = await several(2);
    await one.wire.refuse();
    await sleep(1_500);
    const waiting = one.signals.wait('x', { timeout: '20s' });
    await sleep(100);
    await one.wire.accept();
    const repeat = setInterval(() => void two.signals.broadcast('x', 'back').catch(() => 0), 100);
    closers.push(async () => clearInterval(repeat));
    expect((await waiting).data).toBe('back');
  });

  it('a wait shorter than callTimeout reports an unresponsive server as unavailable', async () => {
    const [one] = await several(2);
    await one.signals.tryWait('nothing', { timeout: 0 });
    one.wire.pause();
    const startMs = performance.now();
    await expect(one.signals.tryWait('x', { timeout: 100 })).rejects.toMatchObject({
      name: 'LockUnavailableError',
      message: expect.stringContaining('the server did not respond in time'),
    });
    checkTiming(() => expect(performance.now() - startMs).toBeLessThan(1_000));
    one.wire.resume();
  });

  it('an unresponsive server ends waits on time, as unavailable', async () => {
    const [one, two] = await several(2);
    const outcome = Promise.allSettled([one.signals.wait('x', { timeout: '3s' })]);
    await one.signals.tryWait('nothing', { timeout: 0 });
    const startMs = performance.now();
    for (const { wire } of [one, two]) wire.pause();
    await expect(two.signals.broadcast('x')).rejects.toMatchObject({ name: 'LockUnavailableError' });
    const [settled] = await outcome;
    expect(settled).toMatchObject({
      reason: {
        name: 'LockUnavailableError',
        message: expect.stringContaining('Could not determine whether'),
      },
    });
    checkTiming(() => expect(performance.now() - startMs).toBeLessThan(5_000));
    for (const { wire } of [one, two]) wire.resume();
  });
});
