/** Single attempts for a key that a commit keeps, because the method has not awaited it. */
import { afterEach, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { detached, Locked, LockService } from 'nestjs-interlock';
import { firstValueFrom, from, Observable } from 'rxjs';
import { runCommit } from '../../../lib/core/boundaries/pending-commit.js';
import { enableManualTransactions } from '../../../lib/core/boundaries/manual-transaction.js';
import { beginTransaction } from '../../../lib/core/boundaries/transaction-tracking.js';
import { LeaderApps } from '../../support/apps/leader-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';

const SKIP = { wait: 0, onBusy: 'skip' } as const;
const log = recordLog();
const apps = new LeaderApps();
const sleep = (ms: number) =>
  new Promise<void>((resolve) => {
    apps.clock.setTimer(resolve, ms);
  });

enableManualTransactions();
afterEach(() => apps.close());

type Work = () => Promise<unknown>;

@Injectable()
class Ledger {
  @Locked('k', SKIP)
  async book(work?: Work): Promise<unknown> {
    await work?.();
    return 'ran';
  }

  @Locked('k', SKIP)
  observe(work: Work): Observable<unknown> {
    return from(work().then(() => 'ran'));
  }
}

interface Steps {
  readonly isAwaited?: boolean;
  readonly inside?: Work;
  readonly beforeCommit?: Work;
  readonly afterCommit?: Work;
}

async function write(commitMs: number, { isAwaited, inside, beforeCommit, afterCommit }: Steps = {}) {
  await sleep(1);
  const transaction = beginTransaction({ connection: {} });
  await inside?.();
  const committed = runCommit(transaction, async () => {
    await sleep(commitMs);
    await beforeCommit?.();
    void transaction.end('committed');
    await afterCommit?.();
  });
  if (isAwaited) await committed;
}

/** A claim can overtake a release, as it does on another connection of a pool. */
async function run<T>(program: (ledger: Ledger, locks: LockService) => Promise<T>): Promise<T> {
  const { app, backend } = await apps.start({ providers: [Ledger] }, {});
  const release = backend.release.bind(backend);
  backend.release = (...args) => sleep(5).then(() => release(...args));
  const result = program(app.get(Ledger), app.get(LockService));
  await apps.clock.advance(4_000);
  return result;
}

const thrice = async (call: Work) => [await call(), await call(), await call()];

it.each<[string, (ledger: Ledger) => Promise<unknown>]>([
  ['returns a Promise', (ledger) => ledger.book(() => write(50))],
  ['returns an Observable', (ledger) => firstValueFrom(ledger.observe(() => write(50)))],
  ['commits twice', (ledger) => ledger.book(() => write(90).then(() => write(10)))],
  [
    'locks the key in its transaction',
    (ledger) => ledger.book(() => write(50, { inside: () => ledger.book() })),
  ],
  [
    'locks the key in a hook',
    (ledger) => ledger.book(() => write(50, { beforeCommit: () => ledger.book() })),
  ],
  ['awaits a slow commit', (ledger) => ledger.book(() => write(700, { isAwaited: true }))],
])('runs each call of a loop over a method that %s', async (_, call) => {
  expect([await run((ledger) => thrice(() => call(ledger))), log.warn]).toEqual([['ran', 'ran', 'ran'], []]);
});

it('runs an after-commit hook that locks the same key', async () => {
  let result: unknown;
  await run((ledger) =>
    ledger.book(() => write(50, { afterCommit: async () => (result = await ledger.book()) })),
  );
  expect([result, log.warn]).toEqual(['ran', []]);
});

it('warns once if a slow commit makes a method skip', async () => {
  const results = await run((ledger) => thrice(() => ledger.book(() => write(700))));
  expect(results).toEqual(['ran', undefined, undefined]);
  expect(log.warn).toEqual([expect.stringMatching(/^Ledger\.book was skipped.*"k".*Await the commit/)]);
});

it('names the committing method if tryAcquire finds the key busy', async () => {
  const lease = await run((ledger, locks) => ledger.book(() => write(700)).then(() => locks.tryAcquire('k')));
  expect([lease, log.warn]).toEqual([null, [expect.stringMatching(/\(Ledger\.book\)\. Await the commit/)]]);
});

it('skips in silence during a commit that is awaited', async () => {
  const results = await run((ledger) =>
    Promise.all([ledger.book(() => write(700, { isAwaited: true })), sleep(50).then(() => ledger.book())]),
  );
  expect([results, log.warn]).toEqual([['ran', undefined], []]);
});

it('skips in silence behind the next holder', async () => {
  const result = await run(async (ledger, locks) => {
    await ledger.book(() => write(50));
    void detached(() => locks.using('k', () => sleep(700)));
    return ledger.book();
  });
  expect([result, log.warn]).toEqual([undefined, []]);
});
