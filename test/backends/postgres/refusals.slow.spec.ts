import { describe, expect, it } from '@jest/globals';
import { isLostStatement, refusalOf } from '../../../lib/backends/postgres/postgres-error.js';
import { NotSent } from '../../../lib/backends/shared/sql/sql-error.js';

/** Builds a server error as pg does. The severity is localized (`lc_messages`). */
function serverError(severity: string, code: string): Error {
  return Object.assign(new Error('…'), { severity, code });
}

describe('an error of a PostgreSQL server', () => {
  it.each(['ERROR', 'FEHLER', 'ERREUR', 'エラー'])('is a refusal with the severity %s', (severity) => {
    expect(refusalOf(serverError(severity, '55P03'))).toBe('busyRow');
    expect(refusalOf(serverError(severity, '40001'))).toBe('conflict');
    expect(refusalOf(serverError(severity, '42501'))).toBe('permission');
    expect(refusalOf(serverError(severity, '23514'))).toBe('other');
  });

  it.each([
    ['FATAL', '57P01'],
    ['ВАЖНО', '57P01'],
    ['FATAL', '25P03'],
    ['ВАЖНО', '25P03'],
    ['PANIC', '53100'],
    ['ПАНИКА', '53100'],
    ['FATAL', '42501'],
  ])('is not a refusal if it closes the connection: %s %s', (severity, code) => {
    expect(refusalOf(serverError(severity, code))).toBeUndefined();
  });

  it('has an unknown outcome if a pooler closes the connection with 08P01', () => {
    expect(isLostStatement(serverError('ERROR', '08P01'))).toBe(true);
    expect(refusalOf(serverError('ERROR', '08P01'))).toBe('pooler');
    const crashed = serverError('FATAL', '08P01');
    expect(isLostStatement(crashed)).toBe(false);
    expect(refusalOf(crashed)).toBeUndefined();
    expect(refusalOf(new NotSent(crashed))).toBe('other');
  });
});
