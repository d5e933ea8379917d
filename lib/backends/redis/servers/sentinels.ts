/** Creates direct connections to Sentinels and the servers they monitor, with a Sentinel client's settings. */
import { followCredentials } from '../../shared/connection/current-credentials.js';
import { PROBE_OPTIONS } from './node-health.js';
import { DISCONNECT_TIMEOUT_MS } from '../client/create-client.js';
import { knownOptions, type RedisNode, type ServerAddress } from '../client/redis-client.js';

export function sentinelsOf(client: RedisNode): ServerAddress[] {
  const { sentinels } = knownOptions(client);
  return (sentinels ?? []).map(({ host, port }) => ({ host: host ?? 'localhost', port: port ?? 26_379 }));
}

export function sentinelConnection(client: RedisNode, address: ServerAddress, settings: object): RedisNode {
  const credentials = (): Record<string, string | null> => {
    const { sentinelUsername, sentinelPassword } = knownOptions(client);
    return { username: sentinelUsername ?? null, password: sentinelPassword ?? null };
  };
  const { sentinelCredentialsProvider, sentinelTLS } = knownOptions(client);
  const connection = directConnection(client, address, {
    ...credentials(),
    credentialsProvider: sentinelCredentialsProvider,
    tls: sentinelTLS,
    db: 0,
    ...settings,
  });
  followCredentials(connection.options, credentials);
  return connection;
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
