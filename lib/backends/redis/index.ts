/**
 * The backends for Redis and Valkey: one primary, Sentinel, Cluster and Redlock.
 *
 * @packageDocumentation
 */

import { checkTarget } from '../shared/connection/check-target.js';
import type { WithStringPort } from '../shared/connection/option-types.js';
import { credentialProblemsOf } from '../shared/connection/credential-options.js';
import { ignoredBesideClient } from '../shared/connection/ignored-options.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { RedisBackend } from './redis-backend.js';
import { redisConfig } from './client/connection-config.js';
import type { NodeRedisClient } from './client/node-redis/node-redis-client.js';
import { assertSupportedVersion, isSuppliedClient, type SuppliedClient } from './client/supplied-client.js';
import { assertNoClient, type RedisClient, type RedisOptions } from './client/redis-client.js';
import { lockSettingsOf, withoutLockSettings, type RedisLockSettings } from './redis-settings.js';
import { withWrittenOptions } from '../../spi/written-options.js';

export type {
  RedisAddress,
  RedisClient,
  RedisCluster,
  RedisNode,
  RedisOptions,
} from './client/redis-client.js';
export type { NodeRedisClient } from './client/node-redis/node-redis-client.js';
export type { RedisLockSettings } from './redis-settings.js';
export type { RedlockNode, RedlockOptions } from '../redlock/quorum-settings.js';
export { redlock } from '../redlock/redlock.js';

/**
 * Creates a backend for Redis or Valkey 6.2 or newer. Connects with `ioredis`, which is installed with this package.
 *
 * @param url server URL; without arguments, `redis://localhost:6379`
 * @param options additional client options, and the lock settings `lockDelay`, `replicas`
 * @throws LockConfigurationError synchronously, if a lock setting is invalid, the client is unsupported, the URL is
 *   undefined, empty or would be partly ignored, or an option names another host, port, database or key prefix
 *
 * @example
 * LockModule.forRoot({ backend: redis('redis://localhost:6379'), prefix: 'shop' })
 */
export function redis(url: string | URL, options?: WithStringPort<RedisOptions>): LockBackend;
/**
 * Creates a backend for Redis or Valkey on the application's own client.
 *
 * @param client an application-owned client, which stays open at shutdown
 */
export function redis(client: RedisClient | NodeRedisClient, settings?: RedisLockSettings): LockBackend;
/** Creates a backend for Redis or Valkey from a URL or connection options, whichever the configuration has. */
export function redis(urlOrOptions: string | URL | WithStringPort<RedisOptions>): LockBackend;
// The compiler reports the error of the last overload, so the options must come after the client.
/**
 * Creates a backend for Redis or Valkey from connection options.
 *
 * @param options lock settings and any ioredis connection options
 */
export function redis(options?: WithStringPort<RedisOptions>): LockBackend;
export function redis(...given: unknown[]): LockBackend {
  checkTarget('redis', 'redis://localhost:6379', given);
  const [target, more] = given as [
    target?: string | URL | RedisOptions | SuppliedClient,
    more?: RedisOptions | RedisLockSettings,
  ];
  if (isSuppliedClient(target)) {
    assertSupportedVersion(target);
    const warnings = [
      ...ignoredBesideClient('redis', more, withoutLockSettings(more)),
      ...credentialProblemsOf('redis', (target as { options?: object }).options ?? {}).map(
        (problem) => `The supplied client's ${problem}.`,
      ),
    ];
    const backend = new RedisBackend({ client: target, warnings }, lockSettingsOf(more));
    return withWrittenOptions(backend, { lockDelay: more?.lockDelay, replicaTimeout: more?.replicaTimeout });
  }
  assertNoClient(target);
  const config = redisConfig(target, more);
  const backend = new RedisBackend(
    { ...config, options: withoutLockSettings(config.options) },
    lockSettingsOf(config.options),
  );
  const { lockDelay, replicaTimeout } = config.options;
  return withWrittenOptions(backend, { lockDelay, replicaTimeout });
}
