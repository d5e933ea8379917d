import { expect, it, jest } from '@jest/globals';
import { explain } from '../records/state/run-reasons.js';
import { decideEnding, type EndedRun, type RunExit } from './ending-rule.js';

const RUN: EndedRun = {
  job: { plan: { job: 'a', pattern: '0 3 * * *' }, policy: { misfire: 'skip' }, isOncePerTick: true },
  order: { id: 'a@1', tickMs: 1, cause: 'cron', attempt: 1 },
  isRecorded: true,
  isNoted: true,
  isCancelled: false,
  isAborted: false,
  isTimedOut: false,
  isReported: false,
  mayHaveStoppedForShutdown: false,
  abandoned: 0n,
};
const job = (changes: Partial<EndedRun['job']>) => ({ job: { ...RUN.job, ...changes } });
const RETRY = job({ policy: { misfire: 'skip', retry: { times: 2, backoffMs: 7 } } });
const ON_CRASH = job({ policy: { misfire: 'skip', repeatsForMs: 1 } });
const INTERVAL = job({ plan: { job: 'a', pattern: 'every 5000 ms' }, isOncePerTick: false });
const ONE_OFF = job({ plan: { job: 'a', pattern: '2026-06-01T03:00:00.000Z' } });
const SECOND_ATTEMPT = { ...RETRY, order: { ...RUN.order, cause: 'retry', attempt: 2 } } as const;
const STOPPED = { mayHaveStoppedForShutdown: true };

const RETURNS = { result: 1 };
const THROWS = { failure: explain('error', 'bad input') };
const BUSY = { skip: explain('guard', 'busy') };
const CLOSING = { skip: explain('shutdown', 'closing') };

it.each<[string, Partial<EndedRun>, RunExit, string]>([
  ['a return', {}, RETURNS, 'done'],
  ['a late return', { isTimedOut: true }, RETURNS, 'timed-out at-most failure'],
  ['a reported timeout', { isTimedOut: true, isReported: true }, THROWS, 'timed-out at-most'],
  ['a return after a stop', STOPPED, RETURNS, 'failed interrupted failure retained'],
  ['the same without a record', { ...STOPPED, isNoted: false }, RETURNS, 'failed interrupted failure'],
  ['a tick that lost shards', { abandoned: 1n }, RETURNS, 'failed shards-lost failure'],
  ['an interval that lost shards', { ...INTERVAL, abandoned: 1n }, RETURNS, 'done'],
  ['an error with retry', RETRY, THROWS, 'failed error retry:7 failure'],
  ['a cancelled run', { ...RETRY, isCancelled: true }, THROWS, 'failed error failure'],
  ['an error with onCrash', ON_CRASH, THROWS, 'failed error failure'],
  ['a lost lock with onCrash', { ...ON_CRASH, isAborted: true }, THROWS, 'failed error retry:0 failure'],
  ['a refused tick', RETRY, BUSY, 'skipped guard'],
  ['a refused retry', SECOND_ATTEMPT, BUSY, 'skipped guard retry:7 failure'],
  ['a refused one-off job', ONE_OFF, BUSY, 'skipped guard failure'],
  ['a claimed tick at shutdown', {}, CLOSING, 'skipped shutdown retry:0 retained'],
  ['an unrecorded tick at shutdown', { isNoted: false }, CLOSING, 'skipped shutdown failure'],
  ['a cancelled tick at shutdown', { isCancelled: true }, CLOSING, 'skipped shutdown'],
  ["a leader's tick at shutdown", job({ isOncePerTick: false }), CLOSING, 'skipped shutdown failure'],
  ['an interval at shutdown', INTERVAL, CLOSING, 'skipped shutdown'],
])('the ending of %s', (_name, facts, exit, expected) => {
  const { outcome, reason, retryInMs, needsReport, retainsClaim } = decideEnding({ ...RUN, ...facts }, exit);
  const retry = retryInMs !== undefined && `retry:${retryInMs}`;
  const words = [outcome, reason, retry, needsReport && 'failure', retainsClaim && 'retained'];
  expect(words.filter(Boolean).join(' ')).toBe(expected);
});

it.each<[string, unknown]>([
  ['a string', 'x'.repeat(2_000)],
  ['a Buffer', { file: Buffer.alloc(2_000) }],
])('drops a result without serializing it if %s is too large', (_name, result) => {
  using stringify = jest.spyOn(JSON, 'stringify');
  const ending = decideEnding(RUN, { result });
  expect(stringify.mock.calls.length).toBe(0);
  expect(ending.result).toBeUndefined();
});
