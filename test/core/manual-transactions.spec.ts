import { describe, expect, it, jest } from '@jest/globals';
import { runAsHandler } from '../../lib/core/boundaries/handler-scope.js';
import {
  enableManualTransactions,
  adoptManualTransactions,
} from '../../lib/core/boundaries/manual-transaction.js';
import {
  activeTransactions,
  beginTransaction,
  currentTransaction,
  runTransaction,
} from '../../lib/core/boundaries/transaction-tracking.js';
import type { Transaction, TransactionOutcome } from '../../lib/core/boundaries/transaction.js';
import { dispatchDetached } from '../../lib/core/context/event-dispatch.js';
import type { EventLog } from '../../lib/core/telemetry/events.js';
import { HeldLease } from '../../lib/core/lease/lease.js';
import type { GuardOptions } from '../../lib/core/input/options.js';
import { trackTransaction } from '../../lib/core/context/transaction.js';
import { count, setUp } from '../support/apps/rig.js';

const DATABASE = { connection: {} };

enableManualTransactions();

/** A rig with manual transactions whose commit takes 50 ms, and a record of the order of events. */
function setUpManual({ notesStatements = true } = {}) {
  const rig = setUp();
  const log: string[] = [];
  const warnings: string[] = [];
  const warn = (message: string): void => void warnings.push(message);
  const ignore = (): void => undefined;
  const eventLog: EventLog = { warn, write: ignore, allWell: ignore, listenerThrew: ignore, close: ignore };
  Reflect.set(Reflect.get(rig.locks, 'events') as object, 'log', eventLog);
  async function beginInHelper(): Promise<Transaction> {
    await rig.sleep(1);
    return beginTransaction(DATABASE);
  }
  const call = (name: string, transaction?: Transaction, options: GuardOptions = {}): Promise<void> =>
    rig.locks.using('k', options, async () => {
      log.push(name);
      if (notesStatements) transaction?.noteStatement();
      await rig.sleep(10);
    });
  const commit = async (name: string, transaction: Transaction): Promise<void> => {
    await rig.sleep(50);
    log.push(`commit ${name}`);
    await transaction.end('committed');
  };
  const viaHelper = async (name: string, calls = 1, options?: GuardOptions): Promise<void> => {
    const transaction = await beginInHelper();
    try {
      for (let index = 0; index < calls; index++) await call(name, transaction, options);
    } finally {
      await commit(name, transaction);
    }
  };
  const direct = async (name: string, afterMs = 0): Promise<void> => {
    await rig.sleep(1);
    const transaction = beginTransaction(DATABASE);
    await rig.sleep(afterMs);
    await call(name, transaction);
    await commit(name, transaction);
  };
  const finish = async (...work: Promise<unknown>[]): Promise<string> => {
    await rig.within(1_000, Promise.all(work));
    expect(rig.locks.gauges.held).toBe(0);
    return log.join(', ');
  };
  const request = <T>(body: () => Promise<T>): Promise<T> => rig.locks.scope(body);
  return { rig, warnings, beginInHelper, call, commit, viaHelper, direct, finish, request };
}

