import { expect, test } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import { Transaction } from '../../../core/boundaries/transaction.js';
import { watchExpiry } from './mongodb-expiry.js';
import type { Session } from './mongodb-session.js';

test.each<[string, () => Promise<unknown[]>]>([
  ['lists it', async () => [{}]],
  ['refuses $currentOp', () => Promise.reject(new Error('APIStrictError'))],
])('an idle transaction stays open, and is polled with backoff, while the server %s', async (_, list) => {
  const clock = new ManualClock();
  let polls = 0;
  let isAborted = false;
  const toArray = async (): Promise<unknown[]> => (polls++, isAborted ? [] : list());
  const session: Session = {
    client: {
      topology: { description: { type: 'ReplicaSetWithPrimary', servers: new Map() } },
      db: () => ({ aggregate: () => ({ toArray }) }),
    },
    serverSession: { id: { id: 1 }, lastUse: 0 },
    transaction: { isStarting: false },
    txnNumberIncrement: 0,
    abortTransaction: async () => undefined,
    inTransaction: () => true,
  };
  const transaction = new Transaction({ connection: session.client }, true);
  transaction.keys.add('stock');
  watchExpiry(session, transaction, () => void transaction.end('rolled-back'), clock);
  await clock.advance(60_000);
  expect([transaction.isOpen, polls]).toEqual([true, 8]);
  isAborted = true;
  await clock.advance(11_000);
  expect(transaction.isOpen).toBe(false);
});
