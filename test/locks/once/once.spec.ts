import { describe, expect, jest, test } from '@jest/globals';
import {
  detached,
  LockConfigurationError,
  LockDuplicateError,
  LockKeyError,
  LockLostError,
  LockService,
  LockTimeoutError,
  LockUnavailableError,
  memory,
  trackTransaction,
  type Lease,
  type LockEvent,
} from 'nestjs-interlock';
import { FAULTS } from 'nestjs-interlock/testing';
import { pause } from '../../../lib/common/time/timeouts.js';
import { beginTransaction, runTransaction } from '../../../lib/core/boundaries/transaction-tracking.js';
import type { Transaction } from '../../../lib/core/boundaries/transaction.js';
import { dispatchAwaitable } from '../../../lib/core/context/event-dispatch.js';
import { Instances, inTransaction, requestsOf } from '../../support/apps/instances.js';
import { Gate } from '../../support/gate.js';

const world = new Instances();
const HOUR_MS = 3_600_000;
const hour = { within: '1h' } as const;
const ran = (): string => 'ran';
const failure = new Error('the work failed');
const fail = (): Promise<never> => Promise.reject(failure);

describe('after a call', () => {
  test('a success keeps calls on every instance from running for `within`, counted from its end', async () => {
    const [a, b] = [await world.start(), await world.start()];
    const gate = new Gate<string>();
    const first = await world.watch(a.locks.once('k', hour, () => gate.opened));
    await world.clock.advance(100_000);
    gate.open('first');
    await world.clock.advance(0);
    expect(first.state).toBe('first');
    await a.locks.stop();

    await world.clock.advance(HOUR_MS - 1);
    expect(await b.locks.once('k', hour, ran)).toBeUndefined();
    expect(await b.locks.once('other', hour, ran)).toBe('ran');
    await world.clock.advance(1);
    expect(await b.locks.once('k', hour, ran)).toBe('ran');
  });

  test.each<[string, (lease: Lease) => void]>([
    ['held', (lease) => expect(lease.held).toBe(false)],
    ['assertHeld', (lease) => expect(() => lease.assertHeld()).toThrow(LockLostError)],
  ])('work that returns after %s has revealed a loss is not recorded', async (_, noticeLoss) => {
    const { locks } = await world.start();
    await locks.once('k', hour, async (lease) => {
      await locks.clearOnce('k', { force: true });
      await world.clock.settle();
      noticeLoss(lease);
    });
    expect(await locks.once('k', hour, ran)).toBe('ran');
  });

  test('an error frees the key at once, and reaches the caller unchanged', async () => {
    const { locks } = await world.start();
    await expect(locks.once('k', hour, fail)).rejects.toBe(failure);
    expect(await locks.once('k', { ...hour, wait: 0 }, ran)).toBe('ran');
    expect(world.warnings).toEqual([]);
  });

  test('a first call costs three requests, a duplicate one read, and a marker nothing', async () => {
    const instance = await world.start();
    await instance.locks.once('k', { within: '7d' }, ran);
    await instance.locks.once('k', { within: '7d' }, ran);
    await world.clock.advance(24 * HOUR_MS);
    expect(requestsOf(instance)).toEqual(['inspect', 'claim', 'release', 'inspect']);
    expect(world.clock.pendingTimers).toBe(0);
  });

  test('onDuplicate throws or computes the result, but does not handle a duplicate inside the work', async () => {
    const { locks } = await world.start();
    await locks.once('k', hour, ran);
    const throwing = (): Promise<string> => locks.once('k', { ...hour, onDuplicate: 'throw' }, ran);

    await expect(throwing()).rejects.toMatchObject({ code: 'LOCK_DUPLICATE', key: 'k' });
    expect(await locks.once('k', { ...hour, onDuplicate: ({ error }) => error.key }, ran)).toBe('k');
    await expect(locks.once('outer', hour, throwing)).rejects.toThrow(LockDuplicateError);
  });

  test('a marker is no lock, for callers or for operators', async () => {
    const { locks } = await world.start();
    await locks.using('k', () => locks.once('k', hour, ran));
    const events: LockEvent[] = [];
    locks.events$.subscribe((event) => void events.push(event));
    await locks.once('k', hour, ran);

    expect(events).toEqual([{ type: 'skipped', key: 'k', site: 'once()', why: 'it is a duplicate' }]);
    expect(await locks.list().next()).toEqual({ done: true, value: undefined });
    expect(await locks.onServer.keys('').next()).toEqual({ done: true, value: undefined });
    expect([await locks.inspect('k'), await locks.forceRelease('k'), locks.census]).toEqual([
      null,
      false,
      [],
    ]);
    expect(await locks.using('k', { wait: 0 }, ran)).toBe('ran');
  });

  test('clearOnce clears a marker, and a running call only with force', async () => {
    const { locks } = await world.start();
    const gate = new Gate();
    const running = locks.once('k', hour, () => gate.opened);
    await world.clock.settle();
    expect(await locks.inspectOnce('k')).toEqual({
      state: 'running',
      identity: 'instance-1',
      expiresInMs: 30_000,
    });
    expect(await locks.clearOnce('k')).toBe(false);
    gate.open();
    await running;
    expect(await locks.inspectOnce('k')).toEqual({
      state: 'done',
      identity: 'instance-1',
      expiresInMs: HOUR_MS,
    });

    expect([await locks.clearOnce('k'), await locks.clearOnce('k')]).toEqual([true, false]);
    expect(await locks.once('k', hour, () => locks.clearOnce('k', { force: true }))).toBe(true);
  });

  test('clearOnce spares a call that starts between its read and its eviction', async () => {
    const [{ locks }, operator] = [await world.start(), await world.start()];
    await locks.once('k', { within: '1s' }, ran);
    const [resumed, finished] = [new Gate(), new Gate()];
    const inspect = operator.backend.inspect.bind(operator.backend);
    jest.spyOn(operator.backend, 'inspect').mockImplementationOnce(async (key) => {
      const snapshot = await inspect(key);
      await resumed.opened;
      return snapshot;
    });
    const clearing = await world.watch(operator.locks.clearOnce('k'));
    await locks.clearOnce('k');
    await world.watch(locks.once('k', hour, () => finished.opened));
    resumed.open();
    await world.clock.settle();
    expect([clearing.state, (await locks.inspectOnce('k'))?.state]).toEqual([false, 'running']);
    finished.open();
  });

  test('the marker of a call that succeeds while an operator confirms its eviction stays', async () => {
    const { locks } = await world.start();
    const gate = new Gate();
    const running = locks.once('k', hour, () => gate.opened);
    await world.clock.settle();
    const confirm = (): Promise<boolean> => (gate.open(), running.then(() => true));
    expect(await locks.markers.clear('k', true, confirm)).toBe(false);
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'done' });
  });
});

