/** The columns of the table: ways to combine a transaction with a locked increment. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { trackTransaction, type LockService } from '../../../../lib/index.js';
import { trackedTransactionOf } from '../../../../lib/runtime/transaction-option.js';
import { Gate } from '../../../support/gate.js';
import { LOSS_SHAPES } from './loss-shapes.js';
import { SNAPSHOT_SHAPES } from './snapshot-shapes.js';
import type { Client, Isolation, ManualTx, Tx, Work } from './client.js';

export interface Tools extends Required<Client> {
  readonly locks: LockService;
  /** Runs the body in a `@Locked` method. */
  readonly locked: (body: () => PromiseLike<unknown>) => Promise<void>;
  /** Increments in that method, and records the outcome that its transaction reports. */
  readonly add: (tx: Tx) => Promise<void>;
  /** Pushes with `transaction: true`. */
  readonly push: () => Promise<unknown>;
  readonly untilWarned: () => Promise<void>;
  /** Makes MongoDB fail the next commands of that name. */
  readonly failNext: (command: string, times: number, failure: object) => Promise<unknown>;
}

/** Long enough for the next holder to read, if the lock had been released. */
const restOfTheWork = (): Promise<void> => sleep(8);

function decline(): never {
  throw new Error('declined');
}

/** A shape whose body runs in the callback form. */
const inCallback =
  (body: (tx: Required<Tx>, tools: Tools) => PromiseLike<unknown>, isolation?: Isolation) =>
  (tools: Tools): PromiseLike<unknown> =>
    tools.transaction(async (tx) => {
      await body(tx as Required<Tx>, tools);
      await restOfTheWork();
    }, isolation);

const readThenAdd = async (tx: Tx, { add }: Tools): Promise<void> => {
  await tx.readCustomer();
  await add(tx);
};

async function finish(tx: ManualTx, { add }: Tools): Promise<void> {
  await add(tx);
  await restOfTheWork();
  await tx.commit();
}

/** Awaits first, as `runner.connect()` does, so that the transaction begins in an async context of its own. */
async function beginInHelper({ begin }: Tools): Promise<ManualTx> {
  await sleep(1);
  return begin();
}

/** Makes a locked call and a once-per-key call while the operation's transaction is open, and then fails the operation. */
async function callBeside(
  operation: (hook: Work) => PromiseLike<unknown>,
  { locks, locked }: Tools,
): Promise<void> {
  const [begun, finished] = [new Gate(), new Gate()];
  const running = operation(async () => {
    begun.open();
    await finished.opened;
    decline();
  });
  await Promise.race([begun.opened, running]);
  const key = randomUUID();
  await locked(async () => undefined);
  await locks.once(key, { within: '1h' }, () => undefined);
  const seen = [await locks.inspect('stock'), (await locks.inspectOnce(key))?.state];
  finished.open();
  await assert.rejects(async () => running, /declined/);
  assert.deepEqual(seen, [null, 'done']);
}

