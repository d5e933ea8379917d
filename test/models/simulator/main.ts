/**
 * `npm run simulate -- --seeds 100000` runs that many simulations. `--first N` sets the first seed and `--for 240` a
 * time limit in seconds. `--seed N` replays one with a trace. `--mutant NAME` injects a bug. `--redlock` simulates
 * a quorum instead of a single server. `--processes N` instead measures the server load of N processes contending for 100 keys.
 */
import { parseArgs } from 'node:util';
import { simulate, formatFailure, type Failure } from './worker-pool.js';
import { HARMLESS, MUTANTS, plant, REDLOCK_MUTANTS } from './mutants.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string', default: '10000' },
    first: { type: 'string', default: '1' },
    for: { type: 'string' },
    redlock: { type: 'boolean' },
    mutant: { type: 'string' },
    processes: { type: 'string' },
  },
});
const { redlock } = values;
const mutantNames = [...MUTANTS, ...REDLOCK_MUTANTS, ...HARMLESS].map(({ name }) => name);
if (values.mutant !== undefined && !mutantNames.includes(values.mutant)) {
  throw new Error(`There is no mutant "${values.mutant}"; there are ${mutantNames.join(', ')}.`);
}
if (values.processes !== undefined) await countSteps(Number(values.processes));
else process.exitCode = values.seed === undefined ? await runMany() : await runOne(Number(values.seed));

async function countSteps(processes: number): Promise<void> {
  const { measureContention, HOT_KEYS } = await import('./contention.js');
  if (!(processes >= 20 * HOT_KEYS)) {
    throw new Error(`--processes is ${values.processes}; give at least ${20 * HOT_KEYS}.`);
  }
  for (const count of [Math.round(processes / 10), processes]) {
    for (const server of ['plain', 'memory'] as const) {
      const { perHandoff, perWaiterSecond } = await measureContention(count, server);
      const steps = `${perHandoff.toFixed(2)} operations per handoff, ${perWaiterSecond.toFixed(2)} per waiter and second`;
      console.log(`${count} processes, ${server} server: ${steps}`);
    }
  }
}

async function runOne(seed: number): Promise<number> {
  const flaws = values.mutant === undefined ? {} : await plant(values.mutant);
  const { runSeed } = await import('./run-seed.js');
  const { trace, problems, acquired } = await runSeed(seed, { redlock, flaws, traces: true });
  for (const line of trace) console.log(line);
  console.log(problems.length > 0 ? `\n${problems.join('\n')}` : `\n${acquired} leases, no violations`);
  return problems.length > 0 ? 1 : 0;
}

async function runMany(): Promise<number> {
  const startMs = performance.now();
  let loggedAtMs = startMs;
  let shown = 0;
  const { failures, seeds, acquired, writes, batches, cpuMs } = await simulate({
    firstSeed: Number(values.first),
    seeds: Number(values.seeds),
    redlock,
    mutant: values.mutant,
    maxFailures: 20,
    ...(values.for === undefined ? {} : { forMs: Number(values.for) * 1_000 }),
    onProgress: (summary) => {
      for (; shown < summary.failures.length; shown++)
        console.log(formatFailure(summary.failures[shown] as Failure));
      if (performance.now() - loggedAtMs < 10_000) return;
      loggedAtMs = performance.now();
      console.log(`${summary.seeds} simulations, ${summary.failures.length} with problems`);
    },
  });
  const seconds = ((performance.now() - startMs) / 1_000).toFixed(1);
  const each = (cpuMs / Math.max(1, seeds)).toFixed(2);
  console.log(
    `${seeds} simulations in ${seconds} s (${each} ms of one core each): ${acquired} leases, ${writes} guarded writes, ${failures.length} simulations with problems`,
  );
  if (!redlock) console.log(`Batches: ${JSON.stringify(batches)}`);
  return failures.length > 0 ? 1 : 0;
}
