import { afterAll, beforeAll } from '@jest/globals';
import { etcd } from 'nestjs-interlock/etcd';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { describeDocumentServer } from './document-server-suite.js';
import { describeLatches } from './latches-suite.js';

let server: EtcdServer;
beforeAll(async () => {
  server = await EtcdServer.start();
});
afterAll(() => server.stop());
const create = () => etcd(server.url);

describeLatches('etcd', {
  create,
  processes: () => ['etcd', server.url],
});
describeDocumentServer({ backend: 'etcd', canWatch: true, server: () => server, create });
