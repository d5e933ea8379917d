import { AsyncLocalStorage } from 'node:async_hooks';
import { beforeEach, describe, expect, jest, test } from '@jest/globals';
import { of } from 'rxjs';
import {
  Locked,
  LockKeyError,
  LockTimeoutError,
  LockUnavailableError,
  type LoadContext,
} from 'nestjs-interlock';
import { provideLocks } from 'nestjs-interlock/testing';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { Instances, inTransaction, requestsOf, type Outcome } from '../../support/apps/instances.js';
import { Gate } from '../../support/gate.js';

const world = new Instances();
const failure = new Error('the origin timed out');
const times = <T>(length: number, create: () => T): T[] => Array.from({ length }, create);

let stored: unknown;
let gate: Gate<unknown>;
const cached = jest.fn(() => stored);
const load = jest.fn(async (_context: LoadContext) => (stored = await gate.opened));
const quickLoad = (): string => (stored = 'quick');
beforeEach(() => {
  stored = undefined;
  gate = new Gate();
  jest.clearAllMocks();
});

test.each(['value', 0, '', false])('the hit %j takes no lock', async (value) => {
  const instance = await world.start();
  stored = value;
  expect(await instance.locks.singleFlight('k', { cached }, load)).toBe(value);
  expect(requestsOf(instance)).toEqual([]);
});

test.each([undefined, null])('1,000 callers that read %s share one load and two requests', async (miss) => {
  const instance = await world.start();
  stored = miss;
  const call = (): Promise<unknown> => instance.locks.singleFlight('k', { cached }, load);
  const early = times(999, call);
  await world.clock.settle();
  const late = call();
  await world.clock.settle();
  gate.open('value');
  expect(new Set(await Promise.all([...early, late]))).toEqual(new Set(['value']));
  // The cache is read once for the early callers, once more under the lock, and once for the late caller.
  expect([load.mock.calls.length, cached.mock.calls.length]).toEqual([1, 3]);
  expect(requestsOf(instance)).toEqual(['claim', 'release']);
});

test('callers share an error, and the next call loads again', async () => {
  const { locks } = await world.start();
  const failing = jest.fn(() => Promise.reject(failure));
  const results = await Promise.allSettled(times(20, () => locks.singleFlight('k', { cached }, failing)));
  expect(results).toEqual(times(20, () => ({ status: 'rejected', reason: failure })));
  expect(failing).toHaveBeenCalledTimes(1);
  expect(await locks.singleFlight('k', { cached }, quickLoad)).toBe('quick');
});

test('a read that hangs holds up no later call', async () => {
  const { locks } = await world.start();
  await world.watch(locks.singleFlight('k', { cached: () => gate.opened }, quickLoad));
  expect(await locks.singleFlight('k', { cached }, quickLoad)).toBe('quick');
  gate.open('value');
});

describe('another instance', () => {
  test('loads after a failed load, and a third instance gets that value from the cache', async () => {
    const [a, b, c] = [await world.start(), await world.start(), await world.start()];
    // `a` holds the lock while its load waits at the gate, so `b` and `c` queue behind it.
    await world.watch(a.locks.singleFlight('k', { cached }, load));
    const second = await world.watch(b.locks.singleFlight('k', { cached }, quickLoad));
    const third = await world.watch(c.locks.singleFlight('k', { cached }, load));
    await world.clock.advance(20_000);
    gate.open(Promise.reject(failure));
    await world.clock.advance(0);
    // `b` has loaded and stored its value. `c` has found that, so `load` has run only for `a`.
    expect([second.state, third.state, load.mock.calls.length]).toEqual(['quick', 'quick', 1]);
  });

  test.each([
    ["the module's ttl", {}, {}, 30_000],
    ['a long ttl of the module', { ttl: 120_000 }, {}, 120_000],
    ['the ttl of the call', {}, { ttl: 120_000 }, 120_000],
  ])('replaces a killed loader after %s, while its callers keep waiting', async (_, settings, own, ttlMs) => {
    const [killed, { locks }] = [await world.start(settings), await world.start(settings)];
    await world.watch(killed.locks.singleFlight('k', { cached, ...own }, load));
    // To the server, an instance whose requests never arrive is dead: its lock is no longer renewed.
    killed.backend.plan = () => 'hang';
    const calls = await world.watch(
      Promise.all(times(20, () => locks.singleFlight('k', { cached, ...own }, quickLoad))),
    );
    await world.clock.advance(ttlMs - 1_000);
    expect(stored).toBeUndefined();
    await world.clock.advance(2_000);
    expect(calls.state).toEqual(times(20, () => 'quick'));
    expect(load.mock.calls[0]?.[0].signal.aborted).toBe(true);
    gate.open('late');
  });

  test("waits longer by the backend's lockDelay", async () => {
    const [loader, { locks, backend }] = [await world.start(), await world.start()];
    Object.assign(backend.traits, { lockDelayMs: 60_000 });
    await world.watch(loader.locks.singleFlight('k', { cached }, load));
    const call = await world.watch(locks.singleFlight('k', { cached }, quickLoad));
    await world.clock.advance(119_000);
    expect(call.state).not.toBeInstanceOf(LockTimeoutError);
    await world.clock.advance(2_000);
    expect(call.state).toBeInstanceOf(LockTimeoutError);
    gate.open('late');
  });
});

