import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import config from '../../jest.config.js';
import { RELEASES } from './releases/index.mjs';

const [nest12] = config.projects;
/** These need a release that a sampled run does not build. */
const EARLIER_RELEASES = process.env['INTERLOCK_SAMPLE']
  ? ['/beside-stored-jobs', '/job-outbox', '/unrecorded-ticks']
  : [];
const common = { ...nest12, testPathIgnorePatterns: ['/node_modules/'] };

/** @param {import('./releases/index.mjs').Release} release @param {number} index */
function projectOf({ version }, index) {
  const path = join(import.meta.dirname, '../../.tmp/compat', version, 'specs.json');
  const { folder, selection } = JSON.parse(readFileSync(path, 'utf8'));
  const files = Object.keys(selection);
  if (files.length === 0) return [];
  const changes = RELEASES.slice(index).flatMap((release) => release.changes ?? []);
  // A checkout needs its own setup files, because they share state with its support modules.
  const isCheckout = folder.endsWith('checkout');
  const setup = (nest12?.setupFilesAfterEnv ?? [])
    .map((file) => (isCheckout ? file.replace('<rootDir>', folder) : file))
    .filter((file) => !isCheckout || existsSync(file));
  return {
    ...common,
    displayName: version,
    roots: [join(folder, 'test')],
    testMatch: files.map((file) => join(folder, file)),
    globals: { ...nest12?.globals, RELEASED_TESTS: { folder, selection, changes } },
    setupFilesAfterEnv: [
      ...setup,
      '<rootDir>/test/compat/test-filter.ts',
      '<rootDir>/test/compat/shutdown-hooks.ts',
    ],
  };
}

/** Released tests against the current library, and tests of mixed versions; scripts/test/prepare-compat.mjs prepares both. */
export default {
  ...config,
  // the tests of mixed releases wait for leases and ticks
  maxWorkers: 4,
  // over all releases, a worker would otherwise grow close to Node's heap limit
  workerIdleMemoryLimit: '2GB',
  rootDir: join(import.meta.dirname, '../..'),
  projects: [
    ...RELEASES.flatMap(projectOf),
    {
      ...common,
      displayName: 'data',
      roots: ['<rootDir>/test/compat'],
      testMatch: ['<rootDir>/test/compat/*.spec.ts'],
      testPathIgnorePatterns: EARLIER_RELEASES,
    },
  ],
};
