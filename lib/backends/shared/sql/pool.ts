/** Driver-independent helpers that size a connection pool, check connections out and close it. */
import { LockConfigurationError, show } from '../../../common/errors/errors.js';
import type { ConnectionConfig } from '../connection/connection-options.js';
import type { Clock } from '../../../common/time/clock.js';
import { within } from '../../../common/time/timeouts.js';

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

/** A driver's socket. */
export interface Stream {
  readonly destroyed: boolean;
  destroy(reason?: Error): void;
  once(event: 'close', listener: () => void): unknown;
}

/** Waits for a pool's sockets to close, and destroys those left at the limit: a stalled server never closes them. */
export async function closePool(
  clock: Clock,
  limitMs: number,
  end: Promise<void>,
  streams: readonly Stream[],
): Promise<void> {
  const open = streams.filter(({ destroyed }) => !destroyed);
  const closed = open.map(
    (stream) =>
      new Promise<void>((resolve) => {
        stream.once('close', resolve);
      }),
  );
  await within(clock, limitMs, Promise.all([end, ...closed])).catch(() => undefined);
  for (const stream of open) stream.destroy();
}

/**
 * Limits the wait for a connection, and returns one that arrives too late to its pool.
 *
 * @param withdraw cancels the request, where the pool allows that
 */
export function checkOutWithin<T extends { release(): void }>(
  clock: Clock,
  limitMs: number,
  connecting: Promise<T>,
  withdraw?: () => void,
): Promise<T> {
  return within(clock, limitMs, connecting).catch((error: unknown) => {
    withdraw?.();
    connecting.then((late) => late.release()).catch(() => undefined);
    throw error;
  });
}
