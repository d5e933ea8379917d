import { expect, it } from '@jest/globals';
import { lazyDriver } from './lazy-driver.js';

it.each([
  ["Cannot find package 'pg' imported from /app", 'install it'],
  ["Cannot find module 'pg/lib'", 'install it'],
  ["Cannot find module 'pg-types'", "could not load the package pg: Error: Cannot find module 'pg-types'"],
  ['Unexpected token', 'could not load the package pg: Error: Unexpected token'],
])('suggests an installation only if the driver itself is missing: %s', async (cause, message) => {
  await expect(lazyDriver('postgres', 'pg', () => Promise.reject(new Error(cause))).get()).rejects.toThrow(
    message,
  );
});
