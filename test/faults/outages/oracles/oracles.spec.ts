/** Each check must fail on a planted history, and stay silent on the healthy one that is closest to it. */
import { beforeEach, describe, expect, it } from '@jest/globals';
import type { LockEvent, LossReason } from 'nestjs-interlock';
import { TICK_MS, type JobEvent } from '../jobs/job-event.js';
import { Report } from '../report.js';
import { DeadlineOracle, INSPECTION_INTERVAL_MS } from './deadline-oracle.js';
import { HoldOracle } from './hold-oracle.js';
import { LeaderOracle } from './leader-oracle.js';
import { LockOracle, type Hold } from './lock-oracle.js';
import { LossOracle } from './loss-oracle.js';
import { MessageOracle, type Payload } from './message-oracle.js';
import { OnceOracle } from './once-oracle.js';
import { BACKLOG_GAP_MS, RESEND_MS, StoredJobOracle } from './stored-job-oracle.js';
import { TickOracle } from './tick-oracle.js';

const KEY = 'v0/a';
const TTL_MS = 30_000;

let nowMs: number;
let report: Report;

beforeEach(() => {
  nowMs = 0;
  report = new Report(
    () => nowMs,
    () => undefined,
  );
});

function violations(): string[] {
  return Object.keys(report.summarize().violations);
}

function leaseOf(fence: bigint) {
  return { fence, held: true, expiresInMs: TTL_MS };
}

describe('LockOracle', () => {
  const holdOf = (fence: bigint, options: Hold['options'] = {}) => {
    return { caller: `caller ${fence}`, key: KEY, fence, lease: leaseOf(fence), options, grantedAtMs: nowMs };
  };
  const shared = { mode: 'shared' } as const;

  it.each<[string, Hold['options'], Hold['options'], string[]]>([
    ['two writers', {}, {}, ['two-holders']],
    ['a writer beside a reader', shared, {}, ['two-holders']],
    ['two readers', shared, shared, []],
    ['four of three permits', { permits: 3, take: 2 }, { permits: 3, take: 2 }, ['permits']],
    ['three of three permits', { permits: 3, take: 2 }, { permits: 3 }, []],
  ])('judges %s', (_, first, second, expected) => {
    const oracle = new LockOracle(report);
    oracle.enter(holdOf(1n, first));
    oracle.enter(holdOf(2n, second));
    expect(violations()).toEqual(expected);
  });

  it('allows a second holder once the first knows of its loss', () => {
    const oracle = new LockOracle(report);
    const first = holdOf(1n);
    oracle.enter(first);
    first.lease.held = false;
    oracle.enter(holdOf(2n));
    expect(violations()).toEqual([]);
  });

  it.each<[string, Hold['options'], bigint, Hold['options'], string[]]>([
    ['a higher token', {}, 6n, {}, []],
    ['an equal token', {}, 5n, {}, ['fencing-token']],
    ["a reader's token below a writer's", {}, 4n, shared, ['fencing-token']],
    ["a reader's token below a reader's", shared, 4n, shared, []],
  ])('judges %s', (_, options, fence, nextOptions, expected) => {
    const oracle = new LockOracle(report);
    const first = holdOf(5n, options);
    oracle.enter(first);
    oracle.leave(first);
    oracle.enter(holdOf(fence, nextOptions));
    expect(violations()).toEqual(expected);
  });

  it.each([
    [9_000, ['min-hold']],
    [10_000, []],
  ])('judges a grant %d ms into a minHold of 10 s', (atMs, expected) => {
    const oracle = new LockOracle(report);
    const first = holdOf(1n, { minHold: 10_000 });
    oracle.enter(first);
    oracle.leave(first);
    nowMs = atMs;
    oracle.enter(holdOf(2n));
    expect(violations()).toEqual(expected);
  });
});

describe('DeadlineOracle', () => {
  it.each([
    ['a call that settles in time', 5_000, INSPECTION_INTERVAL_MS, []],
    ['a late call', 7_000, INSPECTION_INTERVAL_MS, ['late-call']],
    ['a call that a stalled event loop delays', 7_000, 7_000, []],
  ])('judges %s', (_, settlesAtMs, intervalMs, expected) => {
    const oracle = new DeadlineOracle(report);
    oracle.start();
    const settled = oracle.expect(KEY, 'using', 5_000);
    for (nowMs = intervalMs; nowMs < 20_000; nowMs += intervalMs) {
      oracle.inspect();
      if (nowMs >= settlesAtMs) settled();
    }
    expect(violations()).toEqual(expected);
  });
});

