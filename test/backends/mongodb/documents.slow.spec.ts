import { afterAll, beforeAll, describe } from '@jest/globals';
import { mongodb } from 'nestjs-interlock/mongodb';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { describeDocumentLink } from '../../support/suites/document-link-contract.js';

describe.each([
  ['a standalone server', () => MongodbServer.start(), false],
  ['a replica set', () => MongodbServer.startReplicated(), true],
])('versioned documents on %s', (_, start, canWatch) => {
  let server: MongodbServer;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  describeDocumentLink(() => mongodb(server.url), { canWatch });
});
