/** Validates shard group options and computes each instance's quota. */
import { durationMs, type Duration } from '../common/input/duration.js';
import { LockConfigurationError, show } from '../common/errors/errors.js';
import { readOptions } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { checkGroup } from '../leadership/leadership-settings.js';
import { outlastingLeaseMs, type FailoverSettings } from '../spi/failover.js';

/** The options of a shard group. */
export interface ShardOptions {
  /** The group name, the same on all instances. */
  readonly group: string;
  /** How many shards there are, 1 to 1024. An instance gets none while an older one has another number. */
  readonly shards: number;
  /**
   * How long an unresponsive instance keeps its shards. Instances poll the membership every quarter of this
   * time. Default '10s'; the shards are then kept for twice `failoverTime` if that is longer.
   */
  readonly ttl?: Duration;
}

/** Validated options with defaults applied. */
export interface ShardSettings {
  readonly group: string;
  readonly shards: number;
  /** As declared, which sets the pace of rebalancing. */
  readonly ttlMs: number;
  /** The TTL of the group's locks. */
  readonly leaseMs: number;
  readonly pollIntervalMs: number;
  /** How long a release waits for aborted work to stop. */
  readonly handoffTimeoutMs: number;
}

const NAMES = optionNames<ShardOptions>({ group: true, shards: true, ttl: true });
const TTL = { minMs: 200, maxMs: 3_600_000 };
const MAX_SHARDS = 1_024;

/** @throws LockConfigurationError if an option is invalid */
export function shardSettings(options: ShardOptions, failover: FailoverSettings = {}): ShardSettings {
  options = readOptions('option of shards', options, NAMES);
  const { shards, ttl = '10s' } = options;
  const group = checkGroup(options.group);
  if (!Number.isInteger(shards) || shards < 1 || shards > MAX_SHARDS) {
    throw new LockConfigurationError(
      `shards of "${group}" is ${show(shards)}; expected an integer from 1 to ${MAX_SHARDS}.`,
    );
  }
  const ttlMs = durationMs(`ttl of the shards "${group}"`, ttl, TTL);
  const leaseMs = options.ttl === undefined ? outlastingLeaseMs(ttlMs, failover) : ttlMs;
  return { group, shards, ttlMs, leaseMs, pollIntervalMs: ttlMs / 4, handoffTimeoutMs: ttlMs / 2 };
}

/**
 * Returns the number of shards for an instance that joined after `older` others. Quotas add up to `shards` and differ by
 * at most one. None grows on a join or shrinks on a departure, so movement is minimal. Rendezvous hashing moves as few
 * shards but is uneven; ordering by name would move more.
 */
export function quota(shards: number, older: number, replicas: number): number {
  return Math.ceil(Math.max(0, shards - older) / Math.max(1, replicas));
}
