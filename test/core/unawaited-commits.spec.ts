import { describe, expect, it } from '@jest/globals';
import { endCommit, runCommit, watchForLateCommit } from '../../lib/core/boundaries/pending-commit.js';
import { enableManualTransactions } from '../../lib/core/boundaries/manual-transaction.js';
import { beginTransaction } from '../../lib/core/boundaries/transaction-tracking.js';
import type { Transaction } from '../../lib/core/boundaries/transaction.js';
import { detached } from '../../lib/core/context/scope-storage.js';
import type { GuardOptions } from '../../lib/core/input/options.js';
import { setUp } from '../support/apps/rig.js';

const DATABASE = { connection: {} };

enableManualTransactions();

/** A rig whose commits call a hook after 10 ms and end 40 ms later, and a record of the order of events. */
function setUpCommits() {
  const rig = setUp();
  const log: string[] = [];
  const warnings: string[] = [];
  const ignore = (): void => undefined;
  const warn = (message: string): void => void warnings.push(message);
  const eventLog = { warn, write: ignore, allWell: ignore, listenerThrew: ignore, close: ignore };
  Reflect.set(Reflect.get(rig.locks, 'events') as object, 'log', eventLog);
  const begin = async (): Promise<Transaction> => {
    await rig.sleep(1);
    return beginTransaction(DATABASE);
  };
  const commit = (transaction: Transaction, hook?: () => Promise<unknown>): Promise<void> =>
    runCommit(transaction, async () => {
      await rig.sleep(10);
      await hook?.();
      await rig.sleep(40);
      log.push('commit');
      await transaction.end('committed');
    });
  const write = async (hook?: () => Promise<unknown>): Promise<void> => void commit(await begin(), hook);
  const read = (name = 'read', options: GuardOptions = {}): Promise<unknown> =>
    rig.locks.using('k', options, () => log.push(name));
  const finish = async (work: () => Promise<unknown>): Promise<string> => {
    await rig.within(
      1_000,
      rig.locks.scope(work).then(() => rig.sleep(100)),
    );
    expect(rig.locks.gauges.held).toBe(0);
    return log.join(', ');
  };
  return { rig, locks: rig.locks, log, warnings, begin, commit, write, read, finish };
}

type Tools = ReturnType<typeof setUpCommits>;

/** Each calls commit under the lock without awaiting it, and then wants the key again. */
const SHAPES: [string, (tools: Tools) => Promise<unknown>][] = [
  ['a locked call', ({ locks, write, read }) => locks.using('k', () => write()).then(() => read())],
  [
    'the outer of two locked calls',
    ({ locks, write, read }) =>
      locks.using('k', () => locks.using('inner', { holdUntil: 'return' }, () => write())).then(() => read()),
  ],
  [
    'a request that keeps the lock',
    async ({ locks, write, read }) => {
      await locks.scope(() =>
        locks.using('k', { holdUntil: 'request' }, () => undefined).then(() => write()),
      );
      await read();
    },
  ],
];

describe.each(SHAPES)('a commit that is not awaited by %s', (_, shape) => {
  it('keeps the lock until it has ended', async () => {
    const tools = setUpCommits();
    expect([await tools.finish(() => shape(tools)), tools.warnings]).toEqual(['commit, read', []]);
  });
});

describe('a commit that is not awaited', () => {
  it('keeps out the next call of a request that still has the lock', async () => {
    const { locks, write, read, finish } = setUpCommits();
    const order = await finish(() =>
      locks.using('k', { holdUntil: 'request' }, () => write()).then(() => read()),
    );
    expect(order).toBe('commit, read');
  });

  it('keeps out the next nested call', async () => {
    const { locks, write, read, finish } = setUpCommits();
    const order = await finish(() =>
      locks.using('k', () => locks.using('k', () => write()).then(() => read())),
    );
    expect(order).toBe('commit, read');
  });

  it('shares the lock with its own hook', async () => {
    const { locks, write, read, finish } = setUpCommits();
    const order = await finish(() => locks.using('k', () => write(() => read('hook'))).then(() => read()));
    expect(order).toBe('hook, commit, read');
  });

  it('shares the lock with a hook that already waits for it', async () => {
    const { rig, locks, write, read, finish } = setUpCommits();
    const work = () => write(() => detached(() => read('hook'))).then(() => rig.sleep(20));
    expect(await finish(() => locks.using('k', work).then(() => read()))).toBe('hook, commit, read');
  });

  it('releases a read lock with a warning, so that its hook can acquire the key exclusively', async () => {
    const { locks, warnings, write, read, finish } = setUpCommits();
    const work = () => write(() => read('hook', { holdUntil: 'return' }));
    expect(await finish(() => locks.using('k', { mode: 'shared' }, work))).toBe('hook, commit');
    expect(warnings[0]).toMatch(/"k" was released before.*Await the commit/);
  });

  it('releases the lock if it fails and leaves the transaction open', async () => {
    const { rig, locks, log, begin, read, finish } = setUpCommits();
    const order = await finish(async () => {
      const transaction = await locks.using('k', async () => {
        const begun = await begin();
        void runCommit(begun, () => rig.sleep(10).then(() => (log.push('failure'), endCommit(begun))));
        return begun;
      });
      await read('read', { holdUntil: 'return' });
      await transaction.end('rolled-back');
    });
    expect(order).toBe('failure, read');
  });
});

