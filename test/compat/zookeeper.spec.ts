import { afterAll } from '@jest/globals';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';
import { describeSharedLocks } from './shared-locks.js';

const server = await ZookeeperServer.start();
afterAll(() => server.stop());
const shared = { kind: 'zookeeper', url: server.url } as const;

describeSharedLocks('ae6d43f', shared);