describe('LossOracle', () => {
  const victim = { name: 'v0', index: 0, isRival: false };
  const lost = (reason: LossReason): LockEvent => {
    return { type: 'lost', reason, key: KEY, fence: 1n, mode: 'exclusive', pattern: undefined, heldMs: 1 };
  };

  it.each<[string, LossReason, string[]]>([
    ['a lock that is gone', 'gone', ['unexplained-loss']],
    ['a lease that could not be renewed', 'silent', []],
  ])('judges %s', (_, reason, expected) => {
    new LossOracle(report).observe(victim, lost(reason));
    expect(violations()).toEqual(expected);
  });

  it.each([
    [900, ['unexplained-loss']],
    [1_100, []],
  ])(
    'judges a release that finds the lock gone %d ms into the last second of its lease',
    (atMs, expected) => {
      const oracle = new LossOracle(report);
      oracle.endWork(KEY, 1n, 1_000);
      nowMs = atMs;
      oracle.observe(victim, lost('gone'));
      expect(violations()).toEqual(expected);
    },
  );

  it('voids the run if the rival cannot renew', () => {
    new LossOracle(report).observe({ name: 'rival', index: -1, isRival: true }, lost('silent'));
    expect(report.summarize().voidReasons).toContain('timeouts of the rival: 1');
  });
});

describe('OnceOracle', () => {
  const runOf = (fence: bigint) => ({ instance: `v${fence}`, key: KEY, lease: leaseOf(fence) });

  it.each([
    ['while the work runs', {}, ['once-repeated']],
    ['while work runs that has lost its lock', { isLost: true }, []],
    ['after a failure', { succeeds: false }, []],
    ['after a success that had lost its lock', { succeeds: true, isLost: true }, []],
    ['within the lease of an unconfirmed marker', { succeeds: true }, ['once-repeated']],
    ['after the lease of an unconfirmed marker', { succeeds: true, isLate: true }, []],
    ['after a confirmed marker', { succeeds: true, isLate: true, isConfirmed: true }, ['once-repeated']],
  ])('judges a second run %s', (_, history: Record<string, boolean | undefined>, expected) => {
    const { isLost, succeeds, isConfirmed, isLate } = history;
    const oracle = new OnceOracle(report);
    const first = runOf(1n);
    oracle.begin(first);
    first.lease.held = !isLost;
    if (succeeds !== undefined) oracle.end(first, succeeds);
    if (isConfirmed) oracle.confirm(KEY, 1n);
    if (isLate) nowMs = TTL_MS;
    oracle.begin(runOf(2n));
    expect(violations()).toEqual(expected);
  });

  it.each([
    [true, []],
    [false, ['once-skipped']],
  ])('judges a duplicate of work whose success is %s', (succeeds, expected) => {
    const oracle = new OnceOracle(report);
    const run = runOf(1n);
    oracle.begin(run);
    oracle.end(run, succeeds);
    oracle.skip('rival', KEY);
    expect(violations()).toEqual(expected);
  });
});

describe('LeaderOracle', () => {
  it.each([
    ['a handoff', undefined, 6n, []],
    ['two leaders', 5n, 6n, ['two-leaders']],
    ['a term that does not increase', undefined, 5n, ['fencing-token']],
  ])('judges %s', (_, oldTerm, newTerm, expected) => {
    const oracle = new LeaderOracle(report);
    const observe = (...terms: (bigint | undefined)[]): void =>
      oracle.observe(
        'group',
        terms.map((term, index) => ({ instance: `v${index}`, term })),
      );
    observe(5n, undefined);
    observe(5n, undefined);
    observe(oldTerm, newTerm);
    expect(violations()).toEqual(expected);
  });
});

