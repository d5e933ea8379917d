import { expect, it } from '@jest/globals';
import { cannotStart } from '../shared/sql/sql-error.js';
import { allowLocalKeyRetrieval } from './public-key.js';

it.each([
  ['localhost', true],
  ['127.0.0.1', true],
  ['::1', true],
  ['127.0.0.1.invalid', false],
  ['db', false],
])('allows public key retrieval from %s: %s', (host, isAllowed) => {
  const connectionConfig = { host, allowPublicKeyRetrieval: false };
  allowLocalKeyRetrieval({ config: { connectionConfig }, getConnection: () => undefined });
  expect(connectionConfig.allowPublicKeyRetrieval).toBe(isAllowed);
});

it('does not retry a login that needs the public key', () => {
  const error = cannotStart('MySQL', new Error("needs the server's RSA public key"), undefined, 'mysql');
  expect(error.certainty).toBe('denied');
  expect(error.message).toContain('allowPublicKeyRetrieval=true');
});
