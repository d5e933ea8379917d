import { describe, expect, it } from '@jest/globals';
import { LockLostError, LockTimeoutError } from '../../lib/common/errors/errors.js';
import { dispatchDetached } from '../../lib/core/context/event-dispatch.js';
import { detached } from '../../lib/core/context/scope-storage.js';
import type { GuardOptions } from '../../lib/core/input/options.js';
import { changed, count, setUp } from '../support/apps/rig.js';
import { setUpTransactions } from '../support/apps/transaction-rig.js';

describe('in a transaction', () => {
  it('acquires a key once, and runs its calls one at a time until the commit', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const first = transaction('A', () => Promise.all([call('a'), call('b')]).then(() => call('c')));
    expect(await finish(first)).toBe('+a -a +b -b +c -c commit A');
    expect(count(rig.backend, 'release')).toBe(1);
  });

  it.each<
    [
      string,
      (body: () => Promise<unknown>, t: ReturnType<typeof setUpTransactions>) => Promise<unknown>,
      GuardOptions,
    ]
  >([
    ['at the top level', (body) => body(), {}],
    ['inside a lock on the key', (body, { rig }) => rig.locks.using('k', body), {}],
    [
      'inside a request that holds the key',
      (body, { rig }) => rig.locks.scope(body),
      { holdUntil: 'request' },
    ],
    ["with holdUntil: 'request' and no request", (body) => body(), { holdUntil: 'request' }],
  ])('keeps parallel transactions apart %s', async (_where, around, options) => {
    const t = setUpTransactions();
    const twice = (name: string) => t.transaction(name, () => t.call(name, options).then(() => t.call(name)));
    const order = await t.finish(around(() => Promise.all([twice('A'), twice('B')]), t));
    expect(order).toBe('+A -A +A -A commit A +B -B +B -B commit B');
    expect(t.warnings).toEqual([]);
  });

  it('does not let a single attempt wait for its turn behind a parallel call', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const attempt = async (): Promise<void> => {
      await rig.sleep(1);
      await expect(call('b', { wait: 0 })).rejects.toThrow(LockTimeoutError);
    };
    expect(await finish(transaction('A', () => Promise.all([call('a'), attempt()])))).toBe('+a -a commit A');
  });

  it('holds the key until the commit when the request ends first', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    let late!: Promise<void>;
    const request = rig.locks.scope(async () => {
      late = transaction('A', () => call('a', { holdUntil: 'request' }));
      await rig.sleep(20);
    });
    expect(
      await finish(
        request,
        late,
        rig.sleep(5).then(() => call('b')),
      ),
    ).toBe('+a -a commit A +b -b');
  });

  it('holds the key until the transactions on all connections have ended', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const other = {};
    const both = transaction('A', () =>
      Promise.all([transaction('B', () => call('b'), other), transaction('C', () => call('c'), other)]),
    );
    expect(
      await finish(
        both,
        rig.sleep(5).then(() => call('d')),
      ),
    ).toBe('+b -b commit B +c -c commit C commit A +d -d');
  });

  it('adds the missing keys of a later call, and runs calls that share a permit one at a time', async () => {
    const { transaction, call, finish } = setUpTransactions();
    const options = { permits: 2 };
    const work = () => Promise.all([call('a', options), call('b', options, undefined, ['k', 'l'])]);
    expect(await finish(transaction('A', work))).toBe('+a -a +b -b commit A');
  });

  it('runs parallel readers together', async () => {
    const { transaction, call, finish } = setUpTransactions();
    const read = (name: string): Promise<void> => call(name, { mode: 'shared' });
    const work = transaction('A', () => read('a').then(() => Promise.all([read('b'), read('c')])));
    expect(await finish(work)).toBe('+a -a +b +c -b -c commit A');
  });

  it("releases on return with holdUntil: 'return', unless a nested call needs the key", async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const work = transaction('A', async () => {
      await call('a', { holdUntil: 'return' });
      expect(rig.locks.gauges.held).toBe(0);
      await call('b', { holdUntil: 'return' }, () => call('c'));
      expect(rig.locks.gauges.held).toBe(1);
      await call('d', { holdUntil: 'return' });
    });
    expect(await finish(work)).toBe('+a -a +b +c -c -b +d -d commit A');
  });

  it('keeps a released lease of acquire() until the commit', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const work = transaction('A', async () => (await rig.locks.acquire('k')).release());
    expect(
      await finish(
        work,
        rig.sleep(5).then(() => call('b')),
      ),
    ).toBe('commit A +b -b');
  });

  it('treats a call that arrives or is granted after the commit like any other', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const holder = call('h', {}, () => rig.sleep(100));
    const late: Promise<void>[] = [];
    const work = transaction(
      'A',
      async () =>
        void late.push(
          call('a'),
          rig.sleep(200).then(() => call('b')),
        ),
    );
    expect(await finish(holder, work, ...late)).toBe('+h commit A -h +a -a +b -b');
  });

  it('does not run a later call after the lock was lost', async () => {
    const { rig, transaction, call } = setUpTransactions();
    const work = transaction('A', async () => {
      await call('a');
      await rig.locks.forceRelease('k');
      await rig.sleep(10);
      await call('b');
    });
    expect(await rig.failure(1_000, work)).toBeInstanceOf(LockLostError);
  });

  it('commits after a shutdown has revoked its lock', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const stopped = rig.sleep(20).then(() => rig.locks.stop());
    expect(
      await finish(
        transaction('A', () => call('a')),
        stopped,
      ),
    ).toBe('+a -a commit A');
  });

  it('does not share a key with a new transaction on the same connection', async () => {
    const { rig, transaction, call } = setUpTransactions();
    const work = transaction('A', () =>
      call('a').then(() => transaction('B', () => call('b', { wait: 20 }))),
    );
    expect(String(await rig.failure(1_000, work))).toContain('A suspended transaction around the caller');
  });

  it("makes a listener wait for its emitter's commit", async () => {
    const { transaction, call, finish } = setUpTransactions();
    let listener: Promise<void> | undefined;
    const emit = (): void => void (listener = dispatchDetached(() => call('l')));
    const work = transaction('A', () => call('a', {}, emit).then(() => call('b')));
    expect(await finish(work.then(() => listener))).toBe('+a -a +b -b commit A +l -l');
  });

  it('holds the lock of awaited listeners until the commit, and shares it with later calls', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const work = transaction('A', async () => {
      await dispatchDetached(() => call('l'));
      await detached(() => call('m'));
      await call('a');
    });
    expect(
      await finish(
        work,
        rig.sleep(5).then(() => call('b')),
      ),
    ).toBe('+l -l +m -m +a -a commit A +b -b');
  });

  it('admits a nested call while a listener of the same transaction waits', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    let listener: Promise<void> | undefined;
    const work = rig.locks.using('k', () =>
      transaction('A', () => {
        listener = dispatchDetached(() => call('l'));
        return call('a');
      }),
    );
    expect(await finish(work.then(() => listener))).toBe('+a -a commit A +l -l');
  });

  it('keeps later calls behind nested calls that outlive their parent', async () => {
    const { transaction, call, finish } = setUpTransactions();
    const work = transaction('A', async () => {
      await call('p', {}, () => void Promise.all([call('a'), call('b')]));
      await call('c');
    });
    expect((await finish(work)).replace(/.p /g, '')).toBe('+a -a +b -b +c -c commit A');
  });
});

