import { quote } from '../common/errors/errors.js';
import type { Keys } from '../common/input/key.js';
import { identityOf } from '../core/lease/owner.js';
import type { LockSnapshot } from '../spi/lock-backend.js';

const MAX_NAMED = 3;

/** Names the keys of a wait with their holders, as far as the server tells. Never rejects. */
export async function describeLockWait(
  keys: Keys,
  inspect: (key: string) => Promise<LockSnapshot | null>,
): Promise<string> {
  const all = [keys].flat();
  const named = await Promise.all(
    all.slice(0, MAX_NAMED).map(async (key) => {
      const [holder] = (await inspect(key).catch(() => null))?.holders ?? [];
      return holder ? `${quote(key)} (held by ${identityOf(holder.owner)})` : quote(key);
    }),
  );
  const more = all.length > MAX_NAMED ? ` and ${all.length - MAX_NAMED} more` : '';
  return `the ${all.length === 1 ? 'lock' : 'locks'} ${named.join(', ')}${more}`;
}
