import { readFileSync } from 'node:fs';
import { expect, it } from '@jest/globals';
import { KINDS } from '../../../lib/latches/latch-runtime.js';
import { specFile } from '../../support/spec-file.js';

type Suite = readonly [file: string, title: string, world: string];

const SUITES = {
  memory: [['memory', "'memory'", 'new MemoryServer(']],
  redis: [
    ['redis', "'one Redis server'", 'await RedisServer.start()'],
    ['redis', "'one Redis server with a client of node-redis'", 'createClient('],
    ['redis-sentinel', "'the Redis server that Sentinels name'", 'await RedisSentinelTopology.start()'],
    ['redis-cluster', "'a Redis cluster'", 'await RedisClusterTopology.start()'],
    ['redis-cluster', "'a Redis cluster with a client of node-redis'", 'createCluster('],
  ],
  postgres: [['postgres', "'PostgreSQL'", 'await PostgresServer.start()']],
  mysql: [['mysql', 'world.name', 'of MYSQL_FLAVORS)']],
  documents: [
    ['mongodb', "'a standalone MongoDB'", 'await MongodbServer.start()'],
    ['mongodb-replica-set', "'a MongoDB replica set'", 'await MongodbServer.startReplicated()'],
    ['zookeeper', "'ZooKeeper'", 'await ZookeeperServer.start()'],
    ['etcd', "'etcd'", 'await EtcdServer.start()'],
  ],
} satisfies Record<(typeof KINDS)[number], readonly Suite[]>;

it('every latch store has a suite', () => {
  expect(Object.keys(SUITES).sort()).toEqual([...KINDS].sort());
});

it.each<Suite>(Object.values(SUITES).flat())('%s runs the suite on %s', (file, title, world) => {
  const code = readFileSync(specFile(import.meta.dirname, file), 'utf8');
  expect(code).toMatch(new RegExp(`^ *describeLatches\\(${title}, {$`, 'm'));
  expect(code).toContain(world);
});
