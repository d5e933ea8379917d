import type { Clock } from '../../common/clock.js';
import { within } from '../shared/time-limit.js';
import { hangUp, type PostgresClient, type PostgresConnection } from './postgres-client.js';

/** A pooler may have no further connection to give. */
const LIMIT_MS = 2_000;
/**
 * While many replicas start, a pooler that hands on transactions may give each of ours the same one several times, by chance, and
 * again and again to those who ask in step.
 */
const QUESTIONS = 20;

/**
 * Whether a pooler in between leaves each of its clients one connection of the server for as long as it is there. One that
 * hands on transactions gives both of ours the same, or now this and now that.
 *
 * @param other a further one that is not open yet; without it nobody can tell
 */
export async function keepsSession(
  clock: Clock,
  connection: PostgresConnection,
  other: PostgresClient | undefined,
): Promise<boolean> {
  if (!other) return false;
  other.on('error', () => undefined);
  try {
    return await within(clock, LIMIT_MS, haveTheirOwn(connection, other));
  } catch {
    return false;
  } finally {
    hangUp(other);
  }
}

async function haveTheirOwn(one: PostgresConnection, other: PostgresClient): Promise<boolean> {
  await other.connect();
  const ones = await processOf(one);
  const others = await processOf(other);
  if (ones === others) return false;
  for (let asked = 0; asked < QUESTIONS; asked++) {
    const isOne = Math.random() < 0.5;
    if ((await processOf(isOne ? one : other)) !== (isOne ? ones : others)) return false;
  }
  return true;
}

async function processOf(connection: PostgresConnection): Promise<string> {
  const { rows } = await connection.query({ text: 'SELECT pg_backend_pid()::text', rowMode: 'array' });
  return String((rows as string[][])[0]?.[0]);
}
