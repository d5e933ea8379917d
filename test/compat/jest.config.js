import { join } from 'node:path';
import config from '../../jest.config.js';
import { RELEASES } from './releases/index.mjs';

const [nest12] = config.projects;
/** These need a release that a sampled run does not build. */
const EARLIER_RELEASES = process.env['INTERLOCK_SAMPLE']
  ? ['/beside-stored-jobs', '/job-outbox', '/unrecorded-ticks']
  : [];
const common = { ...nest12, testPathIgnorePatterns: ['/node_modules/'] };

/** Released tests against the current library, and tests of mixed versions; scripts/test/prepare-compat.mjs prepares both. */
export default {
  ...config,
  // these tests mostly wait for leases and ticks
  maxWorkers: 4,
  rootDir: join(import.meta.dirname, '../..'),
  projects: [
    ...RELEASES.map(({ commit, specs }) => ({
      ...common,
      displayName: commit,
      roots: [`<rootDir>/.tmp/compat/${commit}/tests/test`],
      testMatch: specs.map((glob) => `<rootDir>/.tmp/compat/${commit}/tests/test/${glob}.spec.ts`),
    })),
    {
      ...common,
      displayName: 'data',
      roots: ['<rootDir>/test/compat'],
      testMatch: ['<rootDir>/test/compat/*.spec.ts'],
      testPathIgnorePatterns: EARLIER_RELEASES,
    },
  ],
};
