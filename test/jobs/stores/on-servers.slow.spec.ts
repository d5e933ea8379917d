import { describe } from '@jest/globals';
import { etcd } from 'nestjs-interlock/etcd';
import { redis } from 'nestjs-interlock/redis';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import type { JobServer } from '../support/document-servers.js';
import { serverSuite } from '../support/server-suite.js';

const SERVERS: readonly JobServer[] = [
  { name: 'Redis', Server: RedisServer, backend: redis },
  { name: 'ZooKeeper', Server: ZookeeperServer, backend: zookeeper },
  { name: 'etcd', Server: EtcdServer, backend: etcd },
];

describe.each(SERVERS)('on $name', (server) => {
  serverSuite(server);
});
