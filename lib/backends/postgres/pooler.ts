/** Distinguishes session pooling from transaction pooling. */
import type { Clock } from '../../common/time/clock.js';
import { within } from '../../common/time/timeouts.js';
import { type PostgresClient, type PostgresConnection, rowsOf } from './postgres-client.js';
import { destroyClient } from './driver-internals.js';

/** The pooler may have no connection to spare. */
const LIMIT_MS = 2_000;
/**
 * While many instances start, a transaction pooler may assign the same server connection several times by chance, or
 * always to clients in lockstep. Hence many probes, in random order.
 */
const PROBES = 20;

/**
 * Whether a pooler dedicates a server connection to each client. A transaction pooler gives two clients the same one,
 * or changing ones.
 *
 * @param other a second, unconnected client; without it the result is false
 */
export async function keepsSession(
  clock: Clock,
  connection: PostgresConnection,
  other: PostgresClient | undefined,
): Promise<boolean> {
  if (!other) return false;
  other.on('error', () => undefined);
  try {
    return await within(clock, LIMIT_MS, haveStableBackends(connection, other));
  } catch {
    return false;
  } finally {
    destroyClient(other);
  }
}

async function haveStableBackends(one: PostgresConnection, other: PostgresClient): Promise<boolean> {
  await other.connect();
  const ones = await processOf(one);
  const others = await processOf(other);
  if (ones === others) return false;
  for (let probes = 0; probes < PROBES; probes++) {
    const isOne = Math.random() < 0.5;
    if ((await processOf(isOne ? one : other)) !== (isOne ? ones : others)) return false;
  }
  return true;
}

async function processOf(connection: PostgresConnection): Promise<string> {
  return String((await rowsOf(connection, 'SELECT pg_backend_pid()::text'))[0]?.[0]);
}