describe.each(['the same', 'another'])('a duplicate on %s instance during the first call', (where) => {
  async function begin(): Promise<{ locks: LockService; gate: Gate<Promise<never> | undefined> }> {
    const first = await world.start();
    const gate = new Gate<Promise<never> | undefined>();
    await world.watch(first.locks.once('k', hour, () => gate.opened));
    return { locks: where === 'another' ? (await world.start()).locks : first.locks, gate };
  }

  test('waits for its success', async () => {
    const { locks, gate } = await begin();
    const calls = await world.watch(Promise.all([1, 2, 3].map(() => locks.once('k', hour, ran))));
    await world.clock.advance(2_000);
    expect(calls.state).toBe('pending');
    gate.open(undefined);
    await world.clock.advance(where === 'another' ? 250 : 0);
    expect(calls.state).toEqual([undefined, undefined, undefined]);
  });

  test('runs at once if it fails, and answers the others', async () => {
    const { locks, gate } = await begin();
    const calls = await world.watch(Promise.all([1, 2, 3].map(() => locks.once('k', hour, ran))));
    await world.clock.advance(1);
    gate.open(fail());
    await world.clock.advance(0);
    expect(calls.state).toEqual(['ran', undefined, undefined]);
  });

  test('is not reported as done while the calls before it fail', async () => {
    const { locks, gate } = await begin();
    const second = await world.watch(locks.once('k', hour, fail));
    const third = await world.watch(locks.once('k', hour, ran));
    gate.open(fail());
    await world.clock.advance(1);
    expect([second.state, third.state]).toEqual([failure, 'ran']);
  });

  test('sees a success just before its wait ends', async () => {
    const { locks, gate } = await begin();
    const call = await world.watch(locks.once('k', { ...hour, wait: 5_000 }, ran));
    await world.clock.advance(4_999);
    gate.open(undefined);
    await world.clock.advance(1);
    expect(call.state).toBeUndefined();
  });

  test.each([0, 1_000])('times out after a wait of %d ms, and is not reported as done', async (wait) => {
    const { locks, gate } = await begin();
    const onDuplicate = jest.fn();
    const call = await world.watch(locks.once('k', { ...hour, wait, onDuplicate }, ran));
    await world.clock.advance(wait);
    expect(call.state).toBeInstanceOf(LockTimeoutError);
    expect(onDuplicate).not.toHaveBeenCalled();
    gate.open(undefined);
  });

  test('leaves alone when its signal aborts', async () => {
    const { locks, gate } = await begin();
    const controller = new AbortController();
    const aborted = await world.watch(locks.once('k', { ...hour, signal: controller.signal }, ran));
    const other = await world.watch(locks.once('k', hour, ran));
    controller.abort(failure);
    gate.open(fail());
    await world.clock.advance(1);
    expect([aborted.state, other.state]).toEqual([failure, 'ran']);
  });
});

