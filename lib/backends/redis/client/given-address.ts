import { LockConfigurationError, show } from '../../../common/errors.js';
import type { RedisAddress, RedisOptions } from './redis-client.js';

/** By what other clients take a server or a database; ioredis passes over it, and goes to its own default. */
const FOREIGN = ['socket', 'database'];

const ONE_DATABASE =
  'a cluster only has database 0: omit the number, and use the lock prefix to separate applications.';

/**
 * In a form of which ioredis drops nothing: it would make a path of `valkey://`, an address without TLS of `REDISS://`, and
 * database 0 of anything that is no number.
 *
 * @throws LockConfigurationError when the database is none
 */
export function wholeUrl(url: string, inCluster = false): string {
  const [, secure, database = ''] = /^(?:redis|valkey)(s?):\/\/[^/?#]*\/?([^?#]*)/i.exec(url) ?? [];
  if (secure === undefined) return url;
  // behind an @ it is the rest of a password, of which the URL's reader tells
  if (!/^\d*\/?$|@/.test(database)) {
    throw new LockConfigurationError(
      'The URL passed to redis() ends in an invalid database number: use the form redis://host:6379/2, or { path } for a Unix socket.',
    );
  }
  if (inCluster && Number(database.replace('/', '')))
    throw new LockConfigurationError(`redis(): ${ONE_DATABASE}`);
  return url.replace(/^\w+/, `redis${secure.toLowerCase()}`);
}

/** The same for options. */
export function wholeOptions(given?: object): RedisOptions {
  const options: RedisOptions = { ...given };
  const foreign = FOREIGN.find((name) => options[name] !== undefined);
  if (foreign) {
    throw new LockConfigurationError(
      `redis() has no option ${foreign}: use redis(url, options), or host, port and db.`,
    );
  }
  const { cluster, db, redisOptions } = options;
  // the client would choose it all the same, and end the process by an unhandled rejection
  if (Number.isNaN(Number(db ?? 0)))
    throw new LockConfigurationError(`db is ${show(db)}; pass a database number to redis(), or omit it.`);
  if (!cluster) return options;
  if (db || (redisOptions as RedisOptions | undefined)?.db)
    throw new LockConfigurationError(`redis(): ${ONE_DATABASE}`);
  const whole = (node: RedisAddress): RedisAddress =>
    typeof node === 'string' ? wholeUrl(node, true) : node;
  return { ...options, cluster: [cluster].flat().map(whole) };
}
