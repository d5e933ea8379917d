import type { RedisOptions } from '../../../../lib/backends/redis/index.js';
import { RedisClusterTopology } from '../../../support/servers/redis-cluster.js';
import { RedisQuorum } from '../../../support/servers/redis-quorum.js';
import { RedisSentinelTopology } from '../../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../../support/servers/redis-server.js';

export type Topology = 'a single server' | 'Sentinel' | 'Cluster' | 'Redlock';

/** The servers of one topology. Failovers happen only when a fault asks for one. */
export interface Deployment {
  readonly servers: readonly RedisServer[];
  /** The options of `redis()`, or of each node of `redlock()`. */
  readonly targets: readonly RedisOptions[];
  /** One per primary and per Sentinel. */
  readonly subscriptions: number;
  /** A server that holds locks. */
  primary(): Promise<RedisServer>;
  /** Restarts and resumes all servers. */
  heal(): Promise<void>;
  stop(): Promise<void>;
  readonly failover?: Failover;
}

export interface Failover {
  /** Swaps roles while all servers are up. */
  planned(primary: RedisServer): Promise<unknown>;
  /** Resolves when a replica has replaced the primary that `strike` disabled. */
  after(primary: RedisServer, strike: () => unknown): Promise<void>;
  /** A server that is only asked about the topology, and that clients are given first. */
  bystander(): Promise<RedisServer>;
}

const addressOf = ({ port }: RedisServer): RedisOptions => ({ host: '127.0.0.1', port });

export const DEPLOYMENTS: Record<Topology, () => Promise<Deployment>> = {
  'a single server': async () => independent([await RedisServer.start()]),
  Redlock: async () => independent((await RedisQuorum.start(3, ['--appendonly', 'yes'])).servers),

  Sentinel: async () => {
    const topology = await RedisSentinelTopology.start();
    await topology.setAutomaticFailover(false);
    return {
      servers: topology.nodes,
      targets: [{ sentinels: topology.sentinels, name: topology.name }],
      subscriptions: 4,
      primary: () => topology.primary(),
      heal: () => topology.heal(),
      stop: () => topology.stop(),
      failover: {
        planned: () => topology.failOver(),
        after: async (primary, strike) => {
          await topology.setAutomaticFailover(true);
          await strike();
          await topology.successorOf(primary);
          await topology.setAutomaticFailover(false);
        },
        bystander: async () => topology.sentinelServers[0]!,
      },
    };
  },

  Cluster: async () => {
    const topology = await RedisClusterTopology.start();
    await topology.setAutomaticFailover(false);
    const primary = () => topology.primaryOf(0);
    return {
      servers: topology.servers,
      targets: [{ cluster: topology.nodes.toReversed() }],
      subscriptions: 3,
      primary,
      heal: () => topology.heal(),
      stop: () => topology.stop(),
      failover: {
        planned: (server) => topology.failOver(server),
        after: async (server, strike) => {
          const replica = await topology.replicaOf(server);
          await replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'no');
          await strike();
          await topology.untilPromoted(replica);
          await replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes');
        },
        // Only the shard of slot 0 fails over, so the last node stays a replica.
        bystander: async () => topology.servers.at(-1)!,
      },
    };
  },
};

function independent(servers: readonly RedisServer[]): Deployment {
  return {
    servers,
    targets: servers.map(addressOf),
    subscriptions: servers.length,
    primary: async () => servers[0]!,
    heal: async () => {
      for (const server of servers)
        if (server.alive) server.thaw();
        else await server.restart();
    },
    stop: async () => void (await Promise.all(servers.map((server) => server.stop()))),
  };
}
