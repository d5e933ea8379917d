import { describe, expect, it } from '@jest/globals';
import type { RunRequest } from '../../definitions/run-request.js';
import type { JobEntry } from './job-entry.js';
import { rangesOf } from './audit-backlog.js';
import { JobState } from './job-state.js';
import { runId } from './run-id.js';

const NOON = Date.parse('2026-06-01T12:00:00Z');
const FIVE_S = 5_000;
const plan = { job: 'a', pattern: '*/5 * * * * *', isOncePerTick: true } as const;

function orderAt(tickMs: number): RunRequest {
  return { id: runId('a', tickMs), tickMs, cause: 'cron', attempt: 1 };
}

function afterRuns(count: number): JobState {
  const state = new JobState(undefined);
  state.apply(NOON, { type: 'plan', plan, nextMs: NOON });
  for (let nth = 0; nth < count; nth++) {
    const tickMs = NOON + nth * FIVE_S;
    const order = orderAt(tickMs);
    state.apply(tickMs, { type: 'begin', order, replica: 'r~1', nextMs: tickMs + FIVE_S });
    const came =
      nth % 10 === 0 ? ({ outcome: 'failed', error: 'no' } as const) : ({ outcome: 'done' } as const);
    state.apply(tickMs + 10, { type: 'end', id: order.id, replica: 'r~1', ...came });
  }
  return state;
}

describe('the state of a job', () => {
  it('has the same size after a day of 5 s ticks as after an hour', () => {
    const hour = afterRuns(720).snapshot.length;
    const day = afterRuns(17_280).snapshot.length;
    expect(Math.abs(day - hour)).toBeLessThan(50);
    expect(day).toBeLessThan(8_000);
  });

  it('retains failures longer than successes', () => {
    const { runs } = afterRuns(1_000).data;
    expect(runs.filter(({ outcome }) => outcome === 'failed')).toHaveLength(10);
    expect(runs.filter(({ outcome }) => outcome === 'done')).toHaveLength(18);
  });

  it('can report the crash of a run that began before all retained ones', () => {
    const state = afterRuns(200);
    const order = orderAt(NOON - FIVE_S);
    const begun = { ...order, replica: 'r~2', beganMs: order.tickMs };
    const crashed = new JobState(JSON.stringify({ ...state.data, runs: [begun, ...state.data.runs] }));
    crashed.apply(NOON + 200 * FIVE_S, { type: 'died', id: order.id, by: 'r~1' });
    expect(crashed.run(order.id)).toBeUndefined();
    expect(crashed.runToReport(order.id)).toMatchObject({ outcome: 'died', foundBy: 'r~1' });
  });

  it('keeps the gaps that later ones push out until their audit, and stays bounded', () => {
    const state = afterRuns(0);
    const recordAfter = (gapMs: number): void => {
      const order = orderAt(gapMs + FIVE_S);
      const times = { beganMs: order.tickMs, endedMs: order.tickMs };
      state.apply(order.tickMs, { type: 'late', order, replica: 'r~1', outcome: 'done', ...times });
    };
    const gaps = Array.from({ length: 2_000 }, (_, nth) => NOON + (2 * nth + 1) * FIVE_S);
    const isKept = (gapMs: number): boolean =>
      rangesOf(state.data).some(({ afterMs, untilMs }) => afterMs < gapMs && gapMs <= untilMs);
    [NOON - FIVE_S, ...gaps.slice(0, 500)].forEach(recordAfter);
    expect(gaps.filter(isKept)).toEqual(gaps.slice(0, 500));
    state.apply(NOON, { type: 'audited', untilMs: gaps[100]!, isEvicted: true, by: 'r~1' });
    expect(gaps.filter(isKept)).toEqual(gaps.slice(100, 500));
    expect(new JobState(state.snapshot).data.evictedRanges).toHaveLength(380);
    // 0.13 changes the cursor or the runs, and copies the other fields.
    const laterMs = state.data.accountedMs + FIVE_S;
    for (const change of [{ accountedMs: laterMs }, { runs: [{ ...orderAt(laterMs), beganMs: laterMs }] }]) {
      const compacted = JSON.stringify({ ...(JSON.parse(state.snapshot) as object), ...change });
      expect(new JobState(compacted).data.evictedRanges).toBeUndefined();
    }
    gaps.slice(500).forEach(recordAfter);
    expect(state.snapshot.length).toBeLessThan(50_000);
  });

  it.each(['between two ticks', 'of a pause'])('does not grow with the manual runs %s', (when) => {
    const state = new JobState(undefined);
    const isPaused = when === 'of a pause';
    state.apply(NOON, { type: 'plan', plan, nextMs: NOON + (isPaused ? FIVE_S : 86_400_000) });
    if (isPaused) state.apply(NOON, { type: 'pause', by: 'operator' });
    for (let atMs = NOON; atMs < NOON + 1_000 * FIVE_S; atMs += FIVE_S) {
      const order = { id: runId('a', atMs, 1, 'manual'), tickMs: atMs, cause: 'manual', attempt: 1 } as const;
      state.apply(atMs, {
        type: 'late',
        order,
        replica: 'r~1',
        outcome: 'done',
        beganMs: atMs,
        endedMs: atMs,
        finishedMs: atMs,
      });
    }
    expect(state.snapshot.length).toBeLessThan(8_000);
  });

  it('is the same when restored from a snapshot as when replayed', () => {
    const state = afterRuns(50);
    expect(new JobState(state.snapshot).data).toEqual(state.data);
  });
});

