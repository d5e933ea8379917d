import { LockConfigurationError, LockKeyError, quote, show } from '../../../common/errors/errors.js';
import { canonicalKey, checkPrefix } from '../../../common/input/key.js';

/** The lease properties that `fenceGuard` needs. */
export interface GuardedLease {
  /** The key as requested, without the prefix. */
  readonly key: string;
  /** The lease's fencing token. */
  readonly fence: bigint;
  /** The lease's `serverKey`. If omitted, the settings must supply the module's prefix. */
  readonly serverKey?: string;
  /** Whether the lease uses local handoff (the `localHandoff` option). */
  readonly hasTurns?: boolean;
}

/** Location of the lease's lock. If a value is wrong, the condition is never true. */
export interface GuardSettings {
  /** The module's prefix. Required if the lease has no `serverKey`. */
  readonly prefix?: string | undefined;
  /** As given to the backend. Default 'interlock'. */
  readonly name?: string;
}

/** The characters of a server key, none of which can end an SQL string. */
const SERVER_KEY = /^[\w.:/@~-]{1,512}$/;

/** @throws LockKeyError, LockConfigurationError if the lease cannot be guarded */
export function serverKeyOf({ key, serverKey, hasTurns }: GuardedLease, { prefix }: GuardSettings): string {
  if (hasTurns)
    throw new LockConfigurationError(
      `The lock ${quote(key)} uses \`localHandoff\`, so the database may not know the holder's fencing token. Acquire it with \`localHandoff: 0\` to guard a statement.`,
    );
  if (prefix !== undefined) return canonicalKey(checkPrefix(prefix), key);
  if (serverKey === undefined)
    throw new LockConfigurationError(
      `fenceGuard() cannot locate the lock ${quote(key)} by its key alone. Pass the lease itself, or the module's prefix in the settings.`,
    );
  if (SERVER_KEY.test(serverKey)) return serverKey;
  throw new LockKeyError(`serverKey is ${show(serverKey)}; pass lease.serverKey, or omit it.`);
}
