import type { Duration } from '../../common/input/duration.js';

/**
 * One or more locks acquired together. A lease ends on `release()`, when its `using` or `@Locked` call ends,
 * or when a lock is lost.
 */
export interface Lease {
  /** The key as the caller passed it; with several keys, the first in acquisition order. */
  readonly key: string;
  /** `key` as stored on the server, with the prefix. */
  readonly serverKey: string;
  /** All keys as the caller passed them, in acquisition order. */
  readonly keys: readonly string[];
  /** The fencing token of `key`, greater than those of all its earlier holders. */
  readonly fence: bigint;
  /** The fencing token of each of `keys`. */
  readonly fences: ReadonlyMap<string, bigint>;
  /**
   * Aborts with a `LockLostError` when a lock is lost, and with another `LockError` when its own or an
   * enclosing `atMost` or leadership term ends. A release does not abort it.
   */
  readonly signal: AbortSignal;
  /** Whether the lease is neither released nor lost, checked against the clock. */
  readonly held: boolean;
  /** Milliseconds for which the locks stay valid without another renewal; 0 if they are not held. */
  readonly expiresInMs: number;
  /**
   * Checks the lease against the clock, so it detects expiry after a blocked event loop before the signal
   * fires. Call it immediately before an irreversible step.
   *
   * @throws LockLostError if a lock was lost
   * @throws LockError if the lease was released, or `atMost` or a leadership term has ended
   */
  assertHeld(): void;
  /**
   * Sets the lease to expire `ttl` from now. Later renewals use the same TTL.
   *
   * Suppose that a process acquires a lease, extends it and passes it to another process. If a delayed duplicate of
   * the acquire request then reaches the server, the server can reset the lease to its original TTL. The adopting
   * process may then still consider the lock held after it has expired. To avoid that, acquire the lease with the
   * full `ttl` that it needs, instead of extending it.
   *
   * @param ttl from 20 ms to 24 hours
   * @throws LockLostError if a lock was lost
   * @throws LockError if the lease was released
   * @throws LockConfigurationError if `ttl` is invalid
   * @throws LockUnavailableError if the server did not confirm; the lease continues with the shorter of the
   *   old and new TTL
   */
  extend(ttl: Duration): Promise<void>;
  /**
   * Releases the locks. Repeated calls return the same result.
   *
   * @returns false if a lock had already been lost
   * @throws LockUnavailableError if the server did not confirm; the release is retried in the background
   *   until the TTL expires
   */
  release(): Promise<boolean>;
  /**
   * Returns a string with which `LockService.adopt` takes over these locks, in any process. If the lease was
   * acquired with `renew: false`, this transfers ownership: only `release()` or the TTL frees the locks, not
   * the end of the scope or a shutdown.
   *
   * @throws LockLostError if a lock was lost
   * @throws LockError if the lease was released
   */
  handle(): string;
  /** Releases the locks, for `await using`. Never throws; failures are reported in `events$`. */
  [Symbol.asyncDispose](): Promise<void>;
}
