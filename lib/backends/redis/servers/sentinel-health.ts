import type { Clock } from '../../../common/clock.js';
import type { NodeHealth } from '../../../spi/lock-backend.js';
import { HEALTH_TIMEOUT_MS, probeHealth, healthOf, downStatus } from './node-health.js';
import { knownOptions, type RedisNode, type ServerAddress } from '../client/redis-client.js';
import { addressesIn } from '../client/sentinel-reply.js';
import { directConnection, sentinelConnection, sentinelsOf } from './sentinels.js';
import { within } from '../../../common/timeouts.js';

/** Checks the health of the Sentinels and their replicas within `limitMs`. Never rejects. */
export async function sentinelHealth(
  client: RedisNode,
  clock: Clock,
  limitMs = HEALTH_TIMEOUT_MS,
): Promise<readonly NodeHealth[]> {
  const untilMs = clock.now() + limitMs;
  const probes = sentinelsOf(client).map((address) => new SentinelProbe(client, address, clock, untilMs));
  // Use the first response, since other Sentinels may be unresponsive.
  const replicas = await Promise.any(probes.map((probe) => probe.replicas)).catch(() => []);
  const [seen, sentinels] = await Promise.all([
    Promise.all(replicas.map((address) => probeReplica(client, address, clock, untilMs))),
    Promise.all(probes.map((probe) => probe.health)),
  ]);
  return [...seen, ...sentinels].map((node) => ({ ...node, spare: true }));
}

/** A temporary connection that reads one Sentinel's health and replica list. */
class SentinelProbe {
  readonly replicas: Promise<readonly ServerAddress[]>;
  readonly health: Promise<NodeHealth>;

  constructor(client: RedisNode, address: ServerAddress, clock: Clock, untilMs: number) {
    const node = `${address.host}:${address.port}`;
    const { name } = knownOptions(client);
    const connection = sentinelConnection(client, address, {});
    const leftMs = (): number => Math.max(1, untilMs - clock.now());
    const connected = within(clock, leftMs(), connection.connect());
    this.replicas = connected
      .then(() => within(clock, leftMs(), connection.call('SENTINEL', 'REPLICAS', name ?? '')))
      .then(addressesIn);
    const health = connected
      .then(() => healthOf(connection, node, clock, leftMs()))
      .catch((error: unknown) => downStatus(node, error));
    this.health = health.then((found) => ({ ...found, role: 'sentinel' }));
    void Promise.allSettled([this.replicas, this.health]).then(() => connection.disconnect());
  }
}

async function probeReplica(
  client: RedisNode,
  address: ServerAddress,
  clock: Clock,
  untilMs: number,
): Promise<NodeHealth> {
  const connection = directConnection(client, address, {});
  const leftMs = Math.max(1, untilMs - clock.now());
  const health = await probeHealth(connection, `${address.host}:${address.port}`, clock, leftMs);
  return health.state === 'down' ? { ...health, role: 'replica' } : health;
}
