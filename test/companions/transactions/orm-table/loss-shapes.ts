/** The columns of the table in which a lock is lost before the commit. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockService, memory, type GuardOptions } from '../../../../lib/index.js';
import { ManualClock } from '../../../../lib/testing/index.js';
import { admin } from './database.js';
import type { Tools } from './shapes.js';

const LOST = { name: 'LockLostError', message: /transaction under the lock was rolled back/ };
/** More than any pool has connections, so that a connection which is not returned makes the shape hang. */
const ROUNDS = 12;

/** A service of its own, whose locks expire in a stall: the clock passes their TTL, and no timer fires. */
function stallingService(): { locks: LockService; stall: () => void } {
  const clock = new ManualClock();
  const ignore = (): void => undefined;
  const logSink = { log: ignore, warn: ignore, debug: ignore, error: ignore };
  const locks = new LockService(memory({ clock }), { clock }, undefined, { logSink });
  return { locks, stall: () => clock.skip(60_000) };
}

function underLostLock(work: () => PromiseLike<unknown>, options: GuardOptions = {}): Promise<unknown> {
  const { locks, stall } = stallingService();
  return locks.using('stock', options, async () => {
    stall();
    await work();
  });
}

/** Fails the work in each round, and then commits one increment on the connections that it has left behind. */
async function refuseRepeatedly({ transaction }: Tools, work: () => PromiseLike<unknown>): Promise<void> {
  for (let round = 0; round < ROUNDS; round++) await assert.rejects(underLostLock(work), LOST);
  await transaction((tx) => tx.increment());
}

export const LOSS_SHAPES = {
  'lost lock, then transaction': (tools) =>
    refuseRepeatedly(tools, () => tools.transaction((tx) => tx.increment())),
  'transaction, then lost lock': async ({ transaction }) => {
    const { locks, stall } = stallingService();
    const work = async (): Promise<unknown> =>
      transaction((tx) => locks.using('stock', tx.increment).then(stall));
    await assert.rejects(work, LOST);
  },
  'lost lock, with onLost: report': ({ transaction }) =>
    underLostLock(() => transaction((tx) => tx.increment()), { onLost: 'report' }),
  'lost lock, then a savepoint': ({ transaction }) =>
    assert.rejects(
      underLostLock(() => transaction((tx) => tx.savepoint!((nested) => nested.increment()))),
      LOST,
    ),
  'lost lock, then a library-owned transaction': async ({ operations }) => {
    for (const operation of operations) {
      const { locks, stall } = stallingService();
      const hook = async (): Promise<void> => stall();
      const before = await admin('SELECT id FROM visit');
      await assert.rejects(
        locks.using('stock', async () => operation(hook)),
        LOST,
      );
      // The operation that removes a row has inserted it before the stall.
      const isRemoval = operations.indexOf(operation) === 1;
      assert.equal((await admin('SELECT id FROM visit')).length, before.length + Number(isRemoval));
    }
  },
  'lost lock, then a manual commit': (tools) =>
    refuseRepeatedly(tools, async () => {
      const tx = await tools.begin();
      await tx.increment();
      await tx.commit();
    }),
  'lost lock, then a manual commit and a rollback': (tools) =>
    refuseRepeatedly(tools, async () => {
      const tx = await tools.begin();
      try {
        await tx.increment();
        await tx.commit();
      } catch (error) {
        await tx.rollback();
        throw error;
      }
    }),
  'begin helper, then lost lock': async ({ begin }) => {
    const { locks, stall } = stallingService();
    const tx = await sleep(1).then(begin);
    await locks.using('stock', tx.increment);
    stall();
    await assert.rejects(async () => tx.commit(), LOST);
  },
  'once per key, with a lost lock': async ({ transaction }) => {
    const { locks, stall } = stallingService();
    const key = randomUUID();
    const work = async (): Promise<unknown> =>
      transaction((tx) => locks.once(key, { within: '1h' }, tx.increment).then(stall));
    await assert.rejects(work, LOST);
    assert.equal(await locks.inspectOnce(key), null);
  },
} satisfies Record<string, (tools: Tools) => PromiseLike<unknown>>;
