import { describe, expect, it } from '@jest/globals';
import type { JobRules } from '../../jobs/definitions/job-plan.js';
import { JobState } from '../../jobs/records/state/job-state.js';
import { runId } from '../../jobs/records/state/run-id.js';
import { missedText, missedTickCount } from '../../jobs/records/state/run-reasons.js';
import type { StoredShards } from '../../jobs/records/state/job-entry.js';
import { CronTicks } from '../../jobs/schedule/cron-ticks.js';
import { assess, factsOf } from './job-health.js';
import { runRowsOf } from './run-rows.js';

const NOON = Date.parse('2026-06-01T12:00:00Z');
const [SECOND, MINUTE, HOUR] = [1_000, 60_000, 3_600_000];
const LIVE = { hasInstance: true, isLive: () => true };

class Job {
  readonly state = new JobState(undefined);

  constructor(pattern = '0 * * * *', rules?: JobRules) {
    this.state.apply(0, {
      type: 'plan',
      plan: { job: 'a', pattern, timeZone: 'UTC', ...(rules && { rules }) },
    });
  }

  run(
    tickMs: number,
    outcome?: 'done' | 'failed' | 'skipped',
    { tookMs = 10, part = '', shards = undefined as StoredShards | undefined } = {},
  ): this {
    const order = { id: runId('a', tickMs, 1, part), tickMs, cause: 'cron', attempt: 1 } as const;
    this.state.apply(tickMs, { type: 'begin', order, replica: 'r', ...(shards && { shards }) });
    if (outcome) this.state.apply(tickMs + tookMs, { type: 'end', id: order.id, replica: 'r', outcome });
    return this;
  }

  miss(tickMs: number, part = ''): this {
    const order = { id: runId('a', tickMs, 1, part), tickMs, cause: 'cron', attempt: 1 } as const;
    this.state.apply(tickMs, {
      type: 'late',
      order,
      replica: '',
      outcome: 'missed',
      beganMs: tickMs,
      endedMs: tickMs,
    });
    return this;
  }

  conditionsAt(atMs: number, liveness = LIVE): readonly string[] {
    const facts = factsOf({ name: 'a', state: this.state }, liveness, new CronTicks(() => []));
    return assess(facts, liveness, atMs).conditions.filter((condition) => condition !== 'scheduled');
  }

  get rerunnable(): readonly string[] {
    return runRowsOf(this.state, LIVE).flatMap(({ id, canRerun }) => (canRerun ? id : []));
  }
}

describe('a run in progress', () => {
  it.each([
    ['every second, without a success', '* * * * * *', undefined, 2 * MINUTE],
    ['every minute, usually short', '* * * * *', SECOND, 3 * MINUTE],
    ['every minute, usually longer than that', '* * * * *', 2 * MINUTE, 6 * MINUTE],
    ['daily, usually short', '0 12 * * *', SECOND, 5 * MINUTE],
    ['daily, usually an hour', '0 12 * * *', HOUR, 3 * HOUR],
    ['daily, without a success', '0 12 * * *', undefined, HOUR],
    ['on an interval', 'every 50000 ms', undefined, 150 * SECOND],
  ])('of a job that runs %s is hung only after its limit', (_, pattern, tookMs, limitMs) => {
    const job = new Job(pattern);
    if (tookMs !== undefined) job.run(NOON - 24 * HOUR, 'done', { tookMs });
    job.run(NOON);
    expect(job.conditionsAt(NOON + limitMs)).toEqual(['running']);
    expect(job.conditionsAt(NOON + limitMs + 1)).toEqual(['hung', 'running']);
  });

  it('of a job with an atMost is hung only once it has outlasted that', () => {
    const job = new Job('* * * * * *', { overlap: 'skip', misfire: 'skip', atMostMs: HOUR }).run(NOON);
    expect(job.conditionsAt(NOON + 59 * MINUTE)).toEqual(['running']);
    job.state.apply(NOON + HOUR, { type: 'overrun', id: runId('a', NOON) });
    expect(job.conditionsAt(NOON + HOUR)).toEqual(['hung', 'running']);
  });

  it('does not leave its job blocked by the ticks that its own lock has refused', () => {
    const job = new Job('* * * * *').run(NOON, 'done', { tookMs: 3.5 * MINUTE });
    for (const minute of [1, 2, 3]) job.run(NOON + minute * MINUTE, 'skipped');
    expect(job.conditionsAt(NOON + 4 * MINUTE)).toEqual([]);
    for (const minute of [4, 5, 6]) job.run(NOON + minute * MINUTE, 'skipped');
    expect(job.conditionsAt(NOON + 7 * MINUTE)).toEqual(['blocked']);
  });

  it('has failed once its instance is dead', () => {
    const dead = { hasInstance: true, isLive: () => false };
    expect(new Job().run(NOON).conditionsAt(NOON + 2 * HOUR, dead)).toEqual(['failed']);
  });
});

describe('a failure', () => {
  it('lasts until a later run succeeds or the job is paused', () => {
    const job = new Job().run(NOON, 'failed');
    expect(job.conditionsAt(NOON + MINUTE)).toEqual(['failed']);
    expect(job.run(NOON + HOUR, 'done').conditionsAt(NOON + HOUR)).toEqual([]);
    job.run(NOON + 2 * HOUR, 'failed').state.apply(NOON + 2 * HOUR, { type: 'pause', by: 'ann' });
    expect(job.conditionsAt(NOON + 2 * HOUR)).toEqual(['paused']);
  });

  it('of one shard counts although the others succeeded, and offers no rerun', () => {
    const job = new Job()
      .run(NOON, 'failed', { part: 'x', shards: [2, '1'] })
      .run(NOON, 'done', { part: 'y', shards: [2, '2'] })
      .miss(NOON - HOUR);
    expect([job.conditionsAt(NOON + MINUTE), job.rerunnable]).toEqual([['failed', 'missed'], []]);
  });

  it('offers no rerun while a manual run is pending', () => {
    const job = new Job().run(NOON, 'failed');
    expect(job.rerunnable).toEqual([runId('a', NOON)]);
    const tickMs = NOON + MINUTE;
    const order = { id: runId('a', tickMs, 1, 'manual'), tickMs, cause: 'manual', attempt: 1 } as const;
    job.state.apply(tickMs, { type: 'order', order });
    expect(job.rerunnable).toEqual([]);
  });
});

describe('a missed run', () => {
  it('counts for a day after a later success, and otherwise for good', () => {
    const job = new Job().miss(NOON);
    expect(job.conditionsAt(NOON + 48 * HOUR)).toEqual(['missed']);
    job.run(NOON + HOUR, 'done');
    expect([job.conditionsAt(NOON + 23 * HOUR), job.conditionsAt(NOON + 25 * HOUR)]).toEqual([
      ['missed'],
      [],
    ]);
  });

  it('that only waited for its handler is neither an alarm nor offered for a second run', () => {
    const job = new Job().miss(NOON, 'unhandled').run(NOON, 'done');
    expect([job.conditionsAt(NOON + MINUTE), job.rerunnable]).toEqual([[], []]);
  });

  it.each([1, 2, 3, 250])('can stand for %d ticks', (lost) => {
    for (const rest of [{}, { isPartial: true as const }])
      expect(missedTickCount({ error: missedText({ lost, firstMs: NOON, latestMs: NOON, ...rest }) })).toBe(
        lost,
      );
  });
});
