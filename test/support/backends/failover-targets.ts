import { redis, type RedisOptions } from '../../../lib/backends/redis/index.js';
import { PREFIX, type FailoverTarget } from './failover-scenario.js';
import { RedisClusterTopology } from '../servers/redis-cluster.js';
import { RedisSentinelTopology } from '../servers/redis-sentinel.js';
import type { RedisServer } from '../servers/redis-server.js';

/** Targets the primary of a Sentinel topology. */
export function sentinelTarget(topology: RedisSentinelTopology, settings: RedisOptions = {}): FailoverTarget {
  return {
    isConfirmed: (settings.replicas ?? 0) > 0,
    backend: () => redis({ sentinels: topology.sentinels, name: topology.name, ...settings }),
    keys: async (stem, count) => Array.from({ length: count }, (_, at) => `${stem}:${at}`),
    failOver: async (kind, meanwhile) => {
      const primary = await topology.primary();
      if (kind === 'clean') await topology.failOver();
      if (kind === 'losing') await topology.losingFailOver(meanwhile);
      if (kind === 'frozen') await freezeUntil(primary, () => topology.successorOf(primary));
    },
    heal: () => topology.heal(),
    leftovers: async () => leftoversOn([await topology.primary()]),
  };
}

/** Targets the cluster primary that serves the first slots. */
export function clusterTarget(topology: RedisClusterTopology, settings: RedisOptions = {}): FailoverTarget {
  const isOnTarget = async (key: string): Promise<boolean> => {
    const [slot, firstElsewhere] = [await topology.slotOf(`${PREFIX}:${key}`), Math.floor(16_384 / 3)];
    return slot < firstElsewhere;
  };
  return {
    isConfirmed: (settings.replicas ?? 0) > 0,
    backend: () => redis({ cluster: topology.nodes, ...settings }),
    keys: async (stem, count) => {
      const found: string[] = [];
      for (let at = 0; found.length < count / 2; at++) {
        const key = `${stem}:${at}`;
        if (await isOnTarget(key)) found.push(key);
      }
      for (let at = 0; found.length < count; at++) {
        const key = `${stem}:anywhere:${at}`;
        found.push(key);
      }
      return found;
    },
    failOver: async (kind, meanwhile) => {
      const primary = await topology.primaryOf(0);
      const replica = await topology.replicaOf(primary);
      if (kind === 'clean') await topology.failOver(primary);
      if (kind === 'losing') await topology.losingFailOver(primary, meanwhile);
      if (kind === 'frozen') await freezeUntil(primary, () => topology.untilPromoted(replica));
    },
    heal: () => topology.heal(),
    leftovers: async () => leftoversOn(await topology.primaries()),
  };
}

async function freezeUntil(primary: RedisServer, replaced: () => Promise<unknown>): Promise<void> {
  primary.freeze();
  try {
    await replaced();
  } finally {
    primary.thaw();
  }
}

async function leftoversOn(primaries: readonly RedisServer[]): Promise<string[]> {
  const names = await Promise.all(
    primaries.map(async (server) => (await server.call('KEYS', '*')) as string[]),
  );
  // fencing tokens stay, and tombstones and holder reports expire
  return names.flat().filter((name) => !/:fence$|:gone:|:reports-1/.test(name));
}
