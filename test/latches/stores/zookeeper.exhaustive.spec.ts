import { afterAll, beforeAll } from '@jest/globals';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { describeDocumentServer } from './document-server-suite.js';
import { describeLatches } from './latches-suite.js';

let server: ZookeeperServer;
beforeAll(async () => {
  server = await ZookeeperServer.start();
});
afterAll(() => server.stop());
const create = () => zookeeper(server.url);

describeLatches('ZooKeeper', {
  create,
  processes: () => ['zookeeper', server.url],
});
describeDocumentServer({ backend: 'zookeeper', canWatch: true, server: () => server, create });
