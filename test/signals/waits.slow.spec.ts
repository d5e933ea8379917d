import { getEventListeners } from 'node:events';
import { describe, expect, it } from '@jest/globals';
import { LockService, type LockSettings } from 'nestjs-interlock';
import { SignalService } from 'nestjs-interlock/signals';
import { faulty, ManualClock } from 'nestjs-interlock/testing';
import { memory, MemoryServer } from '../../lib/backends/memory/index.js';
import { entriesOf, MemorySignalStore } from '../../lib/signals/stores/memory/memory-signal-store.js';

async function withManualClock(settings: LockSettings = {}) {
  const clock = new ManualClock(1_000);
  const server = new MemoryServer({ clock });
  const locks = new LockService(faulty(memory({ server })), { clock, ...settings });
  const signals = new SignalService(locks);
  await signals.onModuleInit();
  return { clock, locks, signals, entries: () => entriesOf(server.link(), 'interlock') };
}

type Outcome = PromiseSettledResult<unknown> | undefined;

function watch(promise: Promise<unknown>): { outcome: Outcome } {
  const watched: { outcome: Outcome } = { outcome: undefined };
  void Promise.allSettled([promise]).then(([outcome]) => (watched.outcome = outcome));
  return watched;
}

describe('a wait for a signal', () => {
  it('uses its own timeout or the module default, and leaves no timer or listener', async () => {
    const { clock, locks, signals, entries } = await withManualClock({ wait: '2s' });
    const controller = new AbortController();
    const usual = watch(signals.wait('x', { signal: controller.signal }));
    const long = watch(signals.wait('x', { timeout: '1h' }));
    const endless = watch(signals.wait('y', { timeout: Infinity, signal: controller.signal }));
    await clock.advance(1_999);
    expect(usual.outcome).toBeUndefined();
    await clock.advance(1);
    expect(usual.outcome).toMatchObject({
      reason: {
        name: 'LockTimeoutError',
        key: 'x',
        waitedMs: 2_000,
        message:
          'The signal "x" did not arrive within 2000 ms. Increase timeout, or use tryWait, which returns null on timeout.',
      },
    });
    await clock.advance(3_600_000);
    expect(long.outcome).toMatchObject({ status: 'rejected' });
    expect(endless.outcome).toBeUndefined();
    controller.abort('enough');
    await clock.advance(0);
    expect(endless.outcome).toEqual({ status: 'rejected', reason: 'enough' });
    expect(getEventListeners(controller.signal, 'abort')).toEqual([]);
    expect(entries()).toEqual([]);
    await signals.stop();
    await locks.stop();
    expect(clock.pendingTimers).toBe(0);
  });

  it('leaves nothing on a shared server, even if a signal is sent after shutdown', async () => {
    const server = new MemoryServer();
    const signals = new SignalService(new LockService(memory({ server })));
    const waiting = signals.wait('x');
    await signals.tryWait('nothing', { timeout: 0 });
    const { receivers } = server.link().part('signals:interlock', () => ({ receivers: new Map() }));
    expect(receivers.size).toBe(1);
    await Promise.allSettled([waiting, signals.stop()]);
    expect(receivers.size).toBe(0);
    expect(await signals.broadcast('x')).toBe(0);
    expect(receivers.size).toBe(0);
  });

  it('rejects without a request if already aborted', async () => {
    const { signals, entries } = await withManualClock();
    const reason = new Error('too late');
    await expect(signals.wait('x', { signal: AbortSignal.abort(reason) })).rejects.toBe(reason);
    expect(entries()).toEqual([]);
  });

  it('outlasts the lease of its listener', async () => {
    const { clock, signals } = await withManualClock({ ttl: '1s' });
    const waiting = watch(signals.wait('x', { timeout: '2h' }));
    await clock.advance(3_600_000);
    expect(waiting.outcome).toBeUndefined();
    expect(await signals.broadcast('x', 'at last')).toBe(1);
    expect(waiting.outcome).toMatchObject({ value: { data: 'at last' } });
  });

  it('rejects if its lease expired while the process was paused', async () => {
    const { clock, signals } = await withManualClock({ ttl: '10s' });
    const waiting = watch(signals.wait('x', { timeout: '5 minutes' }));
    await clock.advance(0);
    clock.skip(60_000);
    await clock.advance(1_000);
    expect(waiting.outcome).toMatchObject({
      reason: { name: 'LockUnavailableError', message: expect.stringContaining('may have been missed') },
    });
  });
});

