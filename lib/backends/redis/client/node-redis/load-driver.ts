import nodeModule from 'node:module';
import type { NodeRedisSingle } from './node-redis-client.js';

interface NodeRedisPackage {
  createClient(): NodeRedisSingle;
  /** Added in version 5. */
  readonly createSentinel?: unknown;
}

/** Returns a client to duplicate, which is never connected, if `redis` 5 or newer is installed. */
export function loadNodeRedis(): NodeRedisSingle | undefined {
  // Not import(): a bundler would follow it, and fail or warn in every application that has only ioredis.
  const { createRequire } = nodeModule;
  try {
    const driver = createRequire(import.meta.url)('redis') as NodeRedisPackage;
    return driver.createSentinel ? driver.createClient() : undefined;
  } catch {
    // The caller reports that ioredis is missing, and installing it is the remedy here too.
    return undefined;
  }
}
