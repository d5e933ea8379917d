import { inspect } from 'node:util';
import { expect, it } from '@jest/globals';
import { LockConfigurationError, LockTimeoutError, NotLeaderError } from './errors.js';

it.each([
  new LockConfigurationError('wrong'),
  new LockTimeoutError('busy', { key: 'k', waitedMs: 0 }),
  new NotLeaderError('not here', { group: 'g' }),
])('an inspected $name omits absent properties', (error) => {
  expect(inspect(error)).not.toContain('undefined');
});

it('an inspected error shows the properties that are set', () => {
  const error = new LockTimeoutError('busy', { key: 'k', waitedMs: 0, holder: 'h', expiresInMs: 7 });
  expect(inspect(error)).toMatch(
    /\{\s*code: 'LOCK_TIMEOUT',\s*key: 'k',\s*waitedMs: 0,\s*holder: 'h',\s*expiresInMs: 7\s*\}$/,
  );
});