test('1,000 simultaneous calls run once, for a handful of requests', async () => {
  const instance = await world.start();
  const results = await Promise.all(Array.from({ length: 1_000 }, () => instance.locks.once('k', hour, ran)));
  expect(results.filter(Boolean)).toEqual(['ran']);
  expect(requestsOf(instance).length).toBeLessThan(10);
});

test('a call inside its own work fails at once instead of waiting for itself, unless it is detached', async () => {
  const { locks } = await world.start();
  let later: Promise<unknown> | undefined;
  await locks.once('k', hour, async () => {
    await expect(locks.once('k', hour, ran)).rejects.toThrow(/cannot end before this one/);
    later = detached(() => locks.once('k', hour, ran));
  });
  expect(await later).toBeUndefined();
});

describe('in a transaction', () => {
  test('the commit is the success, and others wait for it', async () => {
    const [{ locks }, other] = [await world.start(), await world.start()];
    const commit = new Gate();
    const transaction = inTransaction(async () => {
      await locks.once('k', hour, ran);
      await commit.opened;
    });
    await world.clock.settle();
    const calls = [locks.once('k', hour, ran), inTransaction(() => other.locks.once('k', hour, ran))];
    const duplicates = await world.watch(Promise.all(calls));
    await world.clock.advance(2_000);
    expect(duplicates.state).toBe('pending');

    commit.open();
    await transaction;
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'done', expiresInMs: HOUR_MS });
    await world.clock.advance(250);
    expect([duplicates.state, world.warnings]).toEqual([[undefined, undefined], []]);
  });

  test('a call from outside that arrives during the work runs after a rollback', async () => {
    const { locks } = await world.start();
    const gate = new Gate();
    await world.watch(inTransaction(() => locks.once('k', hour, () => gate.opened).then(fail)));
    const outside = await world.watch(locks.once('k', hour, ran));
    gate.open();
    await world.clock.advance(1);
    expect(outside.state).toBe('ran');
  });

  test.each([
    ['at once', () => undefined],
    ['later', () => world.clock.settle()],
  ])(
    'an awaited listener that calls %s is a duplicate, and does not hold up the commit',
    async (_, delay) => {
      const { locks } = await world.start();
      const call = (): Promise<unknown> => locks.once('k', hour, ran);
      const listener = (): Promise<unknown> => delay()?.then(call) ?? call();
      const work = async (): Promise<unknown[]> => [await call(), await dispatchAwaitable(listener)];
      const transaction = await world.watch(inTransaction(work));
      await world.clock.advance(1);
      expect(transaction.state).toEqual(['ran', undefined]);
    },
  );

  test('a second call is a duplicate, after the first or beside it, and a rollback frees the key', async () => {
    const { locks } = await world.start();
    const call = (): Promise<unknown> => locks.once('k', hour, ran);
    const results: unknown[] = [];
    const work = async (): Promise<never> => {
      results.push(...(await Promise.all([call(), call()])), await call());
      return fail();
    };
    await expect(inTransaction(work)).rejects.toBe(failure);
    expect(results).toEqual(['ran', undefined, undefined]);
    expect(await locks.once('k', { ...hour, wait: 0 }, ran)).toBe('ran');
  });

  test('a call that throws frees the key before the transaction ends', async () => {
    const { locks } = await world.start();
    await inTransaction(async () => {
      await expect(locks.once('k', hour, fail)).rejects.toBe(failure);
      expect(await locks.inspectOnce('k')).toBeNull();
      expect(await locks.once('k', hour, ran)).toBe('ran');
    });
  });

  test('the rollback of a savepoint frees the key', async () => {
    const { locks } = await world.start();
    await inTransaction(async (transaction) => {
      const savepoint = transaction.savepoint();
      await locks.once('k', hour, ran);
      await savepoint.end('rolled-back');
    });
    expect(await locks.inspectOnce('k')).toBeNull();
  });

  test('all databases around the call must commit', async () => {
    const { locks } = await world.start();
    const work = async (): Promise<never> => {
      await inTransaction(() => locks.once('k', hour, ran), {});
      expect(await locks.once('k', hour, ran)).toBeUndefined();
      return fail();
    };
    await expect(inTransaction(work)).rejects.toBe(failure);
    expect(await locks.inspectOnce('k')).toBeNull();
  });

  test('a new transaction inside it is not told that uncommitted work is done', async () => {
    const { locks } = await world.start();
    await inTransaction(async () => {
      await locks.once('k', hour, ran);
      await expect(inTransaction(() => locks.once('k', hour, ran))).rejects.toThrow(LockTimeoutError);
    });
  });

  test('detached work waits for the outcome', async () => {
    const { locks } = await world.start();
    let later: Promise<unknown> | undefined;
    const work = async (): Promise<never> => {
      await locks.once('k', hour, ran);
      later = detached(() => locks.once('k', hour, ran));
      await world.clock.settle();
      return fail();
    };
    await expect(inTransaction(work)).rejects.toBe(failure);
    expect(await later).toBe('ran');
  });

  test('a rollback does not free the key while the work still runs', async () => {
    const { locks } = await world.start();
    const gate = new Gate();
    const work = async (): Promise<never> => {
      await world.watch(locks.once('k', hour, () => gate.opened));
      return fail();
    };
    await expect(inTransaction(work)).rejects.toBe(failure);
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'running' });
    gate.open();
    await world.clock.settle();
    expect(await locks.inspectOnce('k')).toBeNull();
  });

  test('a commit does not mark the key while the work can still fail', async () => {
    const { locks } = await world.start();
    const gate = new Gate<Promise<never>>();
    const call = await inTransaction(() => world.watch(locks.once('k', hour, () => gate.opened)));
    gate.open(fail());
    await world.clock.settle();
    expect([call.state, await locks.inspectOnce('k')]).toEqual([failure, null]);
  });

  test('a transaction that the work begins and leaves open is awaited', async () => {
    const { locks } = await world.start();
    const begun = await locks.once('k', hour, () => beginTransaction({ connection: {} }));
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'running' });
    await begun?.end('rolled-back');
    expect([await locks.inspectOnce('k'), world.warnings]).toEqual([null, []]);
  });

  test("a helper's transaction outside a request is awaited only if the work uses it", async () => {
    const { locks } = await world.start();
    const begin = async (): Promise<Transaction> => {
      await world.clock.settle();
      return beginTransaction({ connection: {} });
    };
    const used = await begin();
    await locks.once('used', hour, () => used.noteStatement());
    expect(await locks.inspectOnce('used')).toMatchObject({ state: 'running' });
    await used.end('committed');
    expect(world.warnings).toEqual([]);

    const unused = await begin();
    await locks.once('unused', hour, ran);
    expect(await locks.inspectOnce('unused')).toMatchObject({ state: 'done' });
    await unused.end('committed');
    expect(world.warnings).toEqual([]);
  });

  test.each([1, 2])(
    'the rollback of %i unused helper transactions in its request undoes nothing',
    async (count) => {
      const { locks } = await world.start();
      const source = { connection: {} };
      const begin = (): Promise<Transaction> => world.clock.settle().then(() => beginTransaction(source));
      await locks.scope(async () => {
        const others = await Promise.all(Array.from({ length: count }, begin));
        for (const other of others) other.noteStatement();
        await locks.once('k', hour, ran);
        for (const other of others) await other.end('rolled-back');
      });
      expect(await locks.inspectOnce('k')).toMatchObject({ state: 'done' });
      expect(world.warnings).toEqual([]);
    },
  );

  test('the rollback of a transaction in an unrelated locked call undoes nothing', async () => {
    const { locks } = await world.start();
    const rollBack = new Gate();
    const unrelated = locks.using('stock', async () => {
      const transaction = beginTransaction({ connection: {} });
      await rollBack.opened;
      await transaction.end('rolled-back');
    });
    await world.clock.settle();
    await locks.once('k', hour, ran);
    rollBack.open();
    await unrelated;
    await world.clock.settle();
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'done' });
  });

  test("a helper's transaction that the work has used frees the key if it rolls back during the work", async () => {
    const { locks } = await world.start();
    const used = await world.clock.settle().then(() => beginTransaction({ connection: {} }));
    await locks.once('k', hour, async () => {
      used.noteStatement();
      await used.end('rolled-back');
    });
    expect(await locks.inspectOnce('k')).toBeNull();
  });

  test('a transaction that has left its callback is awaited if the work uses it', async () => {
    const { locks } = await world.start();
    const [handedOut, finished] = [new Gate<Transaction>(), new Gate()];
    const running = runTransaction({ connection: {} }, (call) =>
      call.run({}, () => (handedOut.open(call.transaction), finished.opened.then(fail))),
    );
    const used = await handedOut.opened;
    await locks.once('k', hour, () => used.noteStatement());
    finished.open();
    await expect(running).rejects.toBe(failure);
    expect(await locks.inspectOnce('k')).toBeNull();
  });

  test('an unconfirmed commit frees the key, with a warning', async () => {
    const { locks } = await world.start();
    const adapter = {
      connection: {},
      transaction: <T>(work: (client: unknown) => Promise<T>) => work(undefined).then(fail),
    };
    await expect(trackTransaction(adapter, () => locks.once('k', hour, ran))).rejects.toBe(failure);
    expect(await locks.inspectOnce('k')).toBeNull();
    expect(world.warnings).toEqual([expect.stringMatching(/"k" is not recorded as done.*not confirmed/)]);
  });
});

