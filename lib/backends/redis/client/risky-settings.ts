import { isCluster, knownOptions, type KnownOptions, type RedisClient } from './redis-client.js';

/**
 * Warns of client settings that can execute a claim long after it was abandoned, orphaning a lock for its TTL.
 *
 * Most late commands are harmless: the offline queue is never used, an abandoned owner is refused for a minute, and
 * requests are idempotent per owner. The remaining risk is a resend after an unbounded delay or a timeout.
 */
export function settingsWarnings(client: RedisClient): Error[] {
  const options = connectionOptions(client);
  if (!options || options.autoResendUnfulfilledCommands === false) return [];
  const warnings: Error[] = [];
  if (options.maxRetriesPerRequest === null) {
    warnings.push(
      risk('maxRetriesPerRequest: null', 'it resends in-flight commands after a reconnect, however late'),
    );
  }
  if (typeof options.commandTimeout === 'number') {
    warnings.push(risk('commandTimeout', 'it resends timed-out commands after a reconnect'));
  }
  return warnings;
}

/** Returns the options of the connections that reconnect, if any do. */
function connectionOptions(client: RedisClient): KnownOptions | undefined {
  const options = knownOptions(client);
  if (!isCluster(client)) return options;
  // By default a cluster replaces its node clients instead.
  if (typeof options.clusterNodeRetryStrategy !== 'function') return undefined;
  return { maxRetriesPerRequest: 20, ...options.redisOptions };
}

function risk(setting: string, why: string): Error {
  return new Error(
    `The client passed to redis() has the setting ${setting}: ${why}, which can leave an orphaned lock until its TTL expires. ` +
      'Set autoResendUnfulfilledCommands: false, or pass redis() the address instead of the client.',
  );
}
