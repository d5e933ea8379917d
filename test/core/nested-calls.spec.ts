import { describe, expect, it } from '@jest/globals';
import { from, lastValueFrom } from 'rxjs';
import { LockTimeoutError } from '../../lib/common/errors/errors.js';
import { count } from '../support/apps/rig.js';
import { setUpTransactions } from '../support/apps/transaction-rig.js';

type Call = Promise<unknown>;

describe('a nested call that is not awaited', () => {
  it.each<[string, (call: Call) => Call]>([
    ['no handler', (call) => call],
    ['catch', (call) => call.catch(() => undefined)],
    ['catch and finally', (call) => call.catch(() => undefined).finally(() => undefined)],
  ])('starts when its caller has ended, with %s', async (_, handle) => {
    const { rig, warnings, call, finish } = setUpTransactions();
    let child: Call | undefined;
    const parent = call('p', {}, () => {
      child = handle(call('c', { wait: 5 }));
      return rig.sleep(100);
    });
    expect(await finish(parent.then(() => child))).toBe('+p -p +c -c');
    expect(warnings).toEqual([]);
  });

  it.each<[string, (call: Call) => Call]>([
    ['await', async (call) => void (await call)],
    [
      'await after catch and finally',
      async (call) => void (await call.catch(String).finally(() => undefined)),
    ],
    ['Promise.all', (call) => Promise.all([call, Promise.resolve()])],
    ['RxJS', (call) => lastValueFrom(from(call))],
  ])('starts when its caller waits for it later, with %s', async (_, wait) => {
    const { rig, call, finish } = setUpTransactions();
    const parent = call('p', {}, async () => {
      const child = call('c', { wait: 5 });
      await call('x', {}, () => rig.sleep(100), ['other']);
      await wait(child);
    });
    expect(await finish(parent)).toBe('+p +x -x +c -c -p');
  });

  it('waits for all calls around it', async () => {
    const { rig, call, finish } = setUpTransactions();
    let child: Call | undefined;
    const outer = call('o', {}, async () => {
      await call('p', {}, () => void (child = call('c')));
      await rig.sleep(50);
    });
    expect(await finish(outer.then(() => child))).toBe('+o +p -p -o +c -c');
  });

  it('takes over the lock ahead of other waiters, in turn with its siblings and despite minHold', async () => {
    const { rig, call, finish } = setUpTransactions();
    const children: Call[] = [];
    const parent = call('p', { minHold: 20 }, () => {
      children.push(call('a', { wait: 0 }), call('b', { wait: 1 }));
      return rig.sleep(10);
    });
    const other = rig.sleep(1).then(() => call('other'));
    const order = await finish(
      parent.then(() => Promise.all(children)),
      other,
    );
    expect(order).toBe('+p -p +a -a +b -b +other -other');
    expect(count(rig.backend, 'release')).toBe(2);
  });

  it('acquires the key again if the lock was lost meanwhile', async () => {
    const { rig, call, finish } = setUpTransactions();
    const children: Promise<bigint>[] = [];
    const parent = call('p', {}, async () => {
      for (const _ of [1, 2]) children.push(rig.locks.using('k', ({ fence }) => fence));
      await rig.locks.forceRelease('k');
      await rig.sleep(10);
    });
    await finish(parent.then(() => Promise.all(children)));
    expect(await Promise.all(children)).toEqual([2n, 3n]);
  });

  it('is postponed through wrap, under a permit, and as a reader under a writer', async () => {
    const { rig, call, finish } = setUpTransactions();
    for (const [outer, inner] of [
      [{}, {}],
      [{ permits: 1 }, { permits: 1 }],
      [{}, { mode: 'shared' }],
    ] as const) {
      let isInside = true;
      let child: Promise<boolean> | undefined;
      const parent = call('p', outer, async () => {
        child = rig.locks.wrap(
          () => isInside,
          () => 'k',
          inner,
        )();
        await rig.sleep(10);
        isInside = false;
      });
      await finish(parent.then(() => child));
      expect(await child).toBe(false);
    }
  });

  it("keeps its request open for holdUntil: 'request'", async () => {
    const { rig, call, finish } = setUpTransactions();
    let child: Call | undefined;
    const request = rig.locks.scope(() =>
      call('p', {}, () => void (child = call('c', { holdUntil: 'request' }))),
    );
    expect(await finish(request.then(() => child))).toBe('+p -p +c -c');
  });

  it('rejects when its signal aborts, and leaves no share behind', async () => {
    const { rig, call, finish } = setUpTransactions();
    const abort = new AbortController();
    let outcome: unknown;
    const parent = call('p', {}, async () => {
      call('c', { signal: abort.signal }).catch((error: unknown) => (outcome = error));
      await rig.sleep(10);
      abort.abort('stop');
      await rig.sleep(10);
      expect(outcome).toBe('stop');
    });
    expect(await finish(parent)).toBe('+p -p');
  });

  it('starts at once with reentrant: true, or as a reader under a reader', async () => {
    for (const options of [{ reentrant: true }, { mode: 'shared' }] as const) {
      const { rig, call, finish } = setUpTransactions();
      const parent = call('p', options, () => (void call('c', options), rig.sleep(100)));
      expect(await finish(parent)).toBe('+p +c -c -p');
    }
  });

  it('warns once if a function that is not awaited awaits it, and it outlives its caller', async () => {
    const { rig, warnings, call, finish } = setUpTransactions();
    const helper = async (): Promise<void> => await call('c', {}, () => rig.sleep(100));
    for (let round = 0; round < 2; round++) {
      let child: Call | undefined;
      const parent = call('p', {}, () => {
        child = helper();
        return rig.sleep(10);
      });
      await finish(parent.then(() => child));
    }
    expect(warnings).toEqual([expect.stringMatching(/outlived the call around it.*transaction-rig/)]);
  });
});

