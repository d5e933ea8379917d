import type { LockBackend } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { mongodb } from 'nestjs-interlock/mongodb';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';

export interface RunningServer {
  readonly url: string;
  freeze(): Promise<void> | void;
  thaw(): Promise<void> | void;
  stop(): Promise<void>;
}

/** A server for job tests, and its backend. */
export interface JobServer {
  readonly name: string;
  readonly Server: { start(): Promise<RunningServer> };
  readonly backend: (url: string) => LockBackend;
}

/** The CLI and child processes select the backend by the URL's scheme. */
function withScheme(scheme: string, Server: typeof EtcdServer | typeof ZookeeperServer): JobServer['Server'] {
  return {
    start: async () => {
      const server = await Server.start();
      return {
        url: `${scheme}://${server.address}`,
        freeze: () => server.freeze(),
        thaw: () => server.thaw(),
        stop: () => server.stop(),
      };
    },
  };
}

/** The servers that keep job records as versioned documents. */
export const DOCUMENT_SERVERS: readonly JobServer[] = [
  { name: 'MongoDB', Server: MongodbServer, backend: mongodb },
  { name: 'ZooKeeper', Server: withScheme('zookeeper', ZookeeperServer), backend: zookeeper },
  { name: 'etcd', Server: withScheme('etcd', EtcdServer), backend: etcd },
];
