import { describe, expect, it } from '@jest/globals';
import { isConflict, refusalOf } from '../../../lib/backends/mysql/mysql-error.js';

/** Builds a server error as mysql2 does. */
function serverError(errno: number): Error {
  return Object.assign(new Error('…'), { errno, sqlState: 'HY000' });
}

describe('an error of a MySQL server', () => {
  it('is a refusal if the statement had no effect', () => {
    expect(refusalOf(serverError(1205))).toBe('busyRow');
    expect(refusalOf(serverError(1213))).toBe('conflict');
    expect(refusalOf(serverError(1290))).toBe('readOnly');
    expect(refusalOf(serverError(4025))).toBe('other');
  });

  it.each([
    [1020, 'a row was changed meanwhile'],
    [1213, 'a deadlock'],
    [1568, 'a transaction that somebody left open'],
  ])('is retried after a transient conflict: %i, %s', (errno) => {
    expect(isConflict(serverError(errno))).toBe(true);
    expect(isConflict(serverError(1205))).toBe(false);
  });

  it.each([
    [1053, 'the server goes down'],
    [1180, 'a commit fails'],
    [1317, 'a statement is interrupted'],
    [1927, 'a connection is killed'],
    [1969, 'a statement took longer than max_statement_time'],
  ])('is not a refusal if the outcome is unknown: %i, %s', (errno) => {
    expect(refusalOf(serverError(errno))).toBeUndefined();
  });

  it.each([3032, 6400, 6401])('is a refusal in offline mode: %i', (errno) => {
    expect(refusalOf(serverError(errno))).toBe('offline');
  });

  it('is distinguished from a socket error', () => {
    expect(refusalOf(Object.assign(new Error('…'), { errno: -104, code: 'ECONNRESET' }))).toBeUndefined();
  });
});
