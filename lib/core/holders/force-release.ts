/** Evicts the holders of a key, or one of them. */
import { LockConfigurationError, quote, show } from '../../common/errors/errors.js';
import { optionNames } from '../../common/input/option-names.js';
import { BackendError } from '../../spi/backend-error.js';
import type { HolderSnapshot, LockBackend, LockSnapshot } from '../../spi/lock-backend.js';
import { assertKnownKeys } from '../../common/input/option-checks.js';
import type { ForceReleaseOptions } from './lock-info.js';

const OPTIONS = optionNames<ForceReleaseOptions>({ fence: true, by: true });

/**
 * A `fence` that is present but undefined is refused: it usually comes from a holder that was not found, and would
 * evict the current holder.
 *
 * @throws LockConfigurationError if an option is invalid
 */
export function resolveForceReleaseOptions(options: ForceReleaseOptions): {
  readonly fence: bigint | undefined;
  readonly by: string | undefined;
} {
  assertKnownKeys('option of forceRelease', options, OPTIONS);
  const { fence, by } = options;
  if (by !== undefined && typeof by !== 'string')
    throw new LockConfigurationError(`by is ${show(by)}; expected the name of the operator.`);
  if (!('fence' in options)) return { fence: undefined, by };
  const isInteger = typeof fence === 'bigint' || typeof fence === 'string' || Number.isSafeInteger(fence);
  if (isInteger && /^\d{1,20}$/.test(String(fence))) return { fence: BigInt(String(fence)), by };
  throw new LockConfigurationError(
    `fence is ${show(fence)}; pass a holder's fencing token from inspect(), or omit the option to evict all holders.`,
  );
}

/**
 * Without `evictHolder`, it abandons the holder's claim. The contract makes that atomic and specific to the owner, but
 * the holder is not notified, and a lingering entry remains.
 *
 * @param lock with its prefix
 */
export async function evictHolder(
  backend: LockBackend,
  lock: LockSnapshot,
  holder: HolderSnapshot,
): Promise<boolean> {
  const { key, mode, of } = lock;
  const { owner, fence, take, expiresInMs } = holder;
  if (backend.evictHolder) return backend.evictHolder(key, { owner, fence });
  await backend.abandon({
    key,
    owner,
    mode,
    take,
    of,
    ttlMs: Math.max(1, Math.ceil(expiresInMs)),
    queue: false,
  });
  if (!(await backend.inspect(key))?.holders.some((one) => one.owner === owner)) return true;
  throw new BackendError(
    `the backend ${quote(backend.traits.name)} cannot evict that holder alone; release the key without a fencing token`,
    'denied',
  );
}
