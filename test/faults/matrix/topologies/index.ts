import { EtcdTopology } from './etcd.js';
import type { Letter } from '../fault-table.js';
import { MariadbTopology } from './mariadb.js';
import { MemoryTopology } from './memory.js';
import { ReplicaSetTopology, StandaloneMongodbTopology } from './mongodb.js';
import { PostgresTopology } from './postgres.js';
import { ClusterTopology, SentinelTopology, SingleRedisTopology } from './redis.js';
import { RedlockTopology } from './redlock.js';
import type { Topology } from '../topology.js';
import { ZookeeperTopology } from './zookeeper.js';

/** Starts the topology of each backend. */
export const TOPOLOGIES: Readonly<Partial<Record<Letter, () => Promise<Topology>>>> = {
  M: async () => new MemoryTopology(),
  R: () => SingleRedisTopology.start(),
  S: () => SentinelTopology.start(),
  C: () => ClusterTopology.start(),
  L: () => RedlockTopology.start(),
  P: () => PostgresTopology.start(),
  Y: () => MariadbTopology.start(),
  Z: () => ZookeeperTopology.start(),
  E: () => EtcdTopology.start(),
  G: () => ReplicaSetTopology.start(),
  D: () => StandaloneMongodbTopology.start(),
};
