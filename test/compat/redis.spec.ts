import { afterAll } from '@jest/globals';
import { RedisServer } from '../support/servers/redis-server.js';
import { describeSharedLocks } from './shared-locks.js';
import { describeSharedSchedules } from './shared-schedules.js';
import { describeStoredData } from './stored-data.js';

const server = await RedisServer.start();
afterAll(() => server.stop());
const shared = { kind: 'redis', url: server.url } as const;

describeSharedLocks('0.1a', shared);
describeStoredData('0.1b', shared);
describeSharedSchedules(shared);