describe('TickOracle', () => {
  function oracleAfter(...runs: [tick: number, term?: bigint][]): TickOracle {
    const oracle = new TickOracle(report, 'job');
    for (const [tick, term] of runs)
      oracle.run({ instance: 'v1', tickMs: tick * TICK_MS, ...(term && { term }) });
    return oracle;
  }
  const isComplete = (oracle: TickOracle, last: number): boolean =>
    oracle.outstanding(0, last * TICK_MS).length === 0;

  it('finds a tick that runs twice', () => {
    oracleAfter([0], [1]);
    expect(violations()).toEqual([]);
    oracleAfter([0], [0]);
    expect(violations()).toEqual(['tick-repeated']);
  });

  it.each([
    [1, false],
    [2, true],
  ])('judges a report of %d of two missed ticks', (count, expected) => {
    const oracle = oracleAfter([0], [2], [4]);
    oracle.fail({ tickMs: 3 * TICK_MS, count, outcome: 'missed', recordedMs: 0 });
    expect(isComplete(oracle, 4)).toBe(expected);
  });

  it.each([
    ['after its record was seen', 'missed', 1_001, ['false-miss']],
    ['before it ran late', 'missed', 999, []],
    ['for its crash', 'died', 1_001, []],
  ] as const)('judges a tick that ran and is reported %s', (_, outcome, recordedMs, expected) => {
    const oracle = oracleAfter([0]);
    oracle.read({ tick: new Date(0), outcome: 'running' }, 1_000);
    oracle.fail({ tickMs: 0, count: 1, outcome, recordedMs });
    expect(violations()).toEqual(expected);
  });

  it('counts a record that every read of the history shows only once', () => {
    const oracle = oracleAfter([0], [4]);
    for (let reads = 0; reads < 2; reads++) oracle.accept(3 * TICK_MS, 2);
    expect(isComplete(oracle, 4)).toBe(false);
  });

  it('accepts a tick that the history lists as superseded', () => {
    const oracle = oracleAfter([0, 1n], [2, 1n]);
    oracle.read({ tick: new Date(TICK_MS), outcome: 'skipped', reason: 'superseded' }, 0);
    expect(isComplete(oracle, 2)).toBe(true);
  });

  it('lets only a new leader skip ticks, and only after a short handoff', () => {
    expect(isComplete(oracleAfter([0, 1n], [3, 2n]), 3)).toBe(true);
    expect(isComplete(oracleAfter([0, 1n], [3, 1n]), 3)).toBe(false);
    expect(isComplete(oracleAfter([0, 1n], [20, 2n]), 20)).toBe(false);
  });
});

describe('StoredJobOracle', () => {
  const LATE_MS = RESEND_MS + TICK_MS;
  let oracle: StoredJobOracle;
  const tell = (atMs: number, event: JobEvent, instance = 'v1'): void =>
    oracle.observe({ ...event, instance, atMs });
  const kinds = (fromMs = 1, toMs = 0): string[] => oracle.outstanding(fromMs, toMs).map(({ kind }) => kind);

  /** Lets an instance with an open record probe the server until `LATE_MS`, and fail once at `failsMs`. */
  function keepOpen(job: string, failsMs?: number): void {
    for (let atMs = 0; atMs <= LATE_MS; atMs += 1_000)
      tell(atMs, { type: 'probed', isReachable: atMs !== failsMs });
    oracle.read(
      job,
      [{ tick: new Date(0), startedAt: new Date(0), endedAt: undefined, replica: 'v1~a' }],
      LATE_MS,
    );
  }

  beforeEach(() => {
    oracle = new StoredJobOracle(report, { stored: 'stored', skipping: 'skipping' });
  });

  it('finds a job that runs twice', () => {
    for (const tickMs of [0, TICK_MS]) tell(0, { type: 'started', job: 'stored', tickMs });
    expect(violations()).toEqual([]);
    tell(0, { type: 'started', job: 'stored', tickMs: 0 }, 'v2');
    expect(violations()).toEqual(['job-repeated']);
  });

  const run = { job: 'a', tickMs: 0 };
  const failure = { ...run, type: 'failed', count: 1, recordedMs: 0 } as const;

  it.each<[string, JobEvent, string[]]>([
    ['has only started', { ...run, type: 'started' }, ['job-unreported']],
    ['has ended', { ...run, type: 'ended' }, []],
    ['is reported as crashed', { ...failure, outcome: 'died' }, []],
    ['is reported to wait', { ...failure, outcome: 'missed', reason: 'no-handler' }, ['job-unreported']],
  ])('judges a one-off job that %s', (_, event, expected) => {
    tell(0, { ...run, type: 'scheduled' });
    tell(0, event);
    expect(kinds()).toEqual(expected);
  });

  it.each<[string, ('started' | 'ended')[], number | undefined, string[]]>([
    ['whose code has not started', [], undefined, ['phantom-run']],
    ['whose code has ended', ['started', 'ended'], undefined, ['phantom-run']],
    ['whose code runs', ['started'], undefined, []],
    ['of an instance that was cut off', [], 5_000, []],
  ])('judges a running record %s', (_, types, failsMs, expected) => {
    for (const type of types) tell(0, { ...run, type });
    keepOpen('a', failsMs);
    expect(violations()).toEqual(expected);
  });

  it.each([
    ['a run that does not exist', undefined, ['false-skip']],
    ['the run of an instance that was cut off', 5_000, []],
  ])('judges a tick that is skipped for %s', (_, failsMs, expected) => {
    tell(LATE_MS, { type: 'ended', job: 'stored', tickMs: LATE_MS });
    keepOpen('skipping', failsMs);
    expect(kinds(LATE_MS, LATE_MS)).toEqual(expected);
  });

  it.each([
    ['has just started an earlier tick', -1, 0, true],
    ['has started nothing for long', -1, BACKLOG_GAP_MS, false],
    ['has passed it', 1, 0, false],
  ])(
    'takes a tick for a backlog only while its job catches up: one that %s',
    (_, offset, ageMs, isBacklog) => {
      tell(Date.now() - ageMs, { type: 'started', job: 'stored', tickMs: offset * TICK_MS });
      expect(oracle.outstanding(0, 0).find(({ subject }) => subject === 'stored')).toMatchObject({
        isBacklog,
      });
    },
  );

  it('counts exactly the ticks that one report covers', () => {
    tell(0, {
      ...failure,
      job: 'stored',
      tickMs: 2 * TICK_MS,
      count: 2,
      outcome: 'missed',
      reason: 'not-started',
    });
    const missing = oracle.outstanding(0, 2 * TICK_MS).filter(({ subject }) => subject === 'stored');
    expect(missing).toMatchObject([{ detail: expect.stringContaining('lacks 00:00:00') }]);
  });

  it('lists the ticks of both recurring jobs while no run excuses them', () => {
    expect(kinds(0, 0)).toEqual(['job-unreported', 'job-unreported']);
  });
});

