/**
 * Releases a PostgreSQL lease with a linger period that exceeds the 32-bit argument of the function `release`, about
 * 24 days. A second statement extends the period, so that this needs no migration. Both are idempotent.
 */
import type { Claim } from '../../spi/lock-backend.js';
import { afterPartialWrite } from '../../storage/documents/partial-write.js';
import { WITH_LOCK_TIMEOUT } from '../../storage/sql/postgres/lock-timeout.js';
import type { PostgresNames } from './postgres-names.js';

export const MAX_FUNCTION_LINGER_MS = 2 ** 31 - 1;

type Send = (text: string, values: readonly string[]) => Promise<unknown>;

/** Follows the release, so the outcome of the whole is unknown if it fails. */
export async function extendLinger(
  send: Send,
  { lock, holder }: PostgresNames,
  { key, owner, mode }: Claim,
  lingerMs: number,
): Promise<void> {
  const end = `now() + $3::bigint * interval '1 millisecond'`;
  const text = `
UPDATE ${mode === 'exclusive' ? lock : holder} SET lease_until = ${end}, closed_until = ${end}
 WHERE (SELECT true ${WITH_LOCK_TIMEOUT}) AND key = $1::text AND owner = $2::text
   AND lingers AND lease_until > clock_timestamp()`;
  try {
    await send(text, [key, owner, String(lingerMs)]);
  } catch (error) {
    throw afterPartialWrite(error);
  }
}
