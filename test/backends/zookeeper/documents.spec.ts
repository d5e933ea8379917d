import { afterAll } from '@jest/globals';
import { zookeeper } from '../../../lib/backends/zookeeper/index.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { describeDocumentLink } from '../../support/suites/document-link-contract.js';

const server = await ZookeeperServer.start();
afterAll(() => server.stop());

describeDocumentLink(() => zookeeper(`${server.url}/contract`, { username: 'app', password: 'secret' }));
