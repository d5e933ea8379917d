import { afterAll } from '@jest/globals';
import { RedisQuorum } from '../support/servers/redis-quorum.js';
import { describeSharedLocks } from './shared-locks.js';

const server = await RedisQuorum.start(3);
afterAll(() => server.stop());
const shared = { kind: 'redlock', url: server.urls.join() } as const;

describeSharedLocks('0.1b', shared);