describe('with faults', () => {
  test('a crash frees the key after the TTL, not after `within`', async () => {
    const [crashed, { locks }] = [await world.start(), await world.start()];
    const gate = new Gate<Promise<never>>();
    await world.watch(crashed.locks.once('k', hour, () => gate.opened));
    crashed.backend.plan = () => 'hang';
    const retry = await world.watch(locks.once('k', { ...hour, wait: '1m' }, ran));
    await world.clock.advance(29_000);
    expect(retry.state).toBe('pending');
    await world.clock.advance(1_100);
    expect(retry.state).toBe('ran');
    gate.open(fail());
  });

  test('work that finishes without noticing the loss of its lock is still recorded', async () => {
    const { locks } = await world.start();
    await locks.once('k', hour, () => locks.clearOnce('k', { force: true }));
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'done' });
  });

  test('work that returns after its signal has aborted is not recorded, with a warning', async () => {
    const { locks } = await world.start();
    const wasAborted = await locks.once('k', hour, async ({ signal }) => {
      await locks.clearOnce('k', { force: true });
      await world.clock.settle();
      return signal.aborted;
    });
    expect([wasAborted, await locks.inspectOnce('k')]).toEqual([true, null]);
    expect(world.warnings).toContainEqual(expect.stringMatching(/not recorded as done.*signal had aborted/));
  });

  test('the marker of work that finishes during a long outage is written afterwards', async () => {
    const { locks, backend } = await world.start();
    const call = await world.watch(locks.once('k', hour, () => void (backend.plan = () => 'before')));
    await world.clock.advance(60_000);
    expect(call.state).toBeUndefined();
    backend.plan = [];
    await world.clock.advance(2_000);
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'done' });
  });

  test.each(['during the work', 'during the outage', 'just after the outage'])(
    'a local duplicate that arrives %s does not overtake the marker',
    async (arrival) => {
      const { locks, backend } = await world.start();
      const [gate, repeat] = [new Gate(), jest.fn(ran)];
      const arrive = async (now: string): Promise<unknown> =>
        now === arrival && world.watch(locks.once('k', { ...hour, wait: '10m' }, repeat));
      await world.watch(locks.once('k', hour, () => gate.opened));
      const duplicates = [await arrive('during the work')];
      backend.plan = () => 'hang';
      gate.open();
      await world.clock.settle();
      duplicates.push(await arrive('during the outage'));
      await world.clock.advance(60_000);
      backend.plan = [];
      duplicates.push(await arrive('just after the outage'));
      expect(duplicates).toContainEqual({ state: undefined });
      await world.clock.advance(20_000);

      expect(repeat).not.toHaveBeenCalled();
      expect(await locks.clearOnce('k')).toBe(true);
      expect(await locks.once('k', hour, ran)).toBe('ran');
    },
  );

  test('the marker is written again if a repeated release finds the lock gone', async () => {
    const { locks, backend } = await world.start();
    jest.spyOn(backend, 'release').mockImplementationOnce(async ({ claim }) => {
      await backend.evict(claim.key);
      throw new Error('the server has restarted');
    });
    await world.watch(locks.once('k', hour, ran));
    await world.clock.advance(1_000);
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'done' });
  });

  test('a marker that keeps getting lost is written until it stays, and local calls are duplicates meanwhile', async () => {
    const { locks, backend } = await world.start();
    const work = jest.fn(ran);
    const release = backend.release.bind(backend);
    const losing = jest.spyOn(backend, 'release').mockImplementation(async (grant, lingerMs) => {
      if (!(await backend.evict(grant.claim.key))) return release(grant, lingerMs);
      throw new Error('the server has restarted');
    });
    for (let n = 0; n < 100; n++) {
      await world.watch(locks.once('k', hour, work));
      await world.clock.advance(100);
    }
    losing.mockRestore();
    await world.clock.advance(5_000);
    expect(work).toHaveBeenCalledTimes(1);
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'done' });
    expect(world.warnings.join()).not.toContain('not recorded');
  });

  test('a marker that can be read, but is not confirmed, is written again after the server has lost it', async () => {
    const [{ locks, backend }, other] = [await world.start(), await world.start()];
    backend.plan = ({ method }) => (method === 'release' ? 'after' : undefined);
    await world.watch(locks.once('k', hour, ran));
    await world.clock.advance(60_000);
    expect(await other.locks.clearOnce('k')).toBe(true);
    backend.plan = [];
    await world.clock.advance(5_000);
    expect(await locks.inspectOnce('k')).toMatchObject({ state: 'done' });
  });

  test('each key whose marker is not confirmed is logged while the outage lasts, in few lines', async () => {
    const { locks, backend } = await world.start();
    const gate = new Gate();
    const keys = Array.from({ length: 30 }, (_, n) => `k${n}`);
    for (const key of keys) await world.watch(locks.once(key, hour, () => gate.opened));
    backend.plan = () => 'before';
    gate.open();
    await world.clock.advance(15_000);
    const lines = world.warnings.filter((line) => /confirm.* (is|were) done/.test(line));
    expect(lines.join().match(/k\d+/g)?.sort()).toEqual(keys.sort());
    expect(lines).toHaveLength(11);
  });

  test('the key is logged if another instance has repeated the work before its release was confirmed', async () => {
    const [{ locks, backend }, other] = [await world.start(), await world.start()];
    const work = jest.fn(ran);
    jest.spyOn(backend, 'release').mockImplementationOnce(async ({ claim }) => {
      await backend.evict(claim.key);
      await detached(() => other.locks.once('k', hour, work));
      throw new Error('the connection broke');
    });
    await world.watch(locks.once('k', hour, work));
    await world.clock.advance(1_000);
    expect(work).toHaveBeenCalledTimes(2);
    expect(world.warnings).toEqual([expect.stringContaining('"k" is done')]);
  });

  test('a marker that a retry of its release confirms is not logged', async () => {
    const { locks, backend } = await world.start();
    jest.spyOn(backend, 'release').mockRejectedValueOnce(new Error('the connection broke'));
    await world.watch(locks.once('k', hour, ran));
    await world.clock.advance(10_000);
    expect([await locks.inspectOnce('k'), world.warnings]).toMatchObject([{ state: 'done' }, []]);
  });

  test('a marker that cannot be written is logged', async () => {
    const { locks, backend } = await world.start();
    await world.watch(locks.once('k', { within: '40s' }, () => void (backend.plan = () => 'before')));
    await world.clock.advance(45_000);
    expect(world.warnings).toContainEqual(expect.stringMatching(/not recorded as done.*did not confirm/));
  });

  test.each(FAULTS.flatMap((fault) => [1, 2, 3].map((nth) => [fault, nth] as const)))(
    'the fault %s in request %d neither repeats nor drops the work',
    async (fault, nth) => {
      const [{ locks, backend }, other] = [await world.start(), await world.start()];
      backend.plan = { call: backend.calls.length + nth, fault };
      const work = jest.fn(ran);
      const first = await world.watch(locks.once('k', hour, work));
      await world.clock.advance(4_000);
      await world.clock.advance(40_000);
      expect([first.state, await other.locks.once('k', hour, work)]).toEqual(['ran', undefined]);
    },
  );

  test('an outage fails closed after `wait`', async () => {
    const { locks, backend } = await world.start();
    backend.plan = () => 'hang';
    const call = await world.watch(locks.once('k', { ...hour, wait: 300 }, ran));
    await world.clock.advance(550);
    expect(call.state).toBeInstanceOf(LockUnavailableError);
  });

  test('a single attempt in an outage fails after one call timeout', async () => {
    const { locks, backend } = await world.start({ callTimeout: 1_000 });
    backend.plan = () => 'hang';
    const call = await world.watch(locks.once('k', { ...hour, wait: 0 }, ran));
    await world.clock.advance(1_500);
    expect(call.state).toBeInstanceOf(LockUnavailableError);
  });

  test('a single attempt recognizes a duplicate on a slow server', async () => {
    const { locks, backend } = await world.start();
    await locks.once('k', hour, ran);
    const inspect = backend.inspect.bind(backend);
    jest.spyOn(backend, 'inspect').mockImplementation(async (key) => {
      await pause(world.clock, 500);
      return inspect(key);
    });
    const call = await world.watch(locks.once('k', { ...hour, wait: 0 }, ran));
    await world.clock.advance(500);
    expect(call.state).toBeUndefined();
  });

  test('shutdown waits for the commit, and records it', async () => {
    const [{ locks }, other] = [await world.start(), await world.start()];
    const commit = new Gate();
    await world.watch(inTransaction(() => locks.once('k', hour, ran).then(() => commit.opened)));
    const closing = await world.watch(locks.onApplicationShutdown());
    expect(closing.state).toBe('pending');
    commit.open();
    await world.clock.advance(0);
    expect(await other.locks.inspectOnce('k')).toMatchObject({ state: 'done' });
  });
});

