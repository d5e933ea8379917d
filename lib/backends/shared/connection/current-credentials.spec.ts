import { expect, test } from '@jest/globals';
import { followCredentials } from './current-credentials.js';

test('options follow the original until their own credentials are assigned', () => {
  const original = { password: 'first' };
  const options = followCredentials({ password: 'first' }, () => original);
  original.password = 'second';
  expect(options.password).toBe('second');
  options.password = 'own';
  original.password = 'third';
  expect({ ...options }).toEqual({ password: 'own' });
});