export const SHAPES = {
  ...LOSS_SHAPES,
  ...SNAPSHOT_SHAPES,
  'lock, then transaction': (tools) => tools.locked(() => inCallback(readThenAdd)(tools)),
  'transaction, then lock': inCallback((tx, { add }) => add(tx)),
  'parallel calls': inCallback((tx, { add }) => Promise.all([add(tx), add(tx)])),
  rollback: inCallback((tx, { add }) => add(tx).then(decline)),
  'read before the lock': inCallback(readThenAdd),
  'read before the lock, read committed': inCallback(readThenAdd, 'read committed'),
  'read before the lock, repeatable read': inCallback(readThenAdd, 'repeatable read'),
  'read before the lock, serializable': inCallback(readThenAdd, 'serializable'),
  'inside trackTransaction': ({ transaction, add }) =>
    trackTransaction<Tx, void>(
      {
        connection: transaction,
        transaction: async <T>(run: (tx: Tx) => Promise<T>) => (await transaction(run)) as T,
      },
      (tx) => add(tx).then(restOfTheWork),
    ),
  'callback that hands its transaction out': async (tools) => {
    const finished = new Gate();
    let committed!: PromiseLike<unknown>;
    const tx = await new Promise<Tx>((handOut) => {
      committed = tools.transaction(async (open) => {
        handOut(open);
        await finished.opened;
      });
    });
    await tools
      .add(tx)
      .then(restOfTheWork)
      .finally(() => finished.open());
    await committed;
  },
  'outer transaction used inside an inner one': inCallback((outer, { transaction, locked }) =>
    transaction(() => locked(outer.increment)),
  ),

  savepoint: inCallback((tx, { add }) => tx.savepoint(add)),
  'savepoint that rolls back': inCallback(async (tx, { add }) => {
    await tx
      .savepoint((nested) => add(nested).then(() => nested.query!('SELECT missing')))
      .catch(() => undefined);
    await add(tx);
  }),
  'commit hook that locks': inCallback(async (tx, { add, locked }) => {
    await add(tx);
    tx.afterEnd(() => locked(async () => undefined));
  }),
  'rollback hook that locks': inCallback(async (tx, { add, locked }) => {
    await add(tx);
    tx.afterEnd(() => locked(async () => undefined));
    decline();
  }),

  'swallowed error': inCallback(async (tx, { add }) => {
    await add(tx);
    await tx.query('SELECT missing').then(undefined, () => undefined);
  }),
  'refused commit': inCallback((tx, { add }) =>
    add(tx).then(() => tx.query('INSERT INTO deferred VALUES (1), (1)')),
  ),
  'connection lost in the commit': inCallback((tx, { add }) =>
    add(tx).then(() => tx.query('INSERT INTO fatal VALUES (1)')),
  ),
  'retried callback': async (tools) => {
    await tools.failNext('update', 1, { errorCode: 112, errorLabels: ['TransientTransactionError'] });
    await inCallback((tx, { add }) => add(tx))(tools);
  },
  'retried commit': async (tools) => {
    await tools.failNext('commitTransaction', 1, {
      errorCode: 8,
      errorLabels: ['UnknownTransactionCommitResult'],
    });
    await inCallback((tx, { add }) => add(tx))(tools);
  },

  'library-owned, with a lock in its hook': async ({ operations, add }) => {
    for (const operation of operations) await operation((tx) => add(tx).then(restOfTheWork));
  },
  'library-owned, beside unrelated calls': async (tools) => {
    for (const operation of tools.operations) await callBeside(operation, tools);
  },
  'retried callback, beside unrelated calls': async (tools) => {
    await tools.failNext('update', 1, { errorCode: 112, errorLabels: ['TransientTransactionError'] });
    await callBeside((hook) => tools.transaction((tx) => tx.increment().then(() => hook(tx))), tools);
  },
  'timeout while the callback hangs': async ({ withTimeout, locks }) => {
    const [locked, finished] = [new Gate(), new Gate()];
    const hanging = withTimeout(500, async () => {
      await locks.using('stock', () => undefined);
      await locks.using('running', () => (locked.open(), finished.opened));
    });
    await Promise.race([locked.opened, hanging]);
    const running = await locks
      .using('stock', { wait: '20s' }, () => locks.inspect('running'))
      .finally(() => finished.open());
    await assert.rejects(async () => hanging, /expired transaction/);
    assert.equal(running?.holders.length, 1);
  },
  'objects of the transaction and its savepoint': inCallback(async (tx: Tx) => {
    const tracked = trackedTransactionOf(tx.object!);
    assert.ok(tracked);
    await tx.savepoint?.(async (nested) => assert.ok(trackedTransactionOf(nested.object!) === tracked));
  }),

  push: inCallback((tx, { add, push }) => add(tx).then(push)),
  'push that rolls back': inCallback((tx, { add, push }) => add(tx).then(push).then(decline)),

  manual: async (tools) => finish(await tools.begin(), tools),
  'manual, with a read before the lock': async (tools) => {
    const tx = await tools.begin();
    await tx.readCustomer();
    await finish(tx, tools).catch(() => tx.rollback());
  },
  'manual rollback with a push': async ({ begin, add, push }) => {
    const tx = await begin();
    await add(tx).then(tx.query && push);
    await tx.rollback();
  },
  'manual commit hook that locks': async (tools) => {
    const tx = await tools.begin();
    tx.afterEnd!(() => tools.locked(async () => undefined));
    await finish(tx, tools);
  },
  'begin helper': async (tools) => finish(await beginInHelper(tools), tools),
  'begin helper outside a request': async (tools) => {
    const tx = await beginInHelper(tools);
    await finish(tx, tools).catch(() => tx.rollback());
  },
  'lock, then a commit that is not awaited': async (tools) => {
    let committed: PromiseLike<unknown> | undefined;
    await tools.locked(async () => {
      const tx = await beginInHelper(tools);
      await tx.increment();
      await tx.delayCommit();
      committed = tx.commit();
    });
    await committed?.then(undefined, () => undefined);
  },
  'lock, then a commit that is awaited': (tools) =>
    tools.locked(async () => {
      const tx = await beginInHelper(tools);
      await tx.increment();
      await tx.commit();
    }),
  'once per key, with a refused commit that is not awaited': async ({ locks, begin }) => {
    const key = randomUUID();
    let refused: PromiseLike<unknown> | undefined;
    await locks.once(key, { within: '1h' }, async () => {
      const tx = await begin();
      await tx.query!('INSERT INTO deferred VALUES (1), (1)');
      refused = tx.commit().then(undefined, () => tx.rollback().then(undefined, () => undefined));
    });
    await refused;
    assert.equal(await locks.inspectOnce(key), null);
  },
  'forgotten rollback': async ({ begin, add, untilWarned }) => {
    const tx = await begin();
    await add(tx);
    void untilWarned().then(tx.terminate);
  },
} satisfies Record<string, (tools: Tools) => PromiseLike<unknown>>;

export type ShapeName = keyof typeof SHAPES;
