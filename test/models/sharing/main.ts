/**
 * Runs seeds outside Jest, prints their violations and programs, and exits with 1 if there are any:
 * `node --import ./scripts/ts.mjs test/models/sharing/main.ts --seed 7`.
 */
import { parseArgs } from 'node:util';
import { plantPatches } from '../../faults/patching.js';
import { MUTANTS } from './mutants.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: '0' },
    seeds: { type: 'string', default: '1' },
    // injects a fault of mutants.ts, and stops at the violation that it must cause
    mutant: { type: 'string' },
  },
});
const mutant = MUTANTS.find(({ name }) => name === values.mutant);
if (values.mutant !== undefined && !mutant) throw new Error(`mutants.ts has no mutant "${values.mutant}".`);
if (mutant) plantPatches(mutant.patches);
const { simulate } = await import('./simulation.js');

for (let seed = Number(values.seed), left = Number(values.seeds); left > 0; seed++, left--) {
  const { violations, program } = await simulate(seed);
  for (const violation of violations) console.log(`seed ${seed}: ${violation}: ${program}`);
  if (violations.length > 0) process.exitCode = 1;
  if (mutant && violations.includes(mutant.violation)) break;
}
