/**
 * The specs in INTERLOCK_SPECS as one file, which stops at its first failure. For each mutant, Stryker's Jest runner
 * would otherwise load the library once per spec, and run every covering test.
 */
import { describe } from '@jest/globals';
import { addEventHandler, type State } from 'jest-circus';
// Each registers an afterEach on its first import, which must apply to every spec.
import '../support/apps/election-fixture.js';
import '../support/apps/guarded-app.js';
import '../support/apps/http-app.js';
import '../support/apps/rig.js';

// The exported getState() belongs to another copy of jest-circus.
let state!: State;
addEventHandler((_, current) => void (state = current));

for (const spec of process.env['INTERLOCK_SPECS']?.split('\n') ?? []) {
  // The callback of describe() cannot await an import.
  describe(spec, () => {});
  const root = state.rootDescribeBlock;
  state.currentDescribeBlock = root.children.at(-1) as typeof root;
  await import(`../../${spec}`);
  state.currentDescribeBlock = root;
}

let hasFailed = false;
addEventHandler((event) => {
  if (event.name === 'test_done' && event.test.errors.length > 0) hasFailed = true;
  if (event.name === 'test_start' && hasFailed) event.test.mode = 'skip';
});
