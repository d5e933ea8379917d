/** Option parsing that several backends share. */
import { LockConfigurationError } from '../../common/errors/errors.js';
import { durationMs, type Duration } from '../../common/input/duration.js';

const DELAY = { minMs: 0, maxMs: 3_600_000 };

/** @throws LockConfigurationError unless it is a duration of at most one hour */
export function lockDelayMsOf({ lockDelay = 0 }: { readonly lockDelay?: Duration }): number {
  return durationMs('lockDelay', lockDelay, DELAY);
}

/** Omits the named options, leaving those for the driver. */
export function without(names: ReadonlySet<string>, given: object = {}): Record<string, unknown> {
  return Object.fromEntries(Object.entries(given).filter(([name]) => !names.has(name)));
}

/** Reads the `user:password` part of a URL. Options take precedence, and a missing part is ''. */
export function credentialsOf(
  backend: string,
  userInfo: string | undefined,
  options: { readonly username?: string; readonly password?: string },
): { username: string; password: string } {
  const [name = '', ...rest] = (userInfo ?? '').split(':');
  try {
    const username = options.username ?? decodeURIComponent(name);
    return { username, password: options.password ?? decodeURIComponent(rest.join(':')) };
  } catch {
    throw new LockConfigurationError(
      `${backend}() cannot parse the credentials in its URL; escape characters such as # / ? @ % with encodeURIComponent().`,
    );
  }
}