describe('bad input', () => {
  test.each([
    [{}, /has no option within/],
    [undefined, /has no option within/],
    [{ within: 0 }, /within of once\(\) is 0/],
    [{ within: '2 years' }, /within of once\(\)/],
    [{ ...hour, onBusy: 'skip' }, /no option "onBusy"/],
    [{ ...hour, onDuplicate: 'ignore' }, /onDuplicate .* expected 'throw', 'skip' or a function/],
    [{ ...hour, onUnavailable: 'run' }, /onUnavailable .* expected 'throw', 'skip' or a function/],
    [{ ...hour, wait: -1 }, /wait is -1/],
  ])('the options %j are refused', async (options, message) => {
    const { locks } = await world.start();
    await expect(locks.once('k', options as never, ran)).rejects.toThrow(message);
  });

  test.each(['', undefined, ['a', 'b']])('the key %j is refused', async (key) => {
    const { locks } = await world.start();
    await expect(locks.once(key as never, hour, ran)).rejects.toThrow(LockKeyError);
  });

  test('a key with a missing part is reported', async () => {
    const { locks } = await world.start();
    await locks.once('webhook:undefined', hour, ran);
    expect(world.warnings).toEqual([expect.stringContaining('webhook:undefined')]);
  });

  test('a backend that declares no limit is trusted with one day', async () => {
    const backend = memory();
    const { maxLingerMs: _limit, ...traits } = backend.traits;
    const locks = new LockService(Object.assign(backend, { traits }));
    await expect(locks.once('k', { within: '25h' }, ran)).rejects.toThrow(LockConfigurationError);
    expect(await locks.once('k', { within: '24h' }, ran)).toBe('ran');
    await locks.stop();
  });
});
