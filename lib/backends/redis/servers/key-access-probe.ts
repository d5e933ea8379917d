/** Detects servers that restrict which keys one script may access. */
import { BackendError } from '../../../spi/backend-error.js';
import type { RedisClient } from '../client/redis-client.js';
import { codeOf, isMissingCommand, messageOf } from '../redis-error.js';
import { lockName } from '../operations/key-names.js';

/** Cannot collide with a lock, because prefixes contain no `#`. */
export const PROBE_KEY = '#:start';

/** Reads declared and derived keys, like the lock scripts. */
const PROBE_SCRIPT = "return redis.call('EXISTS', KEYS[1], KEYS[1] .. ':held', KEYS[2])";

/**
 * False if a lock and its fencing token key are in different slots of a cluster behind a single address.
 *
 * @throws BackendError if scripts cannot access derived keys at all
 */
export async function canAccessTogether(
  client: RedisClient,
  address: string,
  fenceName: string,
): Promise<boolean> {
  try {
    await client.eval(PROBE_SCRIPT, 2, lockName(PROBE_KEY), fenceName);
    return true;
  } catch (error) {
    const message = messageOf(error);
    if (/CROSSSLOT|same slot|non local key/i.test(message)) return false;
    // An ACL or transient error is inconclusive, and the check of the server reports a missing command.
    if (codeOf(message) !== 'ERR' || isMissingCommand(error)) return true;
    throw new BackendError(
      `Redis at ${address} cannot be used: its scripts cannot access the keys of a lock (${message}); use a standard Redis or Valkey database.`,
      'denied',
    );
  }
}
