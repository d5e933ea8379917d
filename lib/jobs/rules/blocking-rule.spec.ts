import { expect, it } from '@jest/globals';
import { JobState, RETAINED_RUNS } from '../records/state/job-state.js';
import { runId } from '../records/state/run-id.js';
import { refusedTicksOf } from './blocking-rule.js';

it('the ticks behind a long run do not count as refused once it has left the history', () => {
  const state = new JobState(undefined);
  const orderAt = (tickMs: number) =>
    ({ id: runId('a', tickMs), tickMs, cause: 'cron', attempt: 1 }) as const;
  const skip = (ms: number): void =>
    state.apply(ms, {
      type: 'late',
      order: orderAt(ms),
      replica: 'one',
      outcome: 'skipped',
      reason: 'guard',
      beganMs: ms,
      endedMs: ms,
    });
  state.apply(0, { type: 'begin', order: orderAt(0), replica: 'one' });
  for (let nth = 1; nth <= RETAINED_RUNS; nth++) skip(nth * 1_000);
  state.apply(60_000, { type: 'end', id: orderAt(0).id, replica: 'one', outcome: 'done' });
  skip(61_000);
  expect(refusedTicksOf(state)).toMatchObject([{ tickMs: 61_000 }]);
});
