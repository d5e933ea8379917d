import { TLS_OPTION_REMEDY } from './tls-error.js';

/** Remedies that refer to the programmatic API, by error code. The CLI replaces them with its own. */
export const REMEDIES = {
  REDIS_IS_CLUSTER: 'use redis({ cluster: [address] })',
  REDIS_IS_SENTINEL: 'use redis({ sentinels: [address], name }) with the name of the primary',
  REDIS_NOT_CLUSTER: 'pass its address to redis() without `cluster`',
  REDIS_NOT_SENTINEL: 'pass its address to redis() without `sentinels`',
  REDIS_PASSWORD_REQUIRED: 'pass one to redis()',
  REDIS_PRIMARY_UNKNOWN: 'correct `name`',
  REDIS_TLS_UNSUPPORTED: 'use a redis:// address, without `tls`',
  REDIS_TLS_UNTRUSTED: TLS_OPTION_REMEDY,
  SQL_DATABASE_REQUIRED: 'add one to the URL, or set `schema`',
  SQL_SCHEMA_MISSING: 'select another with `schema`',
  SQL_TABLES_MISSING: 'run the migration, or start once with `create: true`',
} as const;

export type RemedyCode = keyof typeof REMEDIES;

/** Names the address argument of a backend factory in a message. */
export function addressOption(factory: string): string {
  return `the address given to ${factory}()`;
}

const TIMED_OUT = /no response within|timeout|timed ?out/i;

/** A server that is slow to complete a login is running, and its address may well be correct. */
export function unreachableRemedy(factory: string, failure: string): string {
  return TIMED_OUT.test(failure)
    ? `check whether it is overloaded or paused, or a firewall blocks ${addressOption(factory)}`
    : `start it, or correct ${addressOption(factory)}`;
}
