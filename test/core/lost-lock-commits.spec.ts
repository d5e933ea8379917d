import { describe, expect, jest, test } from '@jest/globals';
import { detached, LockLostError, trackTransaction, type Lease, type LockService } from 'nestjs-interlock';
import { commitUnlessLost, rollBackOnce } from '../../lib/core/boundaries/commit-guard.js';
import { beginTransaction } from '../../lib/core/boundaries/transaction-tracking.js';
import type { Transaction } from '../../lib/core/boundaries/transaction.js';
import { isLeaseAbort } from '../../lib/core/lease/lease-aborts.js';
import type { HeldLease } from '../../lib/core/lease/lease.js';
import { Instances, inTransaction } from '../support/apps/instances.js';
import { Gate } from '../support/gate.js';

const world = new Instances();
const hour = { within: '1h' } as const;

/** Passes every TTL without firing a timer, as a blocked event loop does. */
const stall = (): void => world.clock.skip(60_000);
const write = async (): Promise<string> => 'written';
const stallAndWrite = (): Promise<string> => (stall(), inTransaction(write));

type Shape = [string, (locks: LockService) => Promise<unknown>];

describe('a transaction rolls back', () => {
  test.each<Shape>([
    ['that begins under an expired lock', (locks) => locks.using('k', stallAndWrite)],
    [
      'whose lock expires while it runs',
      (locks) => locks.using('k', () => inTransaction(async () => stall())),
    ],
    ['under wrap', (locks) => locks.wrap(stallAndWrite, 'k')()],
    ["under onLost: 'throw'", (locks) => locks.using('k', { onLost: 'throw' }, stallAndWrite)],
    ['under a semaphore', (locks) => locks.using('k', { permits: 2 }, stallAndWrite)],
    [
      "inside a call with holdUntil: 'return'",
      (locks) => locks.using('k', { holdUntil: 'return' }, stallAndWrite),
    ],
    [
      'if only an outer lock is lost',
      (locks) => locks.using('outer', () => locks.using('k', { ttl: '1h' }, stallAndWrite)),
    ],
    ['that retains the lock', (locks) => inTransaction(() => locks.using('k', write).then(stall))],
    ['that retains a lease from acquire', (locks) => inTransaction(() => locks.acquire('k').then(stall))],
    [
      'whose request retains the lock',
      (locks) => locks.scope(() => locks.using('k', { holdUntil: 'request' }, write).then(stallAndWrite)),
    ],
    [
      'in which detached work has written under a lost lock',
      (locks) =>
        inTransaction((tx) => detached(() => locks.using('k', () => tx.noteStatement())).then(stall)),
    ],
    [
      'of another library',
      (locks) =>
        locks.using('k', () =>
          trackTransaction({ connection: {}, transaction: (run) => run({}) }, async () => stall()),
        ),
    ],
    [
      'after a shutdown has freed its lock',
      (locks) => locks.using('k', () => inTransaction(() => locks.stop())),
    ],
  ])('%s', async (_, shape) => {
    const { locks } = await world.start();
    const error: unknown = await shape(locks).catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(LockLostError);
    expect(String(error)).toMatch(/The transaction under the lock was rolled back/);
    // A job or consumer that throws the abort reason of its lease is not reported as failed.
    expect(isLeaseAbort(error)).toBe(false);
  });
});

describe('a transaction commits', () => {
  const acquire = (locks: LockService): Promise<Lease> => locks.acquire('k');
  test.each<Shape>([
    ["under onLost: 'report'", (locks) => locks.using('k', { onLost: 'report' }, stallAndWrite)],
    [
      "that retains a lock with onLost: 'report'",
      (locks) => inTransaction(() => locks.using('k', { onLost: 'report' }, stall).then(write)),
    ],
    [
      'before the loss, and its call returns the result',
      (locks) => locks.using('k', () => inTransaction(write).finally(stall)),
    ],
    [
      'after a release on purpose',
      (locks) => locks.using('k', (lease) => lease.release().then(stallAndWrite)),
    ],
    [
      'after the release of a lost lock',
      (locks) => locks.using('k', (lease) => (stall(), lease.release().then(() => inTransaction(write)))),
    ],
    [
      "after a call with holdUntil: 'return' has returned",
      (locks) =>
        inTransaction((tx) =>
          locks
            .using('k', { holdUntil: 'return' }, (lease) => (tx.noteStatement(), stall(), lease.held))
            .then(write),
        ),
    ],
    ['that is detached from the lock', (locks) => locks.using('k', () => detached(stallAndWrite))],
    [
      'in which detached work has lost a lock without writing',
      (locks) =>
        inTransaction(async () => {
          await detached(() => locks.using('k', write));
          await detached(() => locks.once('other', hour, write));
          return (stall(), write());
        }),
    ],
    [
      'that begins after acquire',
      (locks) => acquire(locks).then((lease) => stallAndWrite().finally(() => lease.release())),
    ],
    [
      'in the scope of a leadership or a tick',
      async (locks) => {
        await using lease = await acquire(locks);
        return await locks.within(lease as HeldLease, stallAndWrite);
      },
    ],
    [
      'after its lock was left to an adopter',
      (locks) => locks.using('k', { renew: false }, (lease) => (lease.handle(), stallAndWrite())),
    ],
    [
      'in the load of singleFlight',
      (locks) => locks.singleFlight('k', { cached: () => null, wait: '1h' }, stallAndWrite),
    ],
  ])('%s', async (_, shape) => {
    const { locks } = await world.start();
    expect(await shape(locks)).toBe('written');
  });

  test('while a shutdown waits for its work', async () => {
    const { locks } = await world.start();
    const finished = new Gate<string>();
    const work = await world.watch(locks.using('k', () => inTransaction(() => finished.opened)));
    const closed = await world.watch(locks.onModuleDestroy());
    finished.open('written');
    await world.clock.advance(100);
    expect([work.state, closed.state]).toEqual(['written', undefined]);
  });
});

describe('once-per-key work whose commit is refused gets no marker', () => {
  test.each<Shape>([
    ['in its own transaction', (locks) => locks.once('k', hour, stallAndWrite)],
    ["in its caller's transaction", (locks) => inTransaction(() => locks.once('k', hour, write).then(stall))],
  ])('%s', async (_, shape) => {
    const { locks } = await world.start();
    await expect(shape(locks)).rejects.toThrow(LockLostError);
    expect(await locks.once('k', hour, write)).toBe('written');
  });
});

test('once-per-key work that catches a refused commit and returns is done, as after any other error', async () => {
  const { locks } = await world.start();
  const work = jest.fn(() => stallAndWrite().catch((error: unknown) => error));
  expect(await locks.once('k', hour, work)).toBeInstanceOf(LockLostError);
  await locks.once('k', hour, work);
  expect(work).toHaveBeenCalledTimes(1);
});

test('a refused manual commit rolls back once, and stays refused even if the rollback fails', async () => {
  const { locks } = await world.start();
  const commit = jest.fn();
  await locks.using('k', async () => {
    const transaction: Transaction = beginTransaction({ connection: {} });
    const send = jest.fn(async () => {
      await transaction.end('rolled-back');
      throw new Error('The connection is gone');
    });
    const rollBack = (): Promise<unknown> => rollBackOnce(transaction, send);
    stall();
    await expect(commitUnlessLost(transaction, commit, rollBack)).rejects.toThrow(LockLostError);
    await rollBack();
    await expect(commitUnlessLost(transaction, commit, rollBack)).rejects.toThrow(LockLostError);
    expect([commit.mock.calls.length, send.mock.calls.length]).toEqual([0, 1]);
  });
});
