import { EtcdWorld } from './etcd.js';
import type { Letter } from '../fault-table.js';
import { MariadbWorld } from './mariadb.js';
import { MemoryWorld } from './memory.js';
import { PostgresWorld } from './postgres.js';
import { ClusterWorld, SentinelWorld, SingleRedisWorld } from './redis.js';
import { QuorumWorld } from './redlock.js';
import type { World } from '../topology.js';
import { ZookeeperWorld } from './zookeeper.js';

/** Starts the topology of each backend. */
export const WORLDS: Readonly<Partial<Record<Letter, () => Promise<World>>>> = {
  M: async () => new MemoryWorld(),
  R: () => SingleRedisWorld.start(),
  S: () => SentinelWorld.start(),
  C: () => ClusterWorld.start(),
  L: () => QuorumWorld.start(),
  P: () => PostgresWorld.start(),
  Y: () => MariadbWorld.start(),
  Z: () => ZookeeperWorld.start(),
  E: () => EtcdWorld.start(),
};
