import { describe, expect, it } from '@jest/globals';
import { isLostStatement, refusalOf } from '../../../lib/backends/postgres/postgres-error.js';
import { NotSent } from '../../../lib/backends/shared/sql/sql-error.js';

/** As pg makes it of what the server says; the severity is in the server's language (`lc_messages`). */
function said(severity: string, code: string): Error {
  return Object.assign(new Error('…'), { severity, code });
}

describe('an error of a PostgreSQL server', () => {
  it.each(['ERROR', 'FEHLER', 'ERREUR', 'エラー'])('is a refusal when it is called %s', (severity) => {
    expect(refusalOf(said(severity, '55P03'))).toBe('busyRow');
    expect(refusalOf(said(severity, '40001'))).toBe('conflict');
    expect(refusalOf(said(severity, '42501'))).toBe('permission');
    expect(refusalOf(said(severity, '23514'))).toBe('other');
  });

  it.each([
    ['FATAL', '57P01'],
    ['ВАЖНО', '57P01'],
    ['FATAL', '25P03'],
    ['ВАЖНО', '25P03'],
    ['PANIC', '53100'],
    ['ПАНИКА', '53100'],
    ['FATAL', '42501'],
  ])('is none when it ends the connection: %s %s', (severity, code) => {
    expect(refusalOf(said(severity, code))).toBeUndefined();
  });

  it('is no lost statement when a pooler ends the connection with it, perhaps right behind the commit', () => {
    expect(isLostStatement(said('ERROR', '08P01'))).toBe(true);
    expect(refusalOf(said('ERROR', '08P01'))).toBe('pooler');
    const crashed = said('FATAL', '08P01');
    expect(isLostStatement(crashed)).toBe(false);
    expect(refusalOf(crashed)).toBeUndefined();
    expect(refusalOf(new NotSent(crashed))).toBe('other');
  });
});
