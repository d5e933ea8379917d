import { expect, it } from '@jest/globals';
import { NotSent } from '../shared/sql/sql-error.js';
import { refusalOf } from './postgres-error.js';

it.each([
  ['(EMAXCONNSESSION) max clients reached in session mode', 'connections'],
  ['MaxClientsInSessionMode: max clients reached', 'connections'],
  ['Max client connections reached', 'connections'],
  ['Tenant or user not found', 'other'],
])("classifies a login that Supabase's pooler refuses with %j", (message, refusal) => {
  const error = Object.assign(new Error(message), { code: 'XX000', severity: 'FATAL' });
  expect(refusalOf(new NotSent(error))).toBe(refusal);
  expect(refusalOf(error)).toBeUndefined();
});
