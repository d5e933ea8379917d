/**
 * Runs seeds outside Jest, prints their violations, and exits with 1 if there are any:
 * `node --import ./scripts/ts.mjs test/models/jobs/main.ts --seed 7 --trace`.
 */
import 'reflect-metadata';
import { parseArgs } from 'node:util';
import { plantPatches } from '../../faults/patching.js';
import { MUTANTS } from './mutants.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: '0' },
    seeds: { type: 'string', default: '1' },
    trace: { type: 'boolean', default: false },
    // a name from scenarios.ts
    scenario: { type: 'string', default: 'ticks' },
    // injects a fault of mutants.ts, and stops at the first violation of the kind that it expects
    mutant: { type: 'string' },
  },
});
const mutant = MUTANTS.find(({ name }) => name === values.mutant);
if (values.mutant !== undefined && !mutant) throw new Error(`mutants.ts has no mutant "${values.mutant}".`);
if (mutant) plantPatches(mutant.patches);
const { SCENARIOS } = await import('./scenarios.js');
const simulate = Object.entries(SCENARIOS).find(
  ([name]) => name === (mutant?.scenario ?? values.scenario),
)?.[1];
if (!simulate) throw new Error(`scenarios.ts has no scenario "${values.scenario}".`);

for (let seed = Number(values.seed), left = Number(values.seeds); left > 0; seed++, left--) {
  const { violations, trace } = await simulate(seed);
  if (values.trace && (violations.length > 0 || values.seeds === '1')) console.log(trace.join('\n'));
  for (const violation of violations) console.log(`seed ${seed}: ${violation}`);
  if (violations.length > 0) process.exitCode = 1;
  else console.log(`seed ${seed} passes`);
  if (mutant && violations.some((violation) => new RegExp(` ${mutant.violation}$`).test(violation))) break;
}
