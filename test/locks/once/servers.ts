import { EtcdServer } from '../../support/servers/etcd-server.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisQuorum } from '../../support/servers/redis-quorum.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import type { BackendName } from './backend-targets.js';

export interface TestServer {
  readonly url: string;
  stop(): Promise<void>;
}

export const SERVERS: Record<BackendName, () => Promise<TestServer>> = {
  memory: async () => ({ url: '', stop: async () => undefined }),
  redis: () => RedisServer.start(),
  redlock: async () => {
    const quorum = await RedisQuorum.start(3);
    return { url: quorum.urls.join(), stop: () => quorum.stop() };
  },
  postgres: () => PostgresServer.start(),
  mysql: () => MariadbServer.start(),
  mongodb: () => MongodbServer.startReplicated(),
  zookeeper: () => ZookeeperServer.start(),
  etcd: () => EtcdServer.start(),
};
