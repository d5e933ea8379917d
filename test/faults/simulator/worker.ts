/** Runs the seeds that the parent sends. A mutant is injected before the library is loaded. */
import type { Batch, Failure, BatchResult } from './worker-pool.js';
import { plant } from './mutants.js';

// Most errors are expected, and their stack traces would take a quarter of the time.
Error.stackTraceLimit = 0;
const mutant = process.argv[2];
const flaws = mutant === undefined ? {} : await plant(mutant);
const { runSeed } = await import('./run-seed.js');

process.on('message', (batch: Batch) => void runBatch(batch).then((found) => process.send?.(found)));

async function runBatch({ firstSeed, seeds }: Batch): Promise<BatchResult> {
  const startUs = process.cpuUsage().user;
  const failures: Failure[] = [];
  let [acquired, writes] = [0, 0];
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    const result = await runSeed(seed, flaws);
    acquired += result.acquired;
    writes += result.writes;
    if (result.problems.length > 0) failures.push({ seed, problems: result.problems });
  }
  return { failures, acquired, writes, cpuMs: (process.cpuUsage().user - startUs) / 1_000 };
}
