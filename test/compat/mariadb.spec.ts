import { afterAll } from '@jest/globals';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { describeSharedLocks } from './shared-locks.js';
import { describeStoredData } from './stored-data.js';

const server = await MariadbServer.start();
afterAll(() => server.stop());
const shared = { kind: 'mysql', url: server.url } as const;

describeSharedLocks('6381548', shared);
describeSharedLocks('ae6d43f', shared);
describeStoredData('ae6d43f', shared);
