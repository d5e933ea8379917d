/** Validates the pool size and derives the request concurrency from it. */
import { LockConfigurationError, show } from '../../../common/errors.js';
import type { ConnectionConfig } from '../connection/connection-options.js';

/** The default of pg and mysql2. */
const DEFAULT_POOL_SIZE = 10;

/** Returns how many requests to send concurrently to a pool of this size. mysql2 uses 0 for "unlimited". */
export function concurrencyOf(size: unknown): number {
  return Number(size) > 0 ? Number(size) : DEFAULT_POOL_SIZE;
}

/**
 * Replaces a pool size that results from an unset variable (0, '', NaN) with the default.
 *
 * @throws LockConfigurationError if the size is negative or not a number
 */
export function withValidPoolSize(config: ConnectionConfig, option: string): ConnectionConfig {
  const { [option]: size, ...options } = config.options;
  if (size === undefined || Number(size) > 0) return config;
  if (size) throw new LockConfigurationError(`${option} is ${show(size)}; use a pool size of 1 or more.`);
  config.diagnostics.warn(
    `${option} is ${show(size)}, so the default pool size is used. Set it to 1 or more, or omit it.`,
  );
  return { ...config, options };
}
