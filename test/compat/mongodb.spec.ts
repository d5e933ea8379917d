import { afterAll } from '@jest/globals';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { describeSharedLocks } from './shared-locks.js';
import { describeSharedSchedules } from './shared-schedules.js';
import { describeStoredData } from './stored-data.js';

// A replica set, so that change streams wake the waiters.
const server = await MongodbServer.startReplicated();
afterAll(() => server.stop());
const shared = { kind: 'mongodb', url: server.url } as const;

describeSharedLocks('0.1c', shared);
describeStoredData('0.1c', shared);
describeSharedSchedules(shared);