describe('the advice of a timeout', () => {
  it('names the pool if the caller or the holder is in a transaction', async () => {
    const { rig, transaction, call, finish } = setUpTransactions();
    const timeout = async (holder: Promise<unknown>, waiter: () => Promise<unknown>): Promise<string> => {
      const error = await rig.failure(100, rig.sleep(5).then(waiter));
      await finish(holder);
      return String(error);
    };
    const slow = (): Promise<void> => rig.sleep(100);
    const waiter = (): Promise<void> => call('w', { wait: 20 });
    expect(await timeout(call('h', {}, slow), waiter)).not.toContain('pool');
    expect(await timeout(call('h', {}, slow), () => transaction('W', waiter))).toContain('pool');
    expect(
      await timeout(
        call('h', {}, () => transaction('H', slow)),
        waiter,
      ),
    ).toContain('pool');
  });
});

describe('scope()', () => {
  it('resolves only after the locks that it has kept are released', async () => {
    const rig = setUp({
      between: (backend) =>
        changed(backend, { release: (request) => rig.sleep(20).then(() => backend.release(request)) }),
    });
    const request = rig.locks.scope(() => rig.locks.using('k', { holdUntil: 'request' }, () => undefined));
    await rig.within(100, request);
    expect(await rig.locks.inspect('k')).toBeNull();
  });
});

describe('with reentrant: true', () => {
  it('runs the requests inside a lock one at a time, if they keep its key', async () => {
    const { rig, call, finish } = setUpTransactions();
    const request = (name: string): Promise<void> =>
      rig.locks.scope(() => call(name, { holdUntil: 'request', reentrant: true }));
    const work = rig.locks.using('k', () => Promise.all([request('a'), request('b')]));
    expect(await finish(work)).toBe('+a -a +b -b');
  });

  it('runs nested calls together if no request inside the lock keeps its key', async () => {
    const { rig, call, finish } = setUpTransactions();
    const both = (): Promise<unknown> =>
      Promise.all(['a', 'b'].map((name) => call(name, { reentrant: true })));
    const kept = { holdUntil: 'request' } as const;
    await finish(rig.locks.scope(() => rig.locks.using('k', kept, both)));
    expect(await finish(rig.locks.using('k', () => rig.locks.scope(both)))).toBe('+a +b -a -b +a +b -a -b');
  });
});
