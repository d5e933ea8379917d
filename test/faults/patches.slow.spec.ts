import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from '@jest/globals';
import { root } from '../../scripts/run.mjs';
import { MUTANTS as SHARING } from '../models/sharing/mutants.js';
import { MUTANTS as JOBS } from '../models/jobs/mutants.js';
import { MUTANTS as HANDLERS } from '../locks/handlers/mutants.js';
import { MUTANTS as MATRIX } from './matrix/mutants.js';
import { HARMLESS, MUTANTS as SIMULATOR } from '../models/simulator/mutants.js';

// The mutants themselves run only in `npm run test:all`; this notices when a refactoring breaks one.
it.each(
  [...MATRIX, ...SIMULATOR, ...HARMLESS, ...JOBS, ...SHARING, ...HANDLERS].flatMap(({ name, patches = [] }) =>
    patches.map((patch) => ({ name, ...patch })),
  ),
)('the mutant "$name" matches $file exactly once', ({ file, find }) => {
  expect(readFileSync(join(root, 'lib', file), 'utf8').split(find).length - 1).toBe(1);
});
