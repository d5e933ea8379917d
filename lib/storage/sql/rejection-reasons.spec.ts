import { expect, it } from '@jest/globals';
import { BackendError } from '../../spi/backend-error.js';
import { BLOCKED_REFUSAL, mayLackSchema, SERVER_REFUSALS, TRANSIENT_REFUSALS } from './rejection-reasons.js';

const refusal = (reason: string) =>
  new BackendError(`It did not read: ${reason}.`, 'denied', { serverMessage: 'no' });

it.each([
  BLOCKED_REFUSAL,
  TRANSIENT_REFUSALS.starting,
  TRANSIENT_REFUSALS.connections,
  SERVER_REFUSALS.readOnly,
])('does not blame the schema if %s', (reason) => expect(mayLackSchema(refusal(reason))).toBe(false));

it('may blame the schema for a missing privilege', () => {
  expect(mayLackSchema(refusal('the user lacks a required privilege'))).toBe(true);
});
