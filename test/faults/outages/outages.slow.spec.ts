import { expect, it } from '@jest/globals';
import { timingFailure } from '../../../lib/testing/contract/overload-detector.js';
import { commitSeed } from '../../support/commit-seed.js';
import { commandOf, type RunPlan } from './plan.js';
import { RunProcess } from './run-process.js';

/** The final checks usually take less than the TTL, but may take minutes when something is wrong. */
const HANG_LIMIT_MS = 300_000;

const COUNTED = {
  cuts: ['onceRuns', 'terms', 'ticks', 'storedRuns', 'messages'],
  crashes: ['ticks', 'storedRuns'],
} as const;

it.concurrent.each([
  { server: 'redis', faults: 'cuts' },
  { server: 'postgres', faults: 'cuts' },
  { server: 'redis', faults: 'crashes' },
] as const)(
  'keeps the guarantees through random $faults of $server',
  async (sample) => {
    const plan: RunPlan = { ...sample, seed: commitSeed(), seconds: 15, victims: 8 };
    const lines = [commandOf(plan)];
    await using run = new RunProcess(plan, (line) => lines.push(line));
    const summary = await run.summary;
    const output = [...lines, JSON.stringify(summary)].join('\n');

    if (summary?.verdict === 'void') throw timingFailure(new Error(`The run is void: ${output}`));
    if (summary?.verdict !== 'passed') throw new Error(`The run failed: ${output}`);
    for (const name of COUNTED[plan.faults])
      expect({ name, isCounted: summary.counts[name] > 0 }).toEqual({ name, isCounted: true });
  },
  HANG_LIMIT_MS,
);
