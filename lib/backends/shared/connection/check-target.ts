import { LockConfigurationError, show } from '../../../common/errors/errors.js';

/**
 * Rejects an undefined or empty address. Defaulting to localhost could give each instance its own server, and no mutual
 * exclusion. Only a call without arguments selects the default.
 *
 * @param factory the function that received the arguments, such as `redis`
 * @param example a well-formed URL
 */
export function checkTarget(factory: string, example: string, args: readonly unknown[]): void {
  const [target] = args;
  if (args.length === 0 || (typeof target === 'object' && target !== null)) return;
  if (typeof target === 'string' && target.trim() !== '') return;
  throw new LockConfigurationError(
    `${factory}() received ${show(target)} as its address; check that the setting is defined, and pass a URL such as '${example}', options or a client.`,
  );
}

/**
 * Rejects the clients of postgres.js and Knex, which are functions.
 *
 * @param driver the package that the backend connects with
 */
export function refuseFunction(factory: string, driver: string, target: unknown): void {
  if (typeof target !== 'function') return;
  throw new LockConfigurationError(
    `${factory}() received a function, such as the client of another SQL library, but works only with the driver ${driver}. Install ${driver}, and pass a URL, options or a pool of ${driver}.`,
  );
}

/**
 * Rejects a driver object that only resembles a pool.
 *
 * @param what its description, such as `a single connection`
 */
export function refuseTarget(factory: string, what: string): never {
  throw new LockConfigurationError(
    `${factory}() received ${what}, but locks need a pool to send concurrent requests to one server. Pass a pool, URL or options for the primary.`,
  );
}