describe('an entry', () => {
  const begun = (): JobState => {
    const state = afterRuns(0);
    state.apply(NOON, { type: 'begin', order: orderAt(NOON), replica: 'r~1', isClaimed: true });
    return state;
  };
  const id = runId('a', NOON);

  it('is idempotent', () => {
    const state = begun();
    const end: JobEntry = { type: 'end', id, replica: 'r~1', outcome: 'failed', error: 'no', retryInMs: 5 };
    state.apply(NOON + 1, end);
    const { snapshot } = state;
    state.apply(NOON + 2, { type: 'begin', order: orderAt(NOON), replica: 'r~1', isClaimed: true });
    state.apply(NOON + 3, end);
    expect(state.snapshot).toBe(snapshot);
  });

  it('that is recorded late is sorted by its start time', () => {
    const state = afterRuns(3);
    const { endedMs = 0 } = state.data.runs[0] ?? {};
    const order = { ...orderAt(NOON + 1), id: 'late' };
    const times = { beganMs: endedMs + 1, endedMs: endedMs + 2 };
    state.apply(NOON + 60_000, { type: 'late', order, replica: 'r~2', outcome: 'done', ...times });
    const ids = state.data.runs.map(({ id }) => id);
    expect(ids).toEqual([id, 'late', runId('a', NOON + FIVE_S), runId('a', NOON + 2 * FIVE_S)]);
  });

  it('of an unknown type is ignored', () => {
    const state = begun();
    const { snapshot } = state;
    state.apply(NOON, { type: 'celebrate' } as unknown as JobEntry);
    expect(state.snapshot).toBe(snapshot);
  });

  it('of a second replica does not restart a run that has just ended, even if the tick lock was lost', () => {
    const state = begun();
    state.apply(NOON + 1, { type: 'end', id, replica: 'r~1', outcome: 'done' });
    state.apply(NOON + 2, { type: 'begin', order: orderAt(NOON), replica: 'r~2', isClaimed: true });
    expect(state.data.runs).toMatchObject([{ replica: 'r~1', outcome: 'done' }]);
  });

  it('of a late run replaces its missed record', () => {
    const state = afterRuns(0);
    const toMs = NOON;
    state.apply(NOON + 20_000, {
      type: 'missed',
      fromMs: state.data.accountedMs,
      toMs,
      runs: [],
      lost: 1,
      latestMs: toMs,
      by: 'r~2',
    });
    expect(state.data.runs).toMatchObject([{ outcome: 'missed' }]);
    state.apply(NOON + 30_000, { type: 'begin', order: orderAt(NOON), replica: 'r~1', isClaimed: true });
    expect(state.data.runs).toMatchObject([{ replica: 'r~1' }]);
    expect(state.data.runs[0]?.outcome).toBeUndefined();
  });
});
