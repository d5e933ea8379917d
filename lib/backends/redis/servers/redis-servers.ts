import type { LockMode, NodeHealth } from '../../../spi/lock-backend.js';
import type { RedisNode } from '../client/redis-client.js';
import type { Subscription, Listener } from '../wake-ups/subscription.js';

/** The servers behind a client, in whatever topology. */
export interface RedisServers {
  /** For people; never with credentials. */
  readonly address: string;
  /** The connections to those that take writes, as far as they are known. */
  primaries(): readonly RedisNode[];
  /** Rejects, in a sentence, servers that cannot keep locks; resolves with what had better be known of them. */
  check(): Promise<readonly Error[]>;
  /** What is behind a failure to connect, where the client does not tell. Never rejects. */
  causeOf?(failure: unknown): Promise<unknown>;
  /** Where the last fence of this lock is remembered. */
  fenceName(key: string): string;
  /**
   * What a step names besides the lock, whose mode is that, or not known. A cluster that is moving the keys of a lock
   * one by one then sees that some are elsewhere and refuses the step; else it would look for all of them where the
   * first one is missed, and find nothing: a lease that is alive would be said to be gone.
   */
  witnesses(key: string, mode?: LockMode): readonly string[];
  /** The connection over which a step on this lock goes; undefined when it is not known. */
  nodeOf(key: string): RedisNode | undefined;
  /** The same for all keys of a server; cheap, and undefined where none is known. */
  serverOf(key: string): string | undefined;
  /** Whether a server may pass a step on to another one. */
  readonly redirects: boolean;
  /** Whether its keys are in slots, each of which may be on another server; known after `check`. */
  readonly isDivided: boolean;
  /** Steps on locks of different slots cannot be one script. */
  slotOf(key: string): number;
  /** Calls `changed` when a connection to a primary was lost and found again, or another server is primary. */
  watch(changed: () => void): void;
  unwatch(): Promise<void>;
  subscription(listener: Listener): Subscription;
  /** All at once, each within `limitMs`. Never rejects. */
  health(limitMs?: number): Promise<readonly NodeHealth[]>;
}
