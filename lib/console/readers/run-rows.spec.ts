import { expect, it } from '@jest/globals';
import { lastRunMsOf } from './run-rows.js';

it.each([
  [['done', 'failed'], 1],
  [['done', 'running'], 1],
  [['done', 'missed', 'skipped'], 0],
  [['missed'], undefined],
])('the last run of %j is number %s', (outcomes, expected) => {
  expect(lastRunMsOf(outcomes.map((outcome, startedMs) => ({ outcome, startedMs })))).toBe(expected);
});
