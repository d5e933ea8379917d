import { readFileSync } from 'node:fs';
import { expect, it } from '@jest/globals';
import { KINDS } from '../../../lib/signals/signal-runtime.js';
import { specFile } from '../../support/spec-file.js';

type Combination = readonly [file: string, title: string, server: string];

const COMBINATIONS: Readonly<Record<(typeof KINDS)[number], readonly Combination[]>> = {
  memory: [['memory', "'memory'", 'new MemoryServer(']],
  redis: [
    ['redis', "'one Redis server'", 'RedisServer.start()'],
    ['redis', "'one Redis server, with a client of node-redis'", 'createClient('],
    ['redis-sentinel', "'the Redis primary that Sentinels name'", 'RedisSentinelTopology.start()'],
    ['redis-cluster', "'a Redis cluster'", 'RedisClusterTopology.start()'],
    ['redis-cluster', "'a Redis cluster, with a client of node-redis'", 'createCluster('],
  ],
  postgres: [
    ['postgres', "'PostgreSQL'", 'PostgresServer.start()'],
    ['postgres', "'PostgreSQL behind a pooler of transactions'", 'Pgbouncer.start('],
  ],
  mysql: [['mysql', 'world.name', 'of MYSQL_FLAVORS)']],
};

it('every signal store has a suite', () => {
  expect(Object.keys(COMBINATIONS).sort()).toEqual([...KINDS].sort());
});

it.each(Object.values(COMBINATIONS).flat())('%s runs the suite on %s', (file, title, server) => {
  const code = readFileSync(specFile(import.meta.dirname, file), 'utf8');
  expect(code).toMatch(new RegExp(`^ *describeSignals\\(${title}, {$`, 'm'));
  expect(code).toContain(server);
});
