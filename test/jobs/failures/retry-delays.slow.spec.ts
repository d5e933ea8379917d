import { expect, it, jest } from '@jest/globals';
import { JobHandler, OncePerTick, type JobRetry } from 'nestjs-interlock';
import { ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const GROWING = { times: 4, backoff: '4s', maxBackoff: '20s' };

it.each<[string, JobRetry, number, number[]]>([
  ['registered', GROWING, 0, [4, 8, 16, 20]],
  ['stored', GROWING, 0, [4, 8, 16, 20]],
  ['stored', GROWING, 0.5, [3, 6, 12, 15]],
  ['stored', { times: 3, backoff: '4s' }, 0.5, [4, 4, 4]],
])('a %s job with %j and the random number %d is retried after %j s', async (kind, retry, random, delays) => {
  const starts: number[] = [];
  const fail = (): never => {
    starts.push(Date.now());
    throw new Error('overloaded');
  };
  const { jobs } = await fixture.start(() => [providerWith([JobHandler('work')], fail)]);
  const options = { cron: '0 3 * * *', timeZone: 'UTC', retry };
  await (kind === 'stored'
    ? jobs.schedule('a', { handler: 'work', ...options })
    : jobs.register('a', options, fail));
  const randomness = jest.spyOn(Math, 'random').mockReturnValue(random);
  await fixture.until('03:01:00');
  randomness.mockRestore();
  expect(starts.slice(1).map((ms, nth) => Math.round((ms - starts[nth]!) / 1_000))).toEqual(delays);
  expect(fixture.alerts).toMatchObject([{ attempt: retry.times + 1 }]);
});

it.each<[JobRetry, string]>([
  [{ times: 1, maxBackoff: '5s' }, 'cannot grow from its backoff (10000 ms) to its maxBackoff (5000 ms)'],
  [{ times: 1, backoff: 0, maxBackoff: '5s' }, 'set a backoff above 0'],
  [{ times: 1, maxBackoff: 'long' }, 'retry.maxBackoff of Job.run'],
])('the retry %j is refused', (retry, message) => {
  expect(() => providerWith([OncePerTick({ retry })], () => undefined)).toThrow(message);
});