it('only a nested call gets a Promise of a subclass', async () => {
  const { rig } = setUpTransactions();
  const isNative = (call: Call): boolean => Object.getPrototypeOf(call) === Promise.prototype;
  const outer = rig.locks.using('k', async () => {
    const calls = ['other', 'k'].map((key) => rig.locks.using(key, () => undefined));
    await Promise.all(calls);
    return calls.map(isNative);
  });
  expect([isNative(outer), ...(await outer)]).toEqual([true, true, false]);
});

describe('the wait of a nested call', () => {
  const NAMES = ['a', 'b', 'c'];

  it('does not run out while its siblings take their turns', async () => {
    const { rig, call, finish } = setUpTransactions();
    const slow = (name: string): Call => call(name, { wait: 20 }, () => rig.sleep(100));
    expect(await finish(call('p', {}, () => Promise.all(NAMES.map(slow))))).toBe('+p +a -a +b -b +c -c -p');
  });

  it('does not run out behind calls that share a permit through their transaction', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const slow = (name: string): Call => call(name, { wait: 20, permits: 2 }, () => rig.sleep(100));
    const order = await finish(transaction('A', () => Promise.all(NAMES.map(slow))));
    expect(order).toBe('+a -a +b -b +c -c commit A');
  });

  it('starts again whenever a sibling commits its transaction', async () => {
    const { transaction, call, finish } = setUpTransactions();
    const sibling = (name: string): Call => transaction(name, () => call(name, { wait: 70 }));
    const order = await finish(call('p', {}, () => Promise.all(NAMES.map(sibling))));
    expect(order).toBe('+p +a -a commit a +b -b commit b +c -c commit c -p');
  });

  it('is whole for its further keys', async () => {
    const { rig, call, finish } = setUpTransactions();
    const holder = call('h', {}, () => rig.sleep(115), ['l']);
    const siblings = (): Call =>
      Promise.all([call('a', {}, () => rig.sleep(100)), call('b', { wait: 20 }, undefined, ['k', 'l'])]);
    expect(await finish(holder, call('p', {}, siblings))).toContain('-a -h +b -b -p');
  });

  it('runs out if siblings want their keys in opposite orders', async () => {
    const { rig, call, finish } = setUpTransactions();
    const cross = (first: string, second: string): Call =>
      call(first, {}, () => rig.sleep(1).then(() => call(second, { wait: 20 }, undefined, [second])), [
        first,
      ]);
    const outcomes = rig.locks.using(['k', 'l'], () =>
      Promise.allSettled([cross('k', 'l'), cross('l', 'k')]),
    );
    await finish(outcomes);
    expect(await outcomes).toContainEqual({ status: 'rejected', reason: expect.any(LockTimeoutError) });
  });

  it('runs out behind a lease that its caller has acquired and not released', async () => {
    const { rig, call } = setUpTransactions();
    const parent = call('p', {}, async () => {
      await using _lease = await rig.locks.acquire('k');
      await call('c', { wait: 20 });
    });
    expect(await rig.failure(100, parent)).toBeInstanceOf(LockTimeoutError);
  });
});
