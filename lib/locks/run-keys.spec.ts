import { expect, test } from '@jest/globals';
import { RunKeys } from './run-keys.js';

test.each([
  ['a', false],
  ['a a', false],
  ['a b', false],
  ['a b a', false],
  ['a,b c,d b,e', false],
  ['a b c', true],
])('runs with the keys %s are distinct: %s', (runs, areDistinct) => {
  const [runKeys, job] = [new RunKeys(), {}];
  for (const keys of runs.split(' ')) runKeys.onRun(job, keys.split(','));
  expect(runKeys.areDistinct).toBe(areDistinct);
});
