import { describe, expect, it } from '@jest/globals';
import { cannotStart as noRedis } from '../backends/redis/redis-error.js';
import { assertUsable, parseInfo } from '../backends/redis/servers/redis-server-info.js';
import { cannotStart as noDatabase, REFUSALS, type Refusal } from '../backends/shared/sql/sql-error.js';
import { unreadableUrl } from '../backends/shared/connection/unreadable-url.js';
import { BackendError } from '../spi/backend-error.js';
import { errorMessage, LockUnavailableError } from '../common/errors/errors.js';
import { withHints } from './error-hints.js';

/** API calls and options, which a CLI user cannot set. */
const API_TERMS = /\b(redis|postgres|mysql)\(|`(create|schema|name|tls|cluster|sentinels)\b/;

const thrownBy = (act: () => void): unknown => {
  try {
    act();
  } catch (error) {
    return error;
  }
  throw new Error('it threw nothing');
};

const redisErrors = [
  'connect ECONNREFUSED',
  'NOAUTH Authentication required.',
  'MOVED 1 h:2',
  "ERR unknown command 'sentinel'",
  'invalid reply: null',
  'ERR This instance has cluster support disabled',
  'write EPROTO',
  'self-signed certificate',
].map((reason) => noRedis('h:1', new Error(reason)));
const otherRedis = ['redis_mode:sentinel', 'redis_mode:cluster'].map((mode) =>
  thrownBy(() =>
    assertUsable(parseInfo(`${mode}\r\nredis_version:7.0.0\r\nrole:master`), 'h:1', 'standalone'),
  ),
);
const sqlErrors = (Object.keys(REFUSALS) as Refusal[]).map((refusal) =>
  noDatabase('PostgreSQL at h:1', new Error('no'), refusal, 'postgres'),
);
const unreadable = unreadableUrl('redis', 'redis://user:password@host:6379', { code: 'ERR_INVALID_URL' });

describe('backend errors in the CLI', () => {
  it.each([...redisErrors, ...otherRedis, ...sqlErrors, unreadable])(
    'suggest no API options: %s',
    (cause) => {
      const message = errorMessage(cause);
      const wrapped = new LockUnavailableError(message, { cause });
      const summary = new BackendError(`${message} ${message}`, 'denied', { code: 'BACKEND_NO_QUORUM' });
      for (const error of [cause, wrapped, summary, message]) expect(withHints(error)).not.toMatch(API_TERMS);
    },
  );

  it('carry the code of their cause', () => {
    expect([...redisErrors, ...otherRedis, unreadable]).toMatchObject(
      [
        'BACKEND_UNREACHABLE',
        'REDIS_PASSWORD_REQUIRED',
        'REDIS_IS_CLUSTER',
        'REDIS_NOT_SENTINEL',
        'REDIS_PRIMARY_UNKNOWN',
        'REDIS_NOT_CLUSTER',
        'REDIS_TLS_UNSUPPORTED',
        'REDIS_TLS_UNTRUSTED',
        'REDIS_IS_SENTINEL',
        'REDIS_IS_CLUSTER',
        'BACKEND_URL_INVALID',
      ].map((code) => ({ code })),
    );
  });

  it('are unchanged when their code has no hint', () => {
    const message = errorMessage(redisErrors[0]);
    expect(withHints(new BackendError(message, 'denied'))).toBe(message);
  });

  it('have their API remedies replaced with CLI flags', () => {
    expect([...redisErrors, ...otherRedis].every((error) => API_TERMS.test(errorMessage(error)))).toBe(true);
    expect(withHints(redisErrors[0])).toBe(
      'Redis at h:1 cannot be reached (connect ECONNREFUSED): start it, or correct --url.',
    );
  });
});