test('each caller has its own wait, and the one that loads has none', async () => {
  const [{ locks }, other] = [await world.start(), await world.start()];
  const loader = await world.watch(locks.singleFlight('k', { cached, wait: 0 }, load));
  const waits = [0, 1_000, undefined, Infinity];
  const calls = await Promise.all(
    [locks, other.locks].flatMap((service) =>
      waits.map((wait) =>
        world.watch(service.singleFlight('k', { cached, ...(wait !== undefined && { wait }) }, load)),
      ),
    ),
  );
  const timeouts = (): number => calls.filter(({ state }) => state instanceof LockTimeoutError).length;
  expect(timeouts()).toBe(2);
  await world.clock.advance(1_000);
  expect(timeouts()).toBe(4);
  await world.clock.advance(59_000);
  expect(timeouts()).toBe(6);
  gate.open('value');
  await world.clock.advance(0);
  expect([loader.state, calls[3]?.state, calls[7]?.state]).toEqual(['value', 'value', 'value']);
});

test.each([0, 100])('a caller with a wait of %d ms loads a free key on a distant server', async (wait) => {
  const { locks, backend } = await world.start();
  const claim = backend.claim.bind(backend);
  jest
    .spyOn(backend, 'claim')
    .mockImplementationOnce((one) => sleep(world.clock, 250).then(() => claim(one)));
  const call = await world.watch(locks.singleFlight('k', { cached, wait }, quickLoad));
  await world.clock.advance(250);
  expect(call.state).toBe('quick');
});

test('the atMost of a call around the caller ends its wait', async () => {
  const [holder, { locks }] = [await world.start(), await world.start()];
  await world.watch(holder.locks.singleFlight('k', { cached }, load));
  const ended = jest.fn();
  class Orders {
    @Locked('order', { atMost: '1s' })
    async place(): Promise<unknown> {
      return locks.singleFlight('k', { cached }, load).catch(ended);
    }
  }
  await world.watch(provideLocks(new Orders(), locks).place());
  await world.clock.advance(999);
  expect(ended).not.toHaveBeenCalled();
  await world.clock.advance(1);
  expect(ended).toHaveBeenCalledWith(expect.objectContaining({ message: expect.stringContaining('atMost') }));
  gate.open('value');
});

