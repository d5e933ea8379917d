import { describe, expect, it } from '@jest/globals';
import { isConflict, refusalOf } from '../../../lib/backends/mysql/mysql-error.js';

/** As mysql2 makes it of what the server says. */
function said(errno: number): Error {
  return Object.assign(new Error('…'), { errno, sqlState: 'HY000' });
}

describe('an error of a MySQL server', () => {
  it('is a refusal when nothing was done', () => {
    expect(refusalOf(said(1205))).toBe('busyRow');
    expect(refusalOf(said(1213))).toBe('conflict');
    expect(refusalOf(said(1290))).toBe('readOnly');
    expect(refusalOf(said(4025))).toBe('other');
  });

  it.each([
    [1020, 'a row was changed meanwhile'],
    [1213, 'a deadlock'],
    [1568, 'a transaction that somebody left open'],
  ])('is tried again when whatever was in the way is gone: %i, %s', (errno) => {
    expect(isConflict(said(errno))).toBe(true);
    expect(isConflict(said(1205))).toBe(false);
  });

  it.each([
    [1053, 'the server goes down'],
    [1180, 'a commit fails'],
    [1317, 'a statement is interrupted'],
    [1927, 'a connection is killed'],
    [1969, 'a statement took longer than max_statement_time'],
  ])('is none when it may have been done all the same: %i, %s', (errno) => {
    expect(refusalOf(said(errno))).toBeUndefined();
  });

  it('is none when it is not the server that speaks', () => {
    expect(refusalOf(Object.assign(new Error('…'), { errno: -104, code: 'ECONNRESET' }))).toBeUndefined();
  });
});
