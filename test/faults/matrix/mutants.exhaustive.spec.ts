import { execFile } from 'node:child_process';
import { describe, expect, it } from '@jest/globals';
import { LookaheadRunner } from '../../../lib/testing/contract/lookahead-runner.js';
import { MUTANTS } from './mutants.js';
import { ROOT } from '../../support/processes/test-process.js';

/** Each mutant must be detected within this many runs. */
const RUNS = '20';
/** Runs mostly wait, and the checks allow for a busy machine. */
const CONCURRENCY = 3;

/** Returns the output of `npm run faults`. */
function runMutant(mutant: string, cell: string): Promise<string> {
  const program = ['--import', './scripts/ts.mjs', 'test/faults/matrix/main.ts'];
  const args = [...program, '--mutant', mutant, '--cells', cell, '--runs', RUNS];
  const env = { ...process.env, NODE_OPTIONS: '' };
  return new Promise((resolve) => {
    execFile(process.execPath, args, { cwd: ROOT, env }, (_error, stdout, stderr) =>
      resolve(stdout + stderr),
    );
  });
}

async function find(mutant: string, cell: string): Promise<void> {
  const printed = await runMutant(mutant, cell);
  // Expect a violated invariant, not a library that fails to run.
  expect(printed).toMatch(new RegExp(`^${cell} run \\d+: I\\d+ `, 'm'));
  expect(printed).not.toContain('could not be run');
}

describe('the fault matrix', () => {
  const searches = new LookaheadRunner(
    MUTANTS.map(
      ({ name, cells }) =>
        () =>
          find(name, cells[0]),
    ),
    CONCURRENCY,
  );
  it.each(MUTANTS.map(({ name, cells }, nth) => ({ name, cell: cells[0], nth })))(
    'detects a mutant in $cell: $name',
    ({ nth }) => searches.result(nth),
  );
});