describe('a caller that aborts', () => {
  test('as the lock is granted loads nothing, and frees the key', async () => {
    const { locks } = await world.start();
    const controller = new AbortController();
    locks.events$.subscribe(({ type }) => void (type === 'acquired' && controller.abort(failure)));
    const call = await world.watch(locks.singleFlight('k', { cached, signal: controller.signal }, load));
    expect([call.state, load.mock.calls.length, locks.gauges.held]).toEqual([failure, 0, 0]);
  });

  test('does not keep later callers from sharing a load when its own ends', async () => {
    const { locks } = await world.start();
    const [controller, abandoned] = [new AbortController(), new Gate()];
    const uncached = { cached: () => null };
    await world.watch(
      locks.singleFlight('k', { ...uncached, signal: controller.signal }, () => abandoned.opened),
    );
    controller.abort();
    const second = await world.watch(locks.singleFlight('k', uncached, load));
    abandoned.open();
    await world.clock.settle();
    const third = await world.watch(locks.singleFlight('k', uncached, load));
    gate.open('value');
    await world.clock.settle();
    expect([second.state, third.state, load.mock.calls.length]).toEqual(['value', 'value', 1]);
  });

  test('leaves its load running for the others', async () => {
    const { locks } = await world.start();
    const controller = new AbortController();
    const first = await world.watch(locks.singleFlight('k', { cached, signal: controller.signal }, load));
    const second = await world.watch(locks.singleFlight('k', { cached }, quickLoad));
    controller.abort(failure);
    await world.clock.settle();
    expect([first.state, load.mock.calls[0]?.[0].signal.aborted]).toEqual([failure, false]);
    gate.open('value');
    await world.clock.settle();
    expect(second.state).toBe('value');
  });

  test('does not fail the others if its load depends on its signal', async () => {
    const { locks } = await world.start();
    const controller = new AbortController();
    await world.watch(locks.singleFlight('k', { cached, signal: controller.signal }, load));
    const second = await world.watch(locks.singleFlight('k', { cached }, quickLoad));
    controller.abort(failure);
    gate.open(Promise.reject(failure));
    await world.clock.settle();
    expect(second.state).toBe('quick');
  });

  test('while waiting is replaced by the next caller, with that async context', async () => {
    const [holder, { locks }] = [await world.start(), await world.start()];
    const user = new AsyncLocalStorage<string>();
    const controller = new AbortController();
    await world.watch(holder.locks.singleFlight('k', { cached }, load));
    const callAs = (name: string, options = {}): Promise<unknown> =>
      user.run(name, () =>
        locks.singleFlight('k', { cached, ...options }, () => `${name} as ${user.getStore()}`),
      );
    await world.watch(callAs('ada', { signal: controller.signal }));
    const second = await world.watch(callAs('bob'));
    controller.abort();
    gate.open(undefined);
    await world.clock.settle();
    expect(second.state).toBe('bob as bob');
  });

  test('as the last one aborts the load, which keeps the lock until it has ended', async () => {
    const { locks } = await world.start();
    const controller = new AbortController();
    await world.watch(locks.singleFlight('k', { cached, signal: controller.signal }, load));
    controller.abort();
    const next = await world.watch(locks.singleFlight('k', { cached }, quickLoad));
    expect([load.mock.calls[0]?.[0].signal.aborted, next.state]).toEqual([true, 'pending']);
    gate.open(Promise.reject(failure));
    await world.clock.settle();
    expect(next.state).toBe('quick');
    expect(world.warnings).toEqual([expect.stringMatching(/failed after its callers had left: the origin/)]);
  });
});

describe('inside a transaction or a lock', () => {
  test('transactions that miss two keys in opposite orders both finish, and keep no lock', async () => {
    const instances = [await world.start(), await world.start()];
    const orders = instances.map(({ locks }, nth) =>
      inTransaction(async () => {
        for (const key of nth === 0 ? ['mug', 'cap'] : ['cap', 'mug'])
          await locks.singleFlight(key, { cached: () => null }, () => key);
        return locks.gauges.held;
      }),
    );
    expect([await Promise.all(orders), world.warnings]).toEqual([[0, 0], []]);
  });

  test('a load reenters the locks of its caller, whatever their keys', async () => {
    const { locks } = await world.start();
    const inner = (): Promise<string> => locks.using('k', quickLoad);
    expect(await locks.using('k', () => locks.singleFlight('k', { cached }, inner))).toBe('quick');
  });
});

test('operators see and can release the lock of a load', async () => {
  const { locks } = await world.start();
  await world.watch(locks.singleFlight('token:7', { cached }, load));
  expect((await locks.list().next()).value).toMatchObject({ key: '~flight:token:7' });
  expect(await locks.forceRelease('~flight:token:7')).toBe(true);
  gate.open('value');
});

