import type { NodeHealth } from '../../../spi/lock-backend.js';
import { probeHealth, healthOf, downStatus, type HealthCheck } from './node-health.js';
import { knownOptions, type RedisNode, type ServerAddress } from '../client/redis-client.js';
import { directConnection, sentinelConnection, sentinelsOf } from './sentinels.js';

/** Checks the health of the Sentinels and their replicas. Never rejects. */
export async function sentinelHealth(client: RedisNode, check: HealthCheck): Promise<readonly NodeHealth[]> {
  const probes = sentinelsOf(client).map((address) => new SentinelProbe(client, address, check));
  // Use the first response, since other Sentinels may be unresponsive.
  const replicas = await Promise.any(probes.map((probe) => probe.replicas)).catch(() => []);
  const [seen, sentinels] = await Promise.all([
    Promise.all(replicas.map((address) => probeReplica(client, address, check))),
    Promise.all(probes.map((probe) => probe.health)),
  ]);
  return [...seen, ...sentinels].map((node) => ({ ...node, spare: true }));
}

/** A temporary connection that reads one Sentinel's health and replica list. */
class SentinelProbe {
  readonly replicas: Promise<readonly ServerAddress[]>;
  readonly health: Promise<NodeHealth>;

  constructor(client: RedisNode, address: ServerAddress, check: HealthCheck) {
    const node = `${address.host}:${address.port}`;
    const { name } = knownOptions(client);
    const connection = sentinelConnection(client, address, {});
    const connected = check.limit(connection.connect());
    this.replicas = connected
      .then(() => check.limit(connection.call('SENTINEL', 'REPLICAS', name ?? '')))
      .then(addressesIn);
    const health = connected
      .then(() => healthOf(connection, node, check))
      .catch((error: unknown) => downStatus(node, error));
    this.health = Promise.allSettled([this.replicas, health]).then(async () => {
      connection.disconnect();
      return { ...(await health), role: 'sentinel' };
    });
  }
}

async function probeReplica(
  client: RedisNode,
  address: ServerAddress,
  check: HealthCheck,
): Promise<NodeHealth> {
  const connection = directConnection(client, address, {});
  const health = await probeHealth(connection, `${address.host}:${address.port}`, check);
  return health.state === 'down' ? { ...health, role: 'replica' } : health;
}

/**
 * Reads `SENTINEL REPLICAS` or `SENTINEL SENTINELS`: a list of flat lists of names and values (RESP2), or of maps that
 * the client flattened or not.
 */
function addressesIn(reply: unknown): ServerAddress[] {
  if (!Array.isArray(reply)) return [];
  return reply.flatMap((entry: unknown) => {
    const fields = fieldsOf(entry);
    const host = fields.get('ip');
    return host ? [{ host, port: Number(fields.get('port')) }] : [];
  });
}

function fieldsOf(entry: unknown): ReadonlyMap<string, string> {
  if (Array.isArray(entry)) {
    const pairs = entry.flatMap((name: unknown, at) =>
      at % 2 === 0 ? [[String(name), String(entry[at + 1])] as const] : [],
    );
    return new Map(pairs);
  }
  const object = typeof entry === 'object' && entry !== null ? entry : {};
  return new Map(Object.entries(object).map(([name, value]) => [name, String(value)]));
}
