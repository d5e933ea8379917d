/** Normalizes or rejects addresses that ioredis would partly ignore. */
import { LockConfigurationError, show } from '../../../common/errors/errors.js';
import type { RedisAddress, RedisOptions } from './redis-client.js';

/** ioredis ignores these options and silently uses its defaults. */
const NODE_REDIS_OPTIONS = ['socket', 'database'];

const ONE_DATABASE =
  'a cluster only has database 0: omit the number, and use the lock prefix to separate applications.';

/**
 * ioredis would read `valkey://` as a path, `REDISS://` as plain TCP and a non-numeric database as 0.
 *
 * @throws LockConfigurationError if the database number is invalid
 */
export function normalizeUrl(url: string, inCluster = false): string {
  const [, secure, database = ''] = /^(?:redis|valkey)(s?):\/\/[^/?#]*\/?([^?#]*)/i.exec(url) ?? [];
  if (secure === undefined) return url;
  // With an @ this is the rest of a password, which the URL check reports.
  if (!/^\d*\/?$|@/.test(database)) {
    throw new LockConfigurationError(
      'The URL passed to redis() ends in an invalid database number: use the form redis://host:6379/2, or { path } for a Unix socket.',
    );
  }
  if (inCluster && Number(database.replace('/', '')))
    throw new LockConfigurationError(`redis(): ${ONE_DATABASE}`);
  return url.replace(/^\w+/, `redis${secure.toLowerCase()}`);
}

export function normalizeOptions(given?: object): RedisOptions {
  const options: RedisOptions = { ...given };
  const foreign = NODE_REDIS_OPTIONS.find((name) => options[name] !== undefined);
  if (foreign) {
    throw new LockConfigurationError(
      `redis() has no option ${foreign}: use redis(url, options), or host, port and db.`,
    );
  }
  const { cluster, db, redisOptions } = options;
  // ioredis would select it anyway and crash the process with an unhandled rejection.
  if (Number.isNaN(Number(db ?? 0)))
    throw new LockConfigurationError(`db is ${show(db)}; pass a database number to redis(), or omit it.`);
  if (!cluster) return options;
  if (db || (redisOptions as RedisOptions | undefined)?.db)
    throw new LockConfigurationError(`redis(): ${ONE_DATABASE}`);
  const normalize = (node: RedisAddress): RedisAddress =>
    typeof node === 'string' ? normalizeUrl(node, true) : node;
  return { ...options, cluster: [cluster].flat().map(normalize) };
}
