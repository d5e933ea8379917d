/** Creates direct connections to Sentinels and the servers they monitor, with a Sentinel client's settings. */
import { PROBE_OPTIONS } from './node-health.js';
import { DISCONNECT_TIMEOUT_MS } from '../client/create-client.js';
import { knownOptions, type RedisNode, type ServerAddress } from '../client/redis-client.js';

export function sentinelsOf(client: RedisNode): ServerAddress[] {
  const { sentinels } = knownOptions(client);
  return (sentinels ?? []).map(({ host, port }) => ({ host: host ?? 'localhost', port: port ?? 26_379 }));
}

export function sentinelConnection(client: RedisNode, address: ServerAddress, settings: object): RedisNode {
  const { sentinelUsername, sentinelPassword, sentinelTLS } = knownOptions(client);
  return directConnection(client, address, {
    username: sentinelUsername ?? null,
    password: sentinelPassword ?? null,
    tls: sentinelTLS,
    db: 0,
    ...settings,
  });
}

export function directConnection(client: RedisNode, address: ServerAddress, settings: object): RedisNode {
  const connection = client.duplicate({
    ...PROBE_OPTIONS,
    disconnectTimeout: DISCONNECT_TIMEOUT_MS,
    ...address,
    sentinels: null,
    name: null,
    role: null,
    failoverDetector: false,
    keyPrefix: '',
    ...settings,
  });
  // Callers report their own errors; without a listener the driver would print them.
  connection.on('error', () => undefined);
  return connection;
}
