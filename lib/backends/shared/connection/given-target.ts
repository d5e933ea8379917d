import { LockConfigurationError, show } from '../../../common/errors.js';

/**
 * A setting that is missing must not be taken for "the usual server": each replica may have one of its own there, and
 * then nothing is excluded. Only who gives nothing at all means that one.
 *
 * @param call what was given it: `redis`
 * @param example a URL of that kind
 * @param given the arguments, as they came
 * @throws LockConfigurationError when the first one says nothing
 */
export function checkTarget(call: string, example: string, given: readonly unknown[]): void {
  const [target] = given;
  if (given.length === 0 || (typeof target === 'object' && target !== null)) return;
  if (typeof target === 'string' && target.trim() !== '') return;
  throw new LockConfigurationError(
    `${call}() received ${show(target)} as its address; check that the setting is defined, and pass a URL such as '${example}', options or a client.`,
  );
}

/**
 * Some of what a client library makes looks like a pool, and is none.
 *
 * @param what it is: `a single connection`
 * @throws LockConfigurationError always
 */
export function refuseTarget(call: string, what: string): never {
  throw new LockConfigurationError(
    `${call}() received ${what}, but locks need a pool to send concurrent requests to one server. Pass a pool, URL or options for the primary.`,
  );
}
