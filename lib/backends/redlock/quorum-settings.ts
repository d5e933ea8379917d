/** Defines and validates the options of `redlock()`. */
import { durationMs, type Duration } from '../../common/input/duration.js';
import { coerceOptions } from '../../common/input/option-values.js';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { optionNames } from '../../common/input/option-names.js';
import { redisConfig } from '../redis/client/connection-config.js';
import { assertNoClient, type RedisClient, type RedisOptions } from '../redis/client/redis-client.js';
import type { NodeRedisClient } from '../redis/client/node-redis/node-redis-client.js';
import { assertSupportedVersion, isSuppliedClient } from '../redis/client/supplied-client.js';
import type { RedisTarget } from '../redis/client/redis-connection.js';
import { lockSettingsOf, withoutLockSettings, type ResolvedLockSettings } from '../redis/redis-settings.js';
import type { WithDriverTypes } from '../shared/connection/option-types.js';

/** A Redlock node: a URL, `redis()` options, or an application-owned client. */
export type RedlockNode = string | URL | WithDriverTypes<RedisOptions> | RedisClient | NodeRedisClient;

/** The options of `redlock()`. */
export interface RedlockOptions {
  /** Three or more independent primaries, preferably an odd number. */
  readonly nodes: readonly RedlockNode[];
  /**
   * Maximum TTL of any lock. A restarted node does not vote for this long, because it may have lost votes.
   * Default: the module's `ttl`.
   */
  readonly maxTtl?: Duration;
  /**
   * Set if every node syncs each write before responding (`appendfsync always`); restarted nodes then vote
   * immediately. Default false.
   */
  readonly durable?: boolean;
  /** If false, nodes do not store fencing tokens, so tokens may repeat or decrease. Default true. */
  readonly fenced?: boolean;
  /** Per-node response timeout, after which the other nodes decide. Default '250ms'. */
  readonly nodeTimeout?: Duration;
}

export interface NodeConfig {
  readonly target: RedisTarget;
  readonly settings: ResolvedLockSettings;
}

export interface ResolvedRedlock {
  readonly nodes: readonly NodeConfig[];
  /** Undefined selects the module's `ttl`. */
  readonly maxTtlMs: number | undefined;
  readonly isDurable: boolean;
  readonly isFenced: boolean;
  readonly nodeTimeoutMs: number;
}

const OPTION_NAMES = optionNames<RedlockOptions>({
  nodes: true,
  maxTtl: true,
  durable: true,
  fenced: true,
  nodeTimeout: true,
});
const MAX_TTL = { minMs: 100, maxMs: 86_400_000 };
const NODE_TIMEOUT = { minMs: 5, maxMs: 10_000 };
const MIN_NODES = 3;

/** @throws LockConfigurationError if an option is invalid */
export function resolveRedlock(given: RedlockOptions): ResolvedRedlock {
  if (typeof given !== 'object' || given === null || !Array.isArray(given.nodes))
    throw new LockConfigurationError(
      `redlock() received ${show(given)}; pass its nodes: redlock({ nodes: [url, url, url] }).`,
    );
  const unknown = Object.keys(given).find((name) => !OPTION_NAMES.has(name));
  if (unknown !== undefined)
    throw new LockConfigurationError(
      `redlock() has no option ${unknown}; valid options: ${[...OPTION_NAMES].join(', ')}.`,
    );
  const { nodes, maxTtl, durable = false, fenced = true, nodeTimeout = 250 } = coerceOptions(given);
  if (nodes.length < MIN_NODES)
    throw new LockConfigurationError(
      `redlock() received ${nodes.length} ${nodes.length === 1 ? 'node' : 'nodes'}, too few to tolerate a failure; pass three or more, or use redis() with one.`,
    );
  return {
    nodes: nodes.map(resolveNode),
    maxTtlMs: maxTtl === undefined ? undefined : durationMs('maxTtl', maxTtl, MAX_TTL),
    isDurable: flag('durable', durable),
    isFenced: flag('fenced', fenced),
    nodeTimeoutMs: durationMs('nodeTimeout', nodeTimeout, NODE_TIMEOUT),
  };
}

function resolveNode(node: RedlockNode, index: number): NodeConfig {
  if (isSuppliedClient(node)) {
    assertSupportedVersion(node);
    return { target: { client: node }, settings: lockSettingsOf() };
  }
  assertNoClient(node);
  const isText = typeof node === 'string' && node.trim() !== '';
  if (!isText && (typeof node !== 'object' || node === null))
    throw new LockConfigurationError(
      `Node ${index + 1} of redlock() is ${show(node)}; check that the setting is defined, and pass a URL, options or a client.`,
    );
  const { options, ...config } = redisConfig(node);
  const settings = lockSettingsOf(options);
  if (settings.lockDelayMs > 0)
    throw new LockConfigurationError(
      'A node of redlock() has a lockDelay, which a quorum cannot enforce; remove it.',
    );
  return { target: { ...config, options: withoutLockSettings(options) }, settings };
}

function flag(name: string, value: unknown): boolean {
  if (typeof value === 'boolean') return value;
  throw new LockConfigurationError(`${name} is ${show(value)}; pass true or false to redlock().`);
}
