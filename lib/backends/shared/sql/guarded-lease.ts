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
  /** The module's prefix. Default: taken from the lease, otherwise 'interlock'. */
  readonly prefix?: string;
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
  if (prefix !== undefined || serverKey === undefined)
    return canonicalKey(checkPrefix(prefix ?? 'interlock'), key);
  if (SERVER_KEY.test(serverKey)) return serverKey;
  throw new LockKeyError(`serverKey is ${show(serverKey)}; pass lease.serverKey, or omit it.`);
}
