/** Runs the seeds that the parent sends. A mutant is injected before the library is loaded. */
import type { SeedRange, Failure, RangeResult } from './worker-pool.js';
import { plant } from './mutants.js';

// Most errors are expected, and their stack traces would take a quarter of the time.
Error.stackTraceLimit = 0;
const mutant = process.argv[2];
const flaws = mutant === undefined ? {} : await plant(mutant);
const { sumBatchCounts } = await import('./batches.js');
const { runSeed } = await import('./run-seed.js');

process.on('message', (range: SeedRange) => void runRange(range).then((found) => process.send?.(found)));

async function runRange({ firstSeed, seeds, redlock }: SeedRange): Promise<RangeResult> {
  const startUs = process.cpuUsage().user;
  const failures: Failure[] = [];
  let [acquired, writes] = [0, 0];
  let batches = sumBatchCounts([]);
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    const result = await runSeed(seed, { redlock, flaws });
    acquired += result.acquired;
    writes += result.writes;
    batches = sumBatchCounts([batches, result.batches]);
    if (result.problems.length > 0) failures.push({ seed, redlock, problems: result.problems });
  }
  return { failures, acquired, writes, batches, cpuMs: (process.cpuUsage().user - startUs) / 1_000 };
}
