/** The columns of the table in which a MySQL transaction runs statements before its lock. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import type { EntityManager } from 'typeorm';
import type { Tx, Work } from './client.js';
import { admin } from './database.js';
import type { Tools } from './shapes.js';

const REFUSED = /"stock" was not sent, because its transaction took a REPEATABLE READ snapshot/;

type Ticket = { id: string; n: number };

const afterRead =
  (body: (tx: Required<Tx>, tools: Tools) => PromiseLike<unknown>) =>
  (tools: Tools): PromiseLike<unknown> =>
    tools.transaction(async (tx) => {
      await tx.readCustomer();
      await body(tx as Required<Tx>, tools);
    });

/** Runs the work in a transaction that names no level, on a connection whose session has the given one. */
async function withSessionLevel({ transaction }: Tools, level: string, work: Work): Promise<void> {
  const changed = new Set<string>();
  const idOf = async (tx: Tx): Promise<string> =>
    String((await tx.query!('SELECT CONNECTION_ID() AS id'))[0]?.['id']);
  // A pool may rotate its connections. The level of a session applies from its next transaction on.
  const state = { hasRun: false };
  while (!state.hasRun || changed.size > 0) {
    await transaction(async (tx) => {
      const id = await idOf(tx);
      if (changed.delete(id)) {
        if (!state.hasRun) await work(tx);
        state.hasRun = true;
        await tx.query!('SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ');
      } else if (!state.hasRun) {
        changed.add(id);
        await tx.query!(`SET SESSION TRANSACTION ISOLATION LEVEL ${level}`);
      }
    });
  }
}

export const SNAPSHOT_SHAPES = {
  'read before the lock, read committed by default': (tools) =>
    withSessionLevel(tools, 'READ COMMITTED', async (tx) => {
      await tx.readCustomer();
      await tools.locked(tx.increment);
    }),
  'model read under the lock': afterRead(async (tx, { locked }) => {
    await assert.rejects(locked(tx.readCustomer), REFUSED);
    // The caller's own reads are not under the lock.
    await tx.readCustomer();
  }),
  'read before the lock, and a locking read under it': afterRead((tx, { locked }) =>
    locked(async () => {
      const [row] = await tx.query('SELECT n FROM stock FOR UPDATE');
      await tx.query(`UPDATE stock SET n = ${Number(row?.['n']) + 1}`);
    }),
  ),
  'no snapshot before the lock': ({ transaction, add }) =>
    transaction(async (tx) => {
      await tx.query!(`INSERT INTO visit VALUES ('${randomUUID()}')`);
      await tx.query!('SELECT id FROM customer LOCK IN SHARE MODE');
      await tx.query!('SELECT 1');
      await add(tx);
    }),
  'read before locks that are not refused': afterRead(async (tx, { locks }) => {
    await locks.using('api', { permits: 3 }, tx.increment);
    await locks.using('prices', { mode: 'shared' }, tx.increment);
    await locks.using('printer', { holdUntil: 'return' }, tx.increment);
    await locks.once(randomUUID(), { within: '1h' }, tx.increment);
  }),
  'read before a lease from acquire': afterRead(async (tx, { locks }) => {
    const lease = await locks.acquire('stock');
    await assert.rejects(tx.increment, REFUSED).finally(() => lease.release());
    await tx.readCustomer();
  }),
  'read before a second call for the key': async (tools) => {
    await afterRead(async (tx, { locked }) => {
      await locked(async () => undefined);
      await assert.rejects(locked(tx.increment), REFUSED);
    })(tools);
    await tools.transaction((tx) => tools.locked(tx.readCustomer).then(() => tools.locked(tx.readCustomer)));
  },
  'entity saved and removed after a locking read': async (tools) => {
    const id = randomUUID();
    const manager = (tx: Tx) => tx.object as EntityManager;
    const lockRow = (tx: Tx) =>
      manager(tx).findOneOrFail<Ticket>('ticket', { where: { id }, lock: { mode: 'pessimistic_write' } });
    const [earlier, added] = [randomUUID(), randomUUID()];
    const valueOf = async (one: string) =>
      (await admin(`SELECT n FROM ticket WHERE id = '${one}'`))[0]?.['n'];
    await admin(`INSERT INTO ticket (id, n) VALUES ('${id}', 1), ('${earlier}', 1)`);
    await afterRead(async (tx, { locked }) => {
      const stale = await manager(tx).findOneByOrFail<Ticket>('ticket', { id: earlier });
      await admin(`UPDATE ticket SET n = 2 WHERE id IN ('${id}', '${earlier}')`);
      await locked(async () => {
        await manager(tx).save('ticket', Object.assign(await lockRow(tx), { n: 4 }));
        assert.equal((await lockRow(tx)).n, 4);
        // A comparison with the current row would write back a column that the application has not changed.
        await manager(tx).save('ticket', stale);
        await manager(tx).save('ticket', { id: added, n: 3 });
        await assert.rejects(tx.readCustomer, REFUSED);
        await manager(tx).remove('ticket', await lockRow(tx));
      });
    })(tools);
    assert.deepEqual(await Promise.all([id, earlier, added].map(valueOf)), [undefined, 2, 3]);
  },
  'read committed, set before the transaction': async (tools) => {
    const { connection } = await new Promise<EntityManager>((resolve) => {
      void tools.transaction(async (tx) => resolve(tx.object as EntityManager));
    });
    const runner = connection.createQueryRunner();
    const readUnderLock = async (): Promise<unknown> => {
      await runner.startTransaction();
      await runner.query('SELECT id FROM customer');
      return tools
        .locked(() => runner.query('SELECT id FROM customer'))
        .finally(() => runner.rollbackTransaction());
    };
    await runner.query('SET TRANSACTION ISOLATION LEVEL READ COMMITTED');
    await runner.query('SET @tenant = 1');
    await readUnderLock();
    // The level applies to one transaction.
    await assert.rejects(readUnderLock, REFUSED).finally(() => runner.release());
  },
  'write of generated columns under the lock': afterRead((tx, { locked, insertTicket }) =>
    locked(() => insertTicket(tx)),
  ),
} satisfies Record<string, (tools: Tools) => PromiseLike<unknown>>;
