import { afterAll, beforeAll } from '@jest/globals';
import { mongodb } from 'nestjs-interlock/mongodb';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { describeDocumentServer } from './document-server-suite.js';
import { describeLatches } from './latches-suite.js';

let server: MongodbServer;
beforeAll(async () => {
  server = await MongodbServer.start();
});
afterAll(() => server.stop());
const create = () => mongodb(server.url);

describeLatches('a standalone MongoDB', {
  create,
  processes: () => ['mongodb', server.url],
});
describeDocumentServer({ backend: 'mongodb', canWatch: false, server: () => server, create });
