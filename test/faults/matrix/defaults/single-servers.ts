import type { LockBackend } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { EtcdServer } from '../../../support/servers/etcd-server.js';
import { MariadbServer } from '../../../support/servers/mariadb-server.js';
import { MongodbServer } from '../../../support/servers/mongodb-server.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { ZookeeperServer } from '../../../support/servers/zookeeper-server.js';
import type { Support } from './full-app.js';

interface Server extends AsyncDisposable {
  readonly url: string;
  readonly port: number;
  kill(): Promise<void>;
  restart(): Promise<void>;
}

interface SingleServer {
  readonly name: string;
  readonly support: Support;
  readonly start: () => Promise<Server>;
  readonly backend: (url: string) => LockBackend;
}

/** One server of each kind. */
export const SINGLE_SERVERS: readonly SingleServer[] = [
  { name: 'Redis', support: 'all', start: () => RedisServer.start(), backend: (url) => redis(url) },
  {
    name: 'PostgreSQL',
    support: 'all',
    start: () => PostgresServer.start(),
    backend: (url) => postgres(url, { schema: 'public' }),
  },
  { name: 'MariaDB', support: 'all', start: () => MariadbServer.start(), backend: (url) => mysql(url) },
  {
    name: 'MongoDB',
    support: 'documents',
    start: () => MongodbServer.start(),
    backend: (url) => mongodb(url),
  },
  {
    name: 'ZooKeeper',
    support: 'documents',
    start: () => ZookeeperServer.start('tickTime=2000'),
    backend: (url) => zookeeper(url),
  },
  { name: 'etcd', support: 'documents', start: () => EtcdServer.start(), backend: (url) => etcd(url) },
];
