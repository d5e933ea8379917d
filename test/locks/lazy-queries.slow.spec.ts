/** The queries of Knex, Prisma and Mongoose start when they are awaited, in the async context of that `await`. */
import { beforeEach, expect, test } from '@jest/globals';
import { Test, type TestingModule } from '@nestjs/testing';
import { currentLease, LeaderService, LockModule, LockService } from 'nestjs-interlock';
import { closeLater } from '../support/apps/http-app.js';

type Caller = (callback: () => PromiseLike<unknown>) => Promise<unknown>;

let app: TestingModule;
let locks: LockService;

beforeEach(async () => {
  app = closeLater(await Test.createTestingModule({ imports: [LockModule.forRoot()] }).compile());
  locks = (await app.init()).get(LockService);
});

function lazy(query: () => unknown): PromiseLike<unknown> {
  return { then: (resolve, reject) => Promise.resolve(query()).then(resolve, reject) };
}

test.each<[string, Caller]>([
  ['using', (callback) => locks.using('invoice', callback)],
  ['wrap', (callback) => locks.wrap(callback, 'invoice')()],
  ['once', (callback) => locks.once('invoice', { within: '1h' }, callback)],
  [
    'singleFlight',
    (callback) => locks.singleFlight<unknown>('invoice', { cached: () => undefined }, callback),
  ],
  ['LeaderService.wrap', (callback) => app.get(LeaderService).wrap(callback, 'invoice')()],
])('a query that the callback of %s returns runs under the lease', async (_name, call) => {
  expect(await call(() => lazy(() => currentLease()?.key))).toMatch(/invoice$/);
});

test.each<[string, Caller]>([
  ['scope', (callback) => locks.scope(callback)],
  ['LeaderService.wrap', (callback) => app.get(LeaderService).wrap(callback)()],
])('a query that the callback of %s returns runs inside the boundary', async (_name, call) => {
  expect(await call(() => lazy(() => locks.using('stock', { holdUntil: 'request' }, () => 'ran')))).toBe(
    'ran',
  );
});