describe.each([true, false])(
  'a transaction that a helper begins (statements reported: %s)',
  (notesStatements) => {
    it('keeps the lock of its request until the commit, and shares it with later calls', async () => {
      const { warnings, viaHelper, finish, request } = setUpManual({ notesStatements });
      const order = await finish(...['A', 'B'].map((name) => request(() => viaHelper(name, 2))));
      expect([order, warnings]).toEqual(['A, A, commit A, B, B, commit B', []]);
    });

    it('causes one warning outside a request, which names the helper', async () => {
      const { rig, warnings, viaHelper, finish } = setUpManual({ notesStatements });
      await rig.locks.start();
      await finish(viaHelper('A'), viaHelper('B'));
      expect(warnings).toEqual([
        expect.stringMatching(/"k" was released before.*\(at [^,]*transactions.spec.*locks.scope/),
      ]);
    });

    it('needs no warning if the lock comes first', async () => {
      const { rig, warnings, beginInHelper, commit, finish } = setUpManual({ notesStatements });
      const order = (key: string): Promise<void> =>
        rig.locks.using(key, async () => commit(key, await beginInHelper()));
      await finish(
        order('a'),
        order('a'),
        rig.sleep(5).then(() => rig.locks.using('b', () => undefined)),
      );
      expect(warnings).toEqual([]);
    });

    it('is kept apart from parallel work of its request that has its own transaction or none', async () => {
      const { rig, warnings, call, direct, finish, request } = setUpManual({ notesStatements });
      const plain = (): Promise<void> => rig.sleep(2).then(() => call('p'));
      const order = await finish(request(() => Promise.all([direct('A', 20), direct('B', 20), plain()])));
      expect([order, warnings]).toEqual(['p, A, commit A, B, commit B', []]);
    });
  },
);

describe('parallel transactions that helpers begin in one request', () => {
  it('get the lock one after the other', async () => {
    const { warnings, viaHelper, finish, request } = setUpManual();
    const order = await finish(request(() => Promise.all(['A', 'B', 'C'].map((name) => viaHelper(name)))));
    expect([order, warnings]).toEqual(['A, commit A, B, commit B, C, commit C', []]);
  });

  it('cause a warning if the library reports no statements', async () => {
    const { warnings, viaHelper, finish, request } = setUpManual({ notesStatements: false });
    await finish(request(() => Promise.all([viaHelper('A'), viaHelper('B')])));
    expect(warnings).toEqual([expect.stringContaining('Parallel transactions of one request')]);
  });

  it('admit a second call once the other transaction has ended', async () => {
    const { viaHelper, finish, request } = setUpManual();
    const order = await finish(request(() => Promise.all([viaHelper('A', 2), viaHelper('B', 0)])));
    expect(order).toBe('A, commit B, A, commit A');
  });

  it('time out with a remedy if a second call could belong to either', async () => {
    const { rig, viaHelper, request } = setUpManual();
    const both = request(() => Promise.allSettled([viaHelper('A', 2, { wait: 30 }), viaHelper('B')]));
    const [first, second] = await rig.within(1_000, both);
    expect(String(Reflect.get(first, 'reason'))).toContain('wrap each transaction in locks.scope()');
    expect(second.status).toBe('fulfilled');
  });
});

describe('a parallel branch without a transaction', () => {
  it.each(['in a helper', 'at once'])('warns if it shares the lock of one begun %s', async (begins) => {
    const { rig, warnings, beginInHelper, call, commit, finish, request } = setUpManual();
    const order = async (): Promise<void> => {
      const transaction = begins === 'at once' ? beginTransaction(DATABASE) : await beginInHelper();
      await call('A', transaction);
      await commit('A', transaction);
    };
    const plain = (options?: GuardOptions): Promise<void> =>
      rig.sleep(20).then(() => call('plain', undefined, options));
    expect(await finish(request(() => Promise.all([request(order), plain()])))).toBe('A, commit A, plain');
    await finish(request(() => Promise.all([order(), plain({ holdUntil: 'return' })])));
    expect(warnings).toEqual([]);
    await finish(request(() => Promise.all([order(), plain()])));
    expect(warnings).toEqual([expect.stringMatching(/shared the lock "k".*none of its statements/)]);
  });

  it('does not warn for a nested call or a bare lease, or before the transaction has used the key', async () => {
    const { rig, warnings, beginInHelper, call, commit, finish, request } = setUpManual();
    const order = async (): Promise<void> => {
      const transaction = await beginInHelper();
      await call('before');
      await call('before');
      await call('A', transaction);
      await rig.locks.using('k', () => call('nested').then(() => transaction.noteStatement()));
      const lease = await rig.locks.acquire('k');
      transaction.noteStatement();
      await lease.release();
      await commit('A', transaction);
    };
    await finish(request(order));
    expect(warnings).toEqual([]);
  });
});

describe('the transaction of a helper', () => {
  it("makes a listener wait for the commit, and keeps the lock of an awaited listener's statements", async () => {
    const { rig, beginInHelper, call, commit, finish, request } = setUpManual();
    let listener: Promise<void> | undefined;
    const work = request(async () => {
      const transaction = await beginInHelper();
      await dispatchDetached(() => call('awaited', transaction));
      await rig.sleep(20);
      await call('A', transaction);
      listener = dispatchDetached(() => call('listener'));
      await commit('A', transaction);
    });
    const other = rig.sleep(5).then(() => call('other'));
    expect(
      await finish(
        work.then(() => listener),
        other,
      ),
    ).toBe('awaited, A, commit A, other, listener');
  });

  it('is not assumed for a transaction that only its own listener has used', async () => {
    const { rig, call, commit, finish, request } = setUpManual();
    const emitter = async (): Promise<void> => {
      await rig.sleep(1);
      const transaction = beginTransaction(DATABASE);
      await dispatchDetached(() => call('listener', transaction));
      await commit('A', transaction);
    };
    const beside = (): Promise<unknown> =>
      rig.sleep(20).then(() => Promise.all([call('plain'), dispatchDetached(() => call('detached'))]));
    const order = await finish(request(() => Promise.all([emitter(), beside()])));
    expect(order).toBe('listener, commit A, plain, detached');
  });

  it('keeps the lock of detached work that uses it, also if it began under another lock', async () => {
    const { rig, beginInHelper, call, commit, finish, request } = setUpManual();
    const order = async (): Promise<void> => {
      const transaction = await beginInHelper();
      await dispatchDetached(() => call('listener', transaction));
      await commit('A', transaction);
    };
    const other = rig.sleep(5).then(() => call('other'));
    expect(
      await finish(
        request(() => rig.locks.using('x', order)),
        other,
      ),
    ).toBe('listener, commit A, other');
  });

  it('keeps the lock of a call that has used only the transaction of another database', async () => {
    const { rig, beginInHelper, call, commit, finish, request } = setUpManual();
    const work = request(async () => {
      const used = await beginInHelper();
      const unused = await rig.sleep(1).then(() => beginTransaction({ connection: {} }));
      await call('a', used);
      await commit('used', used);
      await commit('unused', unused);
    });
    const other = rig.sleep(5).then(() => call('other'));
    expect(await finish(work, other)).toBe('a, commit used, commit unused, other');
  });

  it('does not keep the lock of a callback transaction that begins after it', async () => {
    const { rig, beginInHelper, call, commit, finish, request } = setUpManual();
    const work = request(async () => {
      const transaction = await beginInHelper();
      await runTransaction(DATABASE, (one) => one.run({}, () => call('inner')));
      await commit('A', transaction);
    });
    const other = rig.sleep(5).then(() => call('other'));
    expect(await finish(work, other)).toBe('inner, other, commit A');
  });

  it('does not keep the locks of a parallel call, if it began under another lock', async () => {
    const { rig, beginInHelper, call, commit, finish, request } = setUpManual();
    const owner = (): Promise<void> => rig.locks.using('x', async () => commit('A', await beginInHelper()));
    const parallel = (): Promise<void> =>
      rig.locks.using('y', () => rig.sleep(2).then(() => call('parallel')));
    const other = rig.sleep(5).then(() => call('other'));
    const work = request(() => Promise.all([owner(), parallel()]));
    expect(await finish(work, other)).toBe('parallel, other, commit A');
  });

  it('does not keep the locks of a request that has not received its client', async () => {
    const { rig, beginInHelper, call, commit, finish, request } = setUpManual();
    const owner = beginInHelper().then((transaction) => {
      transaction.client = {};
      return commit('A', transaction);
    });
    const stranger = request(async () => {
      await rig.sleep(2);
      adoptManualTransactions(() => new Set([{}]));
      await call('stranger');
    });
    const other = rig.sleep(5).then(() => call('other'));
    expect(await finish(owner, stranger, other)).toBe('stranger, other, commit A');
  });

  it('is the current one at once, and active after its first statement', async () => {
    const { beginInHelper, finish, request } = setUpManual();
    const work = request(async () => {
      const transaction = await beginInHelper();
      expect([currentTransaction() === transaction, activeTransactions().length]).toEqual([true, 0]);
      transaction.noteStatement();
      expect(activeTransactions()[0]).toBe(transaction);
      await transaction.end('committed');
      expect(currentTransaction()).toBeUndefined();
    });
    await finish(work);
  });
});

describe('a manual transaction that outlives its request', () => {
  it.each(['request', 'handler'])('warns once, and keeps its lock until it ends (%s)', async (kind) => {
    const { rig, warnings, call, request } = setUpManual();
    async function forgetRollback(): Promise<Transaction> {
      const transaction = beginTransaction(DATABASE);
      await call('A', transaction);
      return transaction;
    }
    const transaction = await rig.within(100, (kind === 'request' ? request : runAsHandler)(forgetRollback));
    await rig.clock.advance(600_000);
    expect(warnings).toEqual([
      expect.stringMatching(/"k" is still open after.*It began at [^,]*transactions.spec/),
    ]);
    expect(rig.locks.gauges.held).toBe(1);
    await transaction.end('rolled-back');
    expect(rig.locks.gauges.held).toBe(0);
  });

  it('does not warn if its commit was in flight', async () => {
    const { rig, warnings, call, commit, finish, request } = setUpManual();
    const work = request(async () => {
      const transaction = beginTransaction(DATABASE);
      await call('A', transaction);
      void commit('A', transaction);
    });
    await finish(work, rig.sleep(900));
    expect(warnings).toEqual([]);
  });
});

describe('a tracked transaction', () => {
  const failing = (): Promise<never> => Promise.reject(new Error('planned'));

  it.each<[TransactionOutcome, () => Promise<unknown>, () => Promise<unknown>]>([
    ['committed', async () => 1, async () => 1],
    ['rolled-back', failing, async () => 1],
    ['unknown', async () => 1, failing],
  ])('reports the outcome %s before it releases its locks', async (expected, work, commit) => {
    const { rig, call } = setUpManual();
    const seen: unknown[] = [];
    const done = trackTransaction(
      { ...DATABASE, transaction: (run) => run({}).finally(commit) },
      async () => {
        currentTransaction()?.onOutcome(async (outcome) => {
          await rig.sleep(5);
          seen.push(outcome, rig.locks.gauges.held);
        });
        await call('a');
        await work();
      },
    );
    await rig.within(100, Promise.allSettled([done]));
    expect([...seen, rig.locks.gauges.held]).toEqual([expected, 1, 0]);
  });

  it.each(['itself', 'a library beneath it'])(
    'that %s retries is rolled back, and then keeps the lock until its commit',
    async (retrier) => {
      const { rig, call, finish } = setUpManual();
      const seen: unknown[] = [];
      const work = async (): Promise<void> => {
        currentTransaction()?.onOutcome((outcome) => void seen.push(outcome, rig.locks.gauges.held));
        await call('attempt');
      };
      const done = runTransaction(DATABASE, async (one) => {
        for (const outcome of ['rolled-back', 'committed'] as const) {
          const beneath = retrier === 'itself' ? undefined : beginTransaction({ connection: {} });
          await one.run({}, work);
          await beneath?.end(outcome);
          if (beneath) seen.push(rig.locks.gauges.held);
        }
      });
      await finish(done);
      const released = retrier === 'itself' ? [] : [0];
      expect(seen).toEqual(['rolled-back', 1, ...released, 'committed', 1, ...released]);
    },
  );

  it('keeps its first outcome, and so do its savepoints', async () => {
    const transaction = beginTransaction(DATABASE);
    const outcomes: string[] = [];
    const savepoint = transaction.savepoint();
    transaction.onOutcome((outcome) => void outcomes.push(outcome));
    await savepoint.end('released');
    await savepoint.end('rolled-back');
    await transaction.end('rolled-back');
    await transaction.end('committed');
    expect([outcomes, transaction.outcome]).toEqual([['rolled-back'], 'rolled-back']);
  });

  it('shares its locks with a manual transaction that begins inside it', async () => {
    const { call, commit, finish } = setUpManual();
    const inside = async (): Promise<void> => {
      await call('outer');
      const manual = beginTransaction(DATABASE);
      await call('inner', manual);
      await commit('manual', manual);
    };
    expect(await finish(runTransaction(DATABASE, (one) => one.run({}, inside)))).toBe(
      'outer, inner, commit manual',
    );
  });

  it('stays synchronous', () => {
    expect(runTransaction(DATABASE, (call) => call.run({}, () => activeTransactions().length))).toBe(1);
  });

  it('is one transaction across layers, so a commit hook of the lowest can lock its key', async () => {
    const { call, commit, finish } = setUpManual();
    const transaction = async <T>(work: (client: object) => Promise<T>): Promise<T> => {
      const lowest = beginTransaction({ connection: {} });
      const result = await work({});
      await commit('A', lowest);
      await call('hook');
      return result;
    };
    expect(await finish(trackTransaction({ ...DATABASE, transaction }, () => call('a')))).toBe(
      'a, commit A, hook',
    );
  });

  it('reports the rollback of a savepoint to the listeners inside it', async () => {
    const transaction = beginTransaction(DATABASE);
    const seen: string[] = [];
    const listen = (name: string): void =>
      transaction.onOutcome((outcome) => void seen.push(`${name} ${outcome}`));
    const released = transaction.savepoint();
    listen('kept');
    await released.end('released');
    const undone = transaction.savepoint();
    listen('undone');
    await undone.end('rolled-back');
    await transaction.end('committed');
    expect(seen).toEqual(['undone rolled-back', 'kept committed']);
  });

  it('warns of a snapshot that predates a new key', async () => {
    const { rig, warnings, call, finish } = setUpManual();
    const run = (isStale: boolean): Promise<void> =>
      runTransaction(DATABASE, (one) => {
        one.transaction.mayHaveStaleSnapshot = () => isStale;
        return one.run({}, () => call('a'));
      });
    const snapshots = (): string[] => warnings.filter((line) => line.includes('reads from a snapshot'));
    await finish(
      run(false),
      rig.locks.using('k', () => run(true)),
    );
    expect(snapshots()).toEqual([]);
    await finish(run(true), run(true));
    expect(snapshots()).toHaveLength(1);
  });

  it('warns if a lock ends early because its client has left the callback', async () => {
    const { rig, warnings, call, finish } = setUpManual();
    const escape = (): Promise<Transaction> =>
      new Promise((resolve) => {
        void runTransaction(DATABASE, (one) => one.run({}, () => (resolve(one.transaction), rig.sleep(100))));
      });
    const lockFirst = async (): Promise<void> => {
      await call('lock first', await escape());
      await rig.sleep(100);
    };
    await finish(rig.locks.using('k', lockFirst));
    await finish(call('intended', await escape(), { holdUntil: 'return' }));
    expect(warnings).toEqual([]);
    await finish(call('a', await escape()), rig.sleep(200));
    expect(warnings).toEqual([expect.stringMatching(/used outside its callback.*transactions.spec/)]);
  });

  it('does work in proportion to its keys', async () => {
    const { rig } = setUpManual();
    const keys = Array.from({ length: 400 }, (_, index) => `k${index}`);
    // Each distinct map is a copy of all keys of a lease.
    const reads = jest.spyOn(HeldLease.prototype, 'holdsByKey', 'get');
    const work = trackTransaction({ ...DATABASE, transaction: (run) => run({}) }, async () => {
      await rig.locks.using(keys, () => undefined);
      await rig.locks.using(keys, () => rig.locks.using(keys, () => undefined));
    });
    await rig.within(1_000, work);
    const copies = new Set(reads.mock.results.map(({ value }) => value)).size;
    reads.mockRestore();
    expect(copies).toBeLessThan(20);
  });

  it('does not make a call wait behind its own listener, which waits for the end of the request', async () => {
    const { rig, call, finish, request } = setUpManual();
    const inTransaction = (work: () => Promise<void>): Promise<void> =>
      trackTransaction({ ...DATABASE, transaction: (run) => run({}) }, work);
    let listener: Promise<void> | undefined;
    const emitThenCall = (): Promise<void> => {
      listener = dispatchDetached(() => call('listener'));
      return rig.sleep(1).then(() => call('emitter', undefined, { wait: 500 }));
    };
    const elsewhere = rig.locks.using('k', () => rig.sleep(20));
    const retainInRequest = (): Promise<void> => call('sibling', undefined, { holdUntil: 'request' });
    const handled = request(() => Promise.all([retainInRequest, emitThenCall].map(inTransaction)));
    expect(
      await finish(
        elsewhere,
        handled.then(() => listener),
      ),
    ).toBe('sibling, emitter, listener');
  });

  it('asks the server once for parallel calls on one key', async () => {
    const { rig, call, finish } = setUpManual();
    const work = () => Promise.all(['a', 'b', 'c'].map((name) => call(name)));
    expect(await finish(trackTransaction({ ...DATABASE, transaction: (run) => run({}) }, work))).toBe(
      'a, b, c',
    );
    expect(count(rig.backend, 'claim', 'abandon')).toBe(1);
  });
});
