import type { LockMode, NodeHealth } from '../../../spi/lock-backend.js';
import type { RedisNode } from '../client/redis-client.js';
import type { HealthCheck } from './node-health.js';
import type { Subscription, Listener } from '../notifications/subscription.js';

/** The servers behind a client, in whatever topology. */
export interface RedisServers {
  /** For messages; contains no credentials. */
  readonly address: string;
  /** Connections to the known primaries. */
  primaries(): readonly RedisNode[];
  /** Rejects if the servers are unsuitable for locks; otherwise resolves with warnings. */
  check(): Promise<readonly Error[]>;
  /** Diagnoses a connection failure that the client does not explain. Never rejects. */
  causeOf?(failure: unknown): Promise<unknown>;
  /** The key that stores this lock's last fencing token. */
  fenceName(key: string): string;
  /**
   * Extra keys to declare, so that a cluster refuses the script while the lock is partly migrated. Otherwise it would
   * run on the target node and report a live lease as gone.
   */
  migrationKeys(key: string, mode?: LockMode): readonly string[];
  /** The connection that serves this lock, if known. */
  nodeOf(key: string): RedisNode | undefined;
  /** A cheap identifier of this lock's server, if known. */
  serverOf(key: string): string | undefined;
  /** True if a server may redirect a request. */
  readonly redirects: boolean;
  /** True if keys are sharded by slot. Valid after `check`. */
  readonly isDivided: boolean;
  /** One script can only cover locks of one slot. */
  slotOf(key: string): number;
  /** Called when a server has refused a write as a replica. A cluster redirects instead. */
  onDemoted?(): void;
  /** Calls `onChange` after a reconnect to a primary, or a failover. */
  watch(onChange: () => void): void;
  unwatch(): Promise<void>;
  /** The connections that receive failover announcements. */
  subscribers?(): readonly RedisNode[];
  subscription(listener: Listener): Subscription;
  /** Checks all nodes concurrently. Never rejects. */
  health(check: HealthCheck): Promise<readonly NodeHealth[]>;
}