describe('HoldOracle', () => {
  it.each([
    ['after the first', 200, '6', []],
    ['beside the first', 199, '6', ['two-holders']],
    ['with an old token', 201, '5', ['fencing-token']],
  ])('judges a second holder %s, whose event arrives earlier', (_, fromMs, fence, expected) => {
    const oracle = new HoldOracle(report);
    const hold = { type: 'held', key: KEY, atMs: 0 } as const;
    oracle.observe({ ...hold, instance: 'v2', fence, fromMs, toMs: 300 });
    for (const toMs of [100, 200]) oracle.observe({ ...hold, instance: 'v1', fence: '5', fromMs: 100, toMs });
    expect(violations()).toEqual(expected);
  });
});

describe('MessageOracle', () => {
  const deliveryOf = (fence: bigint, id = 'id', data: Payload = { name: 'first' }) => {
    return { consumer: `v${fence}`, id, data, fence, signal: { aborted: false } };
  };
  let oracle: MessageOracle;
  let first: ReturnType<typeof deliveryOf>;

  beforeEach(() => {
    oracle = new MessageOracle(report, TTL_MS);
    first = deliveryOf(5n);
    oracle.confirmPush('first');
    oracle.begin(first);
  });

  it.each([
    [false, ['two-consumers']],
    [true, []],
  ])('judges a redelivery during a handler whose abort is %s', (isAborted, expected) => {
    first.signal.aborted = isAborted;
    oracle.begin(deliveryOf(6n));
    expect(violations()).toEqual(expected);
  });

  it.each([
    ['with a higher token', 6n, 'id', []],
    ['with the same token', 5n, 'id', ['fencing-token']],
    ['under another ID', 6n, 'other', ['message-duplicated']],
  ])('judges a delivery after a failure %s', (_, fence, id, expected) => {
    oracle.end(first, false);
    oracle.begin(deliveryOf(fence, id));
    expect(violations()).toEqual(expected);
  });

  it.each([
    ['within the visibility timeout', 1_000, false, ['message-repeated']],
    ['after the visibility timeout', TTL_MS, false, []],
    ['after a confirmed acknowledgement', TTL_MS, true, ['message-repeated']],
  ])('judges the redelivery of a handled message %s', (_, atMs, isConfirmed, expected) => {
    oracle.end(first, true);
    if (isConfirmed) oracle.confirmAck('first');
    nowMs = atMs;
    oracle.begin(deliveryOf(6n));
    expect(violations()).toEqual(expected);
  });

  it.each([
    [true, []],
    [false, ['message-order']],
  ])('judges the successor of a message whose success is %s', (succeeds, expected) => {
    oracle.end(first, succeeds);
    oracle.begin(deliveryOf(6n, 'next', { name: 'second', predecessor: 'first' }));
    expect(violations()).toEqual(expected);
  });

  it('lists a confirmed push until a handler has succeeded', () => {
    expect(oracle.outstanding()).toMatchObject([{ kind: 'message-undelivered', subject: 'first' }]);
    oracle.end(first, true);
    expect(oracle.outstanding()).toEqual([]);
  });
});