describe('when the lock server is down', () => {
  test('callers fail closed after their wait, or load once it is back', async () => {
    const { locks, backend } = await world.start();
    backend.plan = () => 'before';
    const short = await world.watch(locks.singleFlight('k', { cached, wait: '1s' }, quickLoad));
    const long = await world.watch(locks.singleFlight('k', { cached }, quickLoad));
    await world.clock.advance(999);
    expect(short.state).toBe('pending');
    await world.clock.advance(1);
    expect([short.state, stored]).toEqual([expect.any(LockUnavailableError), undefined]);
    backend.plan = [];
    await world.clock.advance(1_000);
    expect(long.state).toBe('quick');
  });

  test('a wait that ends before the first response is an outage, not a busy key', async () => {
    const { locks, backend } = await world.start();
    backend.plan = () => 'hang';
    const closed = await world.watch(locks.singleFlight('k', { cached, wait: 300 }, load));
    const open = await world.watch(
      locks.singleFlight('k', { cached, wait: 300, onUnavailable: 'run' }, quickLoad),
    );
    await world.clock.advance(500);
    expect(closed.state).toBeInstanceOf(LockUnavailableError);
    await world.clock.advance(500);
    expect(open.state).toBe('quick');
  });

  test("'run' loads at once, still once per process, and is logged", async () => {
    const { locks, backend } = await world.start();
    backend.plan = () => 'before';
    const calls = Promise.all(
      times(50, () => locks.singleFlight('k', { cached, onUnavailable: 'run' }, load)),
    );
    gate.open('value');
    expect([new Set(await calls), load.mock.calls.length]).toEqual([new Set(['value']), 1]);
    expect(world.warnings).toEqual([expect.stringContaining('"k" is loaded without its lock')]);
  });

  test('each caller of a flight gets the answer that it asked for', async () => {
    const { locks, backend } = await world.start();
    backend.plan = () => 'before';
    const patient = await world.watch(locks.singleFlight('k', { cached }, load));
    expect(await locks.singleFlight('k', { cached, onUnavailable: 'skip' }, load)).toBeUndefined();
    expect(await locks.singleFlight('k', { cached, onUnavailable: ({ error }) => error.code }, load)).toBe(
      'LOCK_UNAVAILABLE',
    );
    expect(patient.state).toBe('pending');
    expect(await locks.singleFlight('k', { cached, onUnavailable: 'run' }, quickLoad)).toBe('quick');
    expect(load).not.toHaveBeenCalled();
  });

  describe("a caller with 'run' whose wait ends during the next attempt", () => {
    /** The first attempt fails, and the second one lasts until `arrival` opens. */
    async function overdueCaller(arrival: Gate): Promise<Outcome> {
      const { locks, backend } = await world.start({ callTimeout: '5s' });
      backend.plan = () => 'before';
      await world.watch(locks.singleFlight('k', { cached }, load));
      backend.plan = [];
      const claim = backend.claim.bind(backend);
      jest.spyOn(backend, 'claim').mockImplementationOnce((one) => arrival.opened.then(() => claim(one)));
      const call = await world.watch(
        locks.singleFlight('k', { cached, wait: 200, onUnavailable: 'run' }, quickLoad),
      );
      await world.clock.advance(600);
      expect(call.state).toBe('pending');
      return call;
    }

    test.each(['another instance', 'an earlier caller'])('times out if %s loads', async (loader) => {
      const [other, arrival] = [await world.start(), new Gate()];
      if (loader === 'another instance') await world.watch(other.locks.singleFlight('k', { cached }, load));
      const call = await overdueCaller(arrival);
      arrival.open();
      await world.clock.advance(0);
      const { state } = call;
      gate.open('value');
      expect(state).toBeInstanceOf(LockTimeoutError);
    });

    test('loads without the lock if that attempt fails too', async () => {
      const arrival = new Gate();
      const call = await overdueCaller(arrival);
      await world.clock.advance(5_000);
      arrival.open();
      expect(call.state).toBe('quick');
    });
  });

  test("'run' does not abort a load that loses its lock", async () => {
    const { locks, backend } = await world.start();
    const call = await world.watch(locks.singleFlight('k', { cached, onUnavailable: 'run' }, load));
    backend.plan = () => 'hang';
    await world.clock.advance(40_000);
    expect(load.mock.calls[0]?.[0].signal.aborted).toBe(false);
    gate.open('value');
    await world.clock.settle();
    expect(call.state).toBe('value');
  });

  test('shutdown rejects the callers that wait', async () => {
    const [holder, { locks }] = [await world.start(), await world.start()];
    await world.watch(holder.locks.singleFlight('k', { cached }, load));
    const call = await world.watch(locks.singleFlight('k', { cached }, load));
    await locks.stop();
    await world.clock.settle();
    expect(call.state).toBeInstanceOf(LockUnavailableError);
    gate.open('value');
  });
});

describe('misuse', () => {
  test.each([
    [undefined, /cached of singleFlight is undefined/],
    [{ cached: 'value' }, /cached of singleFlight is "value"/],
    [{ cached, within: '1h' }, /no option "within"/],
    [{ cached, onUnavailable: 'load' }, /expected 'throw', 'skip', 'run' or a function/],
    [{ cached, wait: 'long' }, /wait is "long"/],
  ])('the options %j are refused, even on a hit', async (options, message) => {
    const { locks } = await world.start();
    stored = 'value';
    await expect(locks.singleFlight('k', options as never, load)).rejects.toThrow(message);
  });

  test('an empty key, an Observable and a load that needs itself are refused', async () => {
    const { locks } = await world.start();
    const recursive = (): Promise<unknown> => locks.singleFlight('k', { cached }, recursive);
    await expect(locks.singleFlight('', { cached }, load)).rejects.toThrow(LockKeyError);
    await expect(locks.singleFlight('k', { cached }, () => of(1))).rejects.toThrow(/lastValueFrom/);
    await expect(locks.singleFlight('k', { cached: () => of(null) }, () => of(null))).rejects.toThrow(
      /count as a hit/,
    );
    await expect(recursive()).rejects.toThrow(/would wait for itself/);
  });
});
