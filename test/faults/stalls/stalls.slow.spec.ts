/** Checks the three rules of "When the server stalls" in the guarantees. `STALL_CASES` selects cases by a pattern. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { IS_SAMPLED } from '../../support/variants.js';
import type { Report } from './application.js';
import { CASES, type StallCase } from './cases.js';
import { CaseRun, type Observation } from './run-case.js';

const PROGRAM = 'test/faults/stalls/application';
const SAMPLE = 'PostgreSQL blocks commits|MySQL blocks writes';
/** The cases mostly wait, so this many run concurrently. */
const GROUP_SIZE = Number(process.env['STALL_CONCURRENCY'] ?? 5);
/** Keeps the recoveries of a group from competing for the CPU. */
const STAGGER_MS = 5_000;
const GROUP_LIMIT_MS = 600_000;
/** Just above the longest deadline, that of a latch on MongoDB. */
const MAX_PENDING_MS = 32_000;
/** Per call. A leaked request keeps about 30; the bounded backlog of ticks, which takes minutes to fill, adds 1. */
const MAX_PROMISE_GROWTH = 6;
const RECOVERY_MS = 15_000;

const pattern = new RegExp(process.env['STALL_CASES'] ?? (IS_SAMPLED ? SAMPLE : ''));
const selected = CASES.filter(({ name }) => pattern.test(name));
const groupCount = Math.ceil(selected.length / GROUP_SIZE);
const groups = Array.from({ length: groupCount }, (_, group) => ({
  cases: selected.filter((__, nth) => nth % groupCount === group),
}));

const library = await CompiledLibrary.make(PROGRAM);
afterAll(() => library[Symbol.asyncDispose]());

/** Starts all cases before the first stall, because startups would delay a recovery. */
async function runAll(cases: readonly StallCase[]): Promise<Promise<Observation[]>[]> {
  const runs = cases.map((plan) => new CaseRun(plan));
  const starts = runs.map((run) => run.start(library.pathOf(PROGRAM)));
  await Promise.allSettled(starts);
  const results = runs.map(async (run, nth) => {
    await using _ = run;
    await starts[nth];
    await sleep(nth * STAGGER_MS);
    return await run.stall();
  });
  await Promise.allSettled(results);
  return results;
}

function above(limit: number, byFeature: Readonly<Record<string, number>>): [string, number][] {
  return Object.entries(byFeature).filter(([, value]) => value > limit);
}

/** The growth in the last third. Cleanups and latches retry for 30 s, so memory levels off in the second. */
function growth(thirds: Observation['thirds'], figure: 'promises' | 'heapBytes'): number {
  const [first = [], second = [], last = []] = thirds.map((reports) =>
    reports.map(({ memory }) => memory![figure]),
  );
  return Math.min(...last) - Math.max(...first, ...second);
}

function promisesPerCall(from: Report, to: Report): number {
  return (to.createdPromises - from.createdPromises) / (to.calls - from.calls);
}

describe.each(groups)('an application with default settings (group %#)', ({ cases }) => {
  let results: Promise<Observation[]>[];
  beforeAll(async () => {
    results = await runAll(cases);
  }, GROUP_LIMIT_MS);

  const rows = cases.flatMap((plan, nth) =>
    plan.clients.map((client, at) => ({
      name: plan.name,
      client,
      maxSessions: plan.maxSessionsWith?.[client] ?? plan.maxSessions,
      observe: async () => (await results[nth]!)[at]!,
    })),
  );

  describe.each(rows)('with $client, when $name', ({ maxSessions, observe }) => {
    it('keeps its sessions within the limit', async () => {
      expect((await observe()).sessions).toBeLessThanOrEqual(maxSessions);
    });

    it('settles every call, and accumulates no work', async () => {
      const { thirds, final } = await observe();
      const [first, second, last] = thirds.map((reports) => reports[0]) as [Report, Report, Report];
      // Proves that the stall was in effect.
      expect(last.workedAtMs['using (new name)']).toBe(first.workedAtMs['using (new name)']);
      expect(above(MAX_PENDING_MS, final.pendingMs)).toEqual([]);
      expect(growth(thirds, 'promises')).toBeLessThan(MAX_PROMISE_GROWTH * (last.calls - second.calls));
      expect(growth(thirds, 'heapBytes')).toBeLessThan(2_000_000);
      expect(promisesPerCall(second, last)).toBeLessThan(1.5 * promisesPerCall(first, second));
    });

    it('recovers every feature, and logs missed signals', async () => {
      const { recoveryMs, final } = await observe();
      const broken = above(Number.MAX_VALUE, recoveryMs);
      expect(broken.map(([feature]) => [feature, final.lastErrors[feature]])).toEqual([]);
      expect(final.hasWarnedOfMissedSignals ? 0 : final.missedSignals).toBe(0);
      checkTiming(() => expect(above(RECOVERY_MS + final.cycleMs, recoveryMs)).toEqual([]));
    });
  });
});