describe('the lock is released at once and in silence', () => {
  it('after a commit that is awaited', async () => {
    const { locks, warnings, begin, commit, finish } = setUpCommits();
    await finish(async () => {
      await locks.using('k', async () => commit(await begin()));
      expect(locks.gauges.held).toBe(0);
    });
    expect(warnings).toEqual([]);
  });

  it('during the commit of a parallel branch', async () => {
    const { rig, locks, warnings, begin, commit, finish } = setUpCommits();
    const save = async () => {
      const transaction = await begin();
      transaction.noteStatement();
      await commit(transaction);
    };
    const synchronize = async () => {
      const lease = await locks.acquire('k');
      await rig.sleep(20);
      await lease.release();
      expect(locks.gauges.held).toBe(0);
    };
    await finish(() => Promise.all([save(), synchronize()]));
    expect(warnings).toEqual([]);
  });

  it('if the transaction is merely still open', async () => {
    const { locks, warnings, begin, commit, finish } = setUpCommits();
    await finish(async () => {
      const transaction = await locks.using('k', begin);
      expect(locks.gauges.held).toBe(0);
      await commit(transaction);
    });
    expect(warnings).toEqual([]);
  });

  it.each<[string, (tools: Tools) => Promise<unknown>]>([
    [
      "with holdUntil: 'return'",
      ({ locks, write }) => locks.using('k', { holdUntil: 'return' }, () => write()),
    ],
    ['if the transaction is detached', ({ locks, write }) => locks.using('k', () => detached(() => write()))],
  ])('%s', async (_, call) => {
    const tools = setUpCommits();
    const order = await tools.finish(() =>
      call(tools).then(() => tools.read('read', { holdUntil: 'return' })),
    );
    expect([order, tools.warnings]).toEqual(['read, commit', []]);
  });
});

describe('a commit that is seen late', () => {
  it.each([
    ['warns if the call that started it has ended', false, [expect.stringMatching(/"k".*Await the commit/)]],
    ['is silent if the call awaits it', true, []],
  ])('%s', async (_, isAwaited, expected) => {
    const { rig, locks, warnings, begin, commit, finish } = setUpCommits();
    await finish(() =>
      locks.using('k', async () => {
        const transaction = await begin();
        const report = watchForLateCommit();
        const committed = rig.sleep(5).then(() => (report(), commit(transaction)));
        if (isAwaited) await committed;
      }),
    );
    expect(warnings).toEqual(expected);
  });
});

describe('a commit that is seen late, in a request that keeps the lock', () => {
  it.each([
    ['warns if the request has ended', 'unawaited', [expect.stringMatching(/"k".*Await the commit/)]],
    ['is silent if the request awaits it', 'awaited', []],
    ['is silent if it is detached', 'detached', []],
  ])('%s', async (_, form, expected) => {
    const { rig, locks, warnings, begin, commit, finish } = setUpCommits();
    const start = async (): Promise<void> => {
      const transaction = await begin();
      const report = watchForLateCommit();
      const committed = rig.sleep(5).then(() => (report(), commit(transaction)));
      if (form === 'awaited') await committed;
    };
    await finish(async () => {
      await locks.using('k', { holdUntil: 'request' }, () => undefined);
      await (form === 'detached' ? detached(start) : start());
    });
    expect(warnings).toEqual(expected);
  });
});
