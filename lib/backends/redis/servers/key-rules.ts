import { BackendError } from '../../../spi/backend-error.js';
import type { RedisClient } from '../client/redis-client.js';
import { codeOf, messageOf } from '../redis-error.js';
import { lockName } from '../steps/key-names.js';

/** No lock is called so: a prefix has no `#`. */
export const SAMPLE = '#:start';

/** As the steps do: with keys that are named, and one that is derived. It writes nothing. */
const TOUCH = "return redis.call('EXISTS', KEYS[1], KEYS[1] .. ':held', KEYS[2])";

/**
 * Whether one script may be on a lock and its fence, as it is on each claim; false where a database is divided behind one
 * address, and they are in two slots.
 *
 * @throws BackendError when the server's scripts cannot do at all what the locks need
 */
export async function takesTogether(
  client: RedisClient,
  address: string,
  fenceName: string,
): Promise<boolean> {
  try {
    await client.eval(TOUCH, 2, lockName(SAMPLE), fenceName);
    return true;
  } catch (error) {
    const message = messageOf(error);
    if (/CROSSSLOT|same slot|non local key/i.test(message)) return false;
    // whoever may not touch this lock, or is told to come again, learns nothing by it
    if (codeOf(message) !== 'ERR') return true;
    throw new BackendError(
      `Redis at ${address} cannot be used: its scripts cannot access the keys of a lock (${message}); use a standard Redis or Valkey database.`,
      'denied',
    );
  }
}