describe('a unicast', () => {
  it('reaches another waiter whenever the first cancels, even if a third is paused', async () => {
    for (let instant = 0; instant < 60; instant++) {
      const server = new MemoryServer();
      const services = [1, 2, 3].map(() => new SignalService(new LockService(memory({ server }))));
      const [one, two, sender] = services as [SignalService, SignalService, SignalService];
      await sender.onModuleInit();
      const deaf = new MemorySignalStore(server.link(), 'interlock', { receive: () => {}, missed: () => {} });
      const added = [{ name: 'x', maxRetained: 1 }];
      const visit = { fetchesUnacked: false, added, removed: [], acks: [] };
      await deaf.sync({ listener: 'frozen', leaseMs: 60_000, ...visit });
      const controller = new AbortController();
      const first = Promise.allSettled([one.wait('x', { signal: controller.signal })]);
      await one.tryWait('nothing', { timeout: 0 });
      const second = Promise.allSettled([two.wait('x', { timeout: '1 minute' })]);
      await two.tryWait('nothing', { timeout: 0 });
      const sent = sender.unicast('x', instant);
      for (let step = 0; step < instant; step++) await Promise.resolve();
      controller.abort();
      expect(await sent).toBe(true);
      await two.stop();
      const outcomes = [...(await first), ...(await second)];
      expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
      await Promise.all(services.map((signals) => signals.stop()));
    }
  });
});

describe('validation', () => {
  it.each([
    ['order.', 'it has an empty segment'],
    ['', 'it has an empty segment'],
    ['order.*', 'the wildcard "*" is only valid when waiting'],
    ['a.b.c.d.e.f.g.h.i', 'it has 9 segments, over the limit of 8'],
    ['x'.repeat(201), 'it is longer than 200 characters'],
    ['a\nb', 'it contains control characters'],
    [undefined as unknown as string, 'The name of a signal is undefined'],
  ])('rejects the name %j', async (name, why) => {
    const { signals } = await withManualClock();
    await expect(signals.broadcast(name)).rejects.toMatchObject({
      name: 'LockKeyError',
      message: expect.stringContaining(why),
    });
  });

  it('rejects an @OnSignal placeholder in a wait', async () => {
    const { signals } = await withManualClock();
    await expect(signals.wait('album.<id>.ready')).rejects.toMatchObject({
      name: 'LockKeyError',
      message: expect.stringContaining('"<id>" is only valid in @OnSignal. Use "*" to match any segment'),
    });
  });

  it('rejects a partial wildcard, a missing name and unknown options', async () => {
    const { signals } = await withManualClock();
    await expect(signals.wait('ord*')).rejects.toThrow('"*" must be a whole segment');
    await expect(signals.waitAny([])).rejects.toThrow('expected a non-empty array');
    await expect(signals.wait('x', { wait: 5 } as object)).rejects.toThrow(
      'There is no option "wait" of a wait; expected one of: timeout, signal.',
    );
    await expect(signals.wait('x', { timeout: -1 })).rejects.toThrow('timeout is -1');
    await expect(signals.broadcast('x', 1, { remember: '2 days' })).rejects.toThrow('remember is "2 days"');
  });

  const loop: { self?: unknown } = {};
  loop.self = loop;
  it.each<[string, unknown, string]>([
    ['a function', { f: () => 1 }, '"data.f" is function f'],
    ['undefined in a list', [undefined], '"data[0]" is undefined'],
    ['NaN', { price: NaN }, '"data.price" is NaN'],
    ['a bigint', 5n, '"data" is 5n'],
    ['a Map', { all: new Map() }, '"data.all" is a Map'],
    ['an error, of which JSON keeps nothing', { error: new Error('x') }, '"data.error" is an Error'],
    ['what nobody has awaited', Promise.resolve(1), '"data" is a Promise'],
    ['bytes', { file: Buffer.from('x') }, '"data.file" is a Buffer'],
    ['a date that is none', [new Date(NaN)], '"data[0]" is an invalid Date'],
    ['a circle', loop, 'circular structure'],
    ['more than 64 KiB', 'é'.repeat(40_000), 'it is over the limit of 65536 bytes of JSON'],
  ])('rejects %s as data', async (_what, data, why) => {
    const { signals } = await withManualClock();
    await expect(signals.broadcast('x', data)).rejects.toMatchObject({
      name: 'LockConfigurationError',
      message: expect.stringContaining(why),
    });
  });

  it('accepts values that JSON omits or converts by design', async () => {
    const { clock, signals } = await withManualClock();
    const waiting = signals.wait('x');
    await clock.advance(0);
    await signals.broadcast('x', { removed: undefined, at: new Date(0) });
    expect((await waiting).data).toEqual({ at: '1970-01-01T00:00:00.000Z' });
  });
});
