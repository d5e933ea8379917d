import type { Clock } from '../../../common/clock.js';
import type { NodeHealth } from '../../../spi/lock-backend.js';
import type { RedisNode } from '../client/redis-client.js';
import { NotSent, reasonOf } from '../redis-error.js';
import { evictionWarning, parseInfo } from './redis-server-info.js';
import { within } from '../../../common/timeouts.js';

export const HEALTH_TIMEOUT_MS = 1000;

/** Checks one server's health with INFO. Never rejects. */
export async function healthOf(
  client: RedisNode,
  node: string,
  clock: Clock,
  limitMs = HEALTH_TIMEOUT_MS,
): Promise<NodeHealth> {
  const startedAtMs = clock.now();
  try {
    if (client.status !== 'ready') throw new NotSent(client.status);
    const info = parseInfo(await within(clock, limitMs, client.info()));
    const { role, version, loading } = info;
    if (loading) return { ...downStatus(node, new Error('it is still loading its data'), role), version };
    const warning = evictionWarning(info, node);
    return {
      node,
      role,
      state: 'up',
      latencyMs: clock.now() - startedAtMs,
      version,
      ...(warning && { warning }),
    };
  } catch (error) {
    return downStatus(node, error);
  }
}

/** Checks health over a temporary connection, and closes it. */
export async function probeHealth(
  probe: RedisNode,
  node: string,
  clock: Clock,
  limitMs = HEALTH_TIMEOUT_MS,
): Promise<NodeHealth> {
  const untilMs = clock.now() + limitMs;
  let firstError: unknown;
  probe.on('error', (error: unknown) => (firstError ??= error));
  try {
    await within(clock, limitMs, probe.connect());
    const health = await healthOf(probe, node, clock, Math.max(1, untilMs - clock.now()));
    // ioredis 5 reports ready even if the password was rejected.
    return health.state === 'down' && firstError !== undefined ? downStatus(node, firstError) : health;
  } catch (error) {
    // The emitted error is more specific than "Connection is closed".
    return downStatus(node, firstError ?? error);
  } finally {
    probe.disconnect();
  }
}

/** Returns the error of a temporary connection attempt, if any. Never rejects. */
export async function connectErrorOf(probe: RedisNode, clock: Clock): Promise<unknown> {
  let firstError: unknown;
  const onError = (error: unknown): void => void (firstError ??= error);
  probe.on('error', onError);
  await within(clock, HEALTH_TIMEOUT_MS, probe.connect()).catch(onError);
  probe.disconnect();
  return firstError;
}

export const PROBE_OPTIONS = {
  lazyConnect: true,
  enableOfflineQueue: false,
  enableReadyCheck: false,
  autoResubscribe: false,
  retryStrategy: null,
  sentinelRetryStrategy: null,
  sentinelCommandTimeout: HEALTH_TIMEOUT_MS,
  connectTimeout: HEALTH_TIMEOUT_MS,
  disconnectTimeout: HEALTH_TIMEOUT_MS,
} as const;

export function downStatus(node: string, error: unknown, role = 'unknown'): NodeHealth {
  return { node, role, state: 'down', error: reasonOf(error) };
}
