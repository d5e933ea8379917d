import { expect, it } from '@jest/globals';
import { describeError } from './describe-error.js';

it('limits the logged description of an error that quotes a huge body, and keeps its end', () => {
  const { error, stack = '' } = describeError(new Error(`${'x'.repeat(2_000_000)} is invalid`));
  expect(error).toMatch(/ is invalid$/);
  expect(error.length + stack.length).toBeLessThan(32_000);
});
