import { describe, expect, it } from '@jest/globals';
import { measureContention } from './contention.js';
import { simulate, formatFailure } from './worker-pool.js';
import { HARMLESS, MUTANTS, REDLOCK_MUTANTS } from './mutants.js';
import { planOf } from './plan.js';
import { runSeed } from './run-seed.js';

/** Simulations per run: about one second of CPU. */
const RUN = 200;
/** Each mutant must be detected within this many runs. The rarest, an unchecked handoff, takes over 20. */
const RUNS = 50;
/** CI runs tens of thousands more. */
const SEEDS = 2_000;
/** Generous, for a loaded machine. */
const LIMIT_MS = 1_800_000;

describe('the simulator', () => {
  it(
    'finds no violation in thousands of simulations',
    async () => {
      const { failures, seeds, acquired, writes, batches } = await simulate({ firstSeed: 1, seeds: SEEDS });
      expect(failures.map(formatFailure)).toEqual([]);
      expect(seeds).toBe(SEEDS);
      expect(acquired).toBeGreaterThan(10 * SEEDS);
      expect(writes).toBeGreaterThan(3 * SEEDS);
      expect(batches.sent).toBeGreaterThan(SEEDS / 4);
      expect(Object.entries(batches).filter(([, count]) => count === 0)).toEqual([]);
    },
    LIMIT_MS,
  );

  it.each(MUTANTS.map(({ name }) => name))(
    'detects the mutant: %s',
    async (mutant) => {
      const { failures } = await simulate({ firstSeed: 1, seeds: RUN * RUNS, mutant, maxFailures: 1 });
      expect(failures).not.toEqual([]);
    },
    LIMIT_MS,
  );

  it.each(HARMLESS.map(({ name }) => name))(
    'finds no violation for a flaw that the core tolerates: %s',
    async (mutant) => {
      const { failures } = await simulate({ firstSeed: 1, seeds: 1_000, mutant });
      expect(failures.map(formatFailure)).toEqual([]);
    },
    LIMIT_MS,
  );

  it.each(['plain', 'memory'] as const)(
    'measures the same server load per process with ten times the contention: %s',
    async (kind) => {
      const [few, many] = [await measureContention(200, kind), await measureContention(2_000, kind)];
      expect(few.perHandoff).toBeLessThanOrEqual(2);
      expect(few.perWaiterSecond).toBeLessThan(4);
      expect(many.perHandoff).toBeLessThan(1.1 * few.perHandoff);
      expect(many.perWaiterSecond).toBeLessThan(1.1 * few.perWaiterSecond);
    },
    LIMIT_MS,
  );

  it('is deterministic with batches', async () => {
    const plans = Array.from({ length: 40 }, (_, seed) => planOf(seed));
    let sent = 0;
    for (const { seed } of plans.filter(({ groupCommit, bursts }) => groupCommit && bursts > 0)) {
      const [one, again] = [await runSeed(seed, { traces: true }), await runSeed(seed, { traces: true })];
      expect(again.trace).toEqual(one.trace);
      sent += one.batches.sent;
    }
    expect(sent).toBeGreaterThan(0);
  });

  it('is deterministic for a seed', async () => {
    for (const seed of [3, 9, 27, 51]) {
      const [one, again] = [await runSeed(seed, { traces: true }), await runSeed(seed, { traces: true })];
      expect(one.trace.length).toBeGreaterThan(20);
      expect(again.trace).toEqual(one.trace);
    }
  });
});

describe('the simulator of Redlock', () => {
  it(
    'finds no violation in thousands of simulations',
    async () => {
      const { failures, acquired } = await simulate({ firstSeed: 1, seeds: SEEDS, redlock: true });
      expect(failures.map(formatFailure)).toEqual([]);
      expect(acquired).toBeGreaterThan(10 * SEEDS);
    },
    LIMIT_MS,
  );

  it.each(REDLOCK_MUTANTS.map(({ name }) => name))(
    'detects the mutant: %s',
    async (mutant) => {
      const { failures } = await simulate({
        firstSeed: 1,
        seeds: SEEDS,
        redlock: true,
        mutant,
        maxFailures: 1,
      });
      expect(failures).not.toEqual([]);
    },
    LIMIT_MS,
  );

  it('is deterministic for a seed', async () => {
    for (const seed of [3, 8, 12, 87]) {
      const options = { redlock: true, traces: true };
      const [one, again] = [await runSeed(seed, options), await runSeed(seed, options)];
      expect(one.trace.length).toBeGreaterThan(20);
      expect(again.trace).toEqual(one.trace);
    }
  });
});
