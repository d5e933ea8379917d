import { afterAll } from '@jest/globals';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { describeSharedLocks } from './shared-locks.js';

const server = await EtcdServer.start();
afterAll(() => server.stop());
const shared = { kind: 'etcd', url: server.url } as const;

describeSharedLocks('ae6d43f', shared);
