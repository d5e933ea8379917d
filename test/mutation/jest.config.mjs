import { join } from 'node:path';
import base from '../../jest.config.js';

// Stryker overrides only top-level settings, so the project is flattened.
export default {
  ...base.projects[0],
  // Stryker loads the environment itself, and does not know <rootDir>.
  testEnvironment: join(import.meta.dirname, '../../scripts/test/jest/environment.cjs'),
  testMatch: ['<rootDir>/test/mutation/bundle.ts'],
  // A lost wake-up is a hang, and the usual limit is five minutes.
  testTimeout: 30_000,
};
