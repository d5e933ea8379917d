import { describe, expect, test } from '@jest/globals';
import { LockTimeoutError, type LockService } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { guardedApp, ConcurrencyProbe, turns } from '../../support/apps/guarded-app.js';

const HOLD = { holdUntil: 'request' } as const;
type Around = (locks: LockService, work: () => Promise<unknown>) => Promise<unknown>;

describe('a call that is waiting when its own request retains the key', () => {
  test.each([{}, HOLD])('shares the lock after the current call (%j)', async (options) => {
    const { locks } = await guardedApp({});
    const probe = new ConcurrencyProbe();
    await locks.scope(() =>
      Promise.all([
        locks.using('k', async ({ fence }) => {
          await locks.using('k', HOLD, () => 1);
          await probe.visit(fence);
        }),
        locks.using('k', options, ({ fence }) => probe.visit(fence)),
      ]),
    );
    expect([probe.peak, probe.visits.length, new Set(probe.visits).size]).toEqual([1, 2, 1]);
  });

  test('does not overlap with it after waiting for another key', async () => {
    const { locks, other } = await guardedApp({});
    const probe = new ConcurrencyProbe();
    const lease = await other.acquire('a');
    await locks.scope(() =>
      Promise.all([
        locks.using(['a', 'k'], () => probe.visit(1)),
        locks.using('k', HOLD, () => Promise.all([probe.visit(2), lease.release()])),
      ]),
    );
    expect([probe.peak, probe.visits]).toEqual([1, [2, 1]]);
  });

  test('keeps its deadline and its signal', async () => {
    const { locks, clock } = await guardedApp({});
    const controller = new AbortController();
    await locks.scope(async () => {
      const [retain, finish] = [new Gate(), new Gate()];
      const holder = locks.using('k', () =>
        retain.opened.then(() => locks.using('k', HOLD, () => finish.opened)),
      );
      const results = Promise.allSettled([
        locks.acquire('k', { wait: 100 }),
        locks.acquire('k', { signal: controller.signal }),
      ]);
      await clock.advance(60);
      retain.open();
      await turns();
      await clock.advance(40);
      controller.abort('stop');
      expect(await results).toMatchObject([{ reason: expect.any(LockTimeoutError) }, { reason: 'stop' }]);
      finish.open();
      await holder;
    });
  });
});

// A scope can stand in for a transaction: it reads under a lock that it retains, and writes when it ends. Parallel scopes
// must exclude each other even where they share a lock of the code around them.
describe.each<[string, Around]>([
  ['a request', (_, work) => work()],
  ['a request that retains the key', (locks, work) => locks.using('k', HOLD, () => 1).then(work)],
  [
    'a scope whose request retains the key',
    (locks, work) => locks.using('k', HOLD, () => 1).then(() => locks.scope(work)),
  ],
  [
    'a request that is acquiring the key',
    (locks, work) => Promise.all([locks.using('k', HOLD, () => turns()), work()]),
  ],
  [
    'a request that acquires the key next',
    (locks, work) => Promise.all([work(), locks.using('k', HOLD, () => turns())]),
  ],
  ['a lock on the key', (locks, work) => locks.using('k', work)],
])('parallel scope() transactions inside %s', (_, around) => {
  test('run one at a time, so that none overwrites the increment of another', async () => {
    const { locks } = await guardedApp({});
    let stored = 0;
    const transaction = () =>
      locks.scope(async () => {
        const read = await locks.using('k', HOLD, () => stored);
        // Neither a nested call nor a nested scope may release the retained lock when it ends.
        await locks.using('k', () => 1);
        await locks.scope(() => locks.using('k', HOLD, () => 1));
        // gives the other transactions time to read the old value, if they could
        await turns();
        stored = read + 1;
      });
    await locks.scope(() => around(locks, () => Promise.all([1, 2, 3].map(transaction))));
    expect(stored).toBe(3);
  });
});
