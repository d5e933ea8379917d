import type { Clock, Timer } from '../../../common/time/clock.js';
import type { NodeHealth } from '../../../spi/lock-backend.js';
import type { RedisNode } from '../client/redis-client.js';
import { codeOf, isConnectionLimit, messageOf, NotSent, reasonOf } from '../redis-error.js';
import { evictionWarning, parseInfo } from './redis-server-info.js';
import { noResponse, setResponseTimer, within } from '../../../common/time/timeouts.js';

export const HEALTH_TIMEOUT_MS = 1000;

/** One timeout for all requests of a health check. */
export interface HealthCheck {
  readonly clock: Clock;
  /** Settles like `response`, or rejects when the check has timed out. */
  limit<T>(response: Promise<T>): Promise<T>;
}

/** Runs a check whose requests must all be answered within `limitMs` from now. */
export async function runCheck<T>(
  clock: Clock,
  limitMs: number,
  body: (check: HealthCheck) => Promise<T>,
): Promise<T> {
  let timer: Timer | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setResponseTimer(clock, () => reject(noResponse(limitMs)), limitMs);
  });
  timeout.catch(() => undefined);
  try {
    return await body({ clock, limit: (response) => Promise.race([response, timeout]) });
  } finally {
    timer?.clear();
  }
}

/** Checks one server's health with INFO. Never rejects. */
export async function healthOf(client: RedisNode, node: string, check: HealthCheck): Promise<NodeHealth> {
  const { clock } = check;
  const startedAtMs = clock.now();
  try {
    if (client.status !== 'ready') throw new NotSent(client.status);
    const info = parseInfo(await check.limit(client.info()));
    const { role, version, loading } = info;
    if (loading) return { ...downStatus(node, new Error('it is still loading its data'), role), version };
    const refusal = info.hasFailedSave && role === 'primary' && (await check.limit(saveRefusalOf(client)));
    if (refusal) return { ...downStatus(node, refusal, role), version };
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

/** INFO does not show whether a failed save stops writes. If it does, the server refuses PING too. */
function saveRefusalOf(client: RedisNode): Promise<unknown> {
  return client.call('PING').then(
    () => undefined,
    (error: unknown) => (codeOf(messageOf(error)) === 'MISCONF' ? error : undefined),
  );
}

/** Checks health over a temporary connection, and closes it. */
export async function probeHealth(probe: RedisNode, node: string, check: HealthCheck): Promise<NodeHealth> {
  let firstError: unknown;
  probe.on('error', (error: unknown) => (firstError ??= error));
  try {
    await check.limit(probe.connect());
    const health = await healthOf(probe, node, check);
    // ioredis 5 reports ready even if the password was rejected.
    return health.state === 'down' && firstError !== undefined ? downStatus(node, firstError) : health;
  } catch (error) {
    // The emitted error is more specific than "Connection is closed".
    return downStatus(node, firstError ?? error);
  } finally {
    probe.disconnect();
  }
}

/**
 * Returns the error of a temporary connection attempt, if any. A client without a handshake learns of the connection limit
 * only from the reply to a command. Never rejects.
 */
export async function connectErrorOf(probe: RedisNode, clock: Clock): Promise<unknown> {
  let firstError: unknown;
  const onError = (error: unknown): void => void (firstError ??= error);
  probe.on('error', onError);
  const onRefusal = (error: unknown): void => (isConnectionLimit(error) ? onError(error) : undefined);
  const pinged = probe.connect().then(() => probe.call('PING').catch(onRefusal));
  await within(clock, HEALTH_TIMEOUT_MS, pinged).catch(onError);
  probe.disconnect();
  return firstError;
}

/** For temporary connections. Their user limits the time to connect. */
export const PROBE_OPTIONS = {
  lazyConnect: true,
  enableOfflineQueue: false,
  enableReadyCheck: false,
  autoResubscribe: false,
  retryStrategy: null,
  sentinelRetryStrategy: null,
  sentinelCommandTimeout: HEALTH_TIMEOUT_MS,
  connectTimeout: 0,
  disconnectTimeout: HEALTH_TIMEOUT_MS,
} as const;

export function downStatus(node: string, error: unknown, role = 'unknown'): NodeHealth {
  return { node, role, state: 'down', error: reasonOf(error) };
}
