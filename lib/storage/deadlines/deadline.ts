/** Makes each kind of server refuse a request after its deadline, `notAfterMs`, which is a Unix time by its own clock. */
import { BackendError } from '../../spi/backend-error.js';
import type { DocumentLink } from '../../spi/document-link.js';
import type { RedisLink, ScriptStep, SqlLink } from '../../spi/server-link.js';
import { DIALECTS, type SqlDialect } from '../sql/dialect.js';
import { scripts } from './scripts.generated.js';

const EXPIRED = 'the request reached the lock server after its deadline';

/** The error with which a store reports such a refusal. */
export function requestExpired(): BackendError {
  return new BackendError(EXPIRED, 'denied');
}

export function isRequestExpired(error: Error): boolean {
  return error.message === EXPIRED;
}

/** @param key selects the node of a Redis cluster, as the key of a lock does */
export async function readServerTimeMs(
  link: RedisLink | SqlLink | DocumentLink,
  key: string,
): Promise<number> {
  const what = 'read the time';
  if (link.kind === 'documents') return (await link.collection('time').read([])).nowMs;
  if (link.kind === 'redis') {
    const time = await link.run({
      what,
      script: "return redis.call('TIME')",
      keys: [`{${key}}:time`],
      given: [],
    });
    const [seconds, micros] = time as [string, string];
    return Number(seconds) * 1_000 + Number(micros) / 1_000;
  }
  const sql = DIALECTS[link.kind];
  const [nowMs] = await link.ask({ what, text: `SELECT ${sql.asText(sql.nowMs)}`, values: [] });
  return Number(nowMs);
}

/** Runs a Redis script, unless it has a deadline that has passed. */
export function runInTime(
  link: RedisLink,
  step: ScriptStep,
  notAfterMs: number | undefined,
): Promise<unknown> {
  if (notAfterMs === undefined) return link.run(step);
  const script = `${scripts.deadline}\n${step.script}`;
  return link.run({ ...step, script, given: [...step.given, String(notAfterMs)] }).then((reply) => {
    if (reply === 'expired') throw requestExpired();
    return reply;
  });
}

/** The source of an INSERT of one row, which is empty after the deadline. */
export function rowInTime(sql: SqlDialect, values: string, notAfterMs: number | undefined): string {
  if (notAfterMs === undefined) return `VALUES (${values})`;
  return `SELECT ${values} FROM (SELECT 1) AS one_row WHERE ${sql.nowMs} <= ${notAfterMs}`;
}

/**
 * Makes the call of a routine do nothing after the deadline, by replacing one of its arguments with `idle`.
 *
 * @param position starts at 1; the arguments up to it must be placeholders
 */
export function callInTime(
  sql: SqlDialect,
  call: string,
  position: number,
  idle: string,
  notAfterMs: number,
): string {
  const before = Array.from({ length: position - 1 }, (_, index) => `${sql.placeholder(index + 1)}, `).join(
    '',
  );
  const given = sql.placeholder(position);
  const checked = `CASE WHEN ${sql.nowMs} <= ${notAfterMs} THEN ${given} ELSE ${idle} END`;
  return call.replace(`(${before}${given},`, () => `(${before}${checked},`);
}
