import { describe } from '@jest/globals';
import { mongodb } from 'nestjs-interlock/mongodb';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { serverSuite } from '../support/server-suite.js';

describe('on MongoDB', () => {
  serverSuite({ Server: { start: () => MongodbServer.startReplicated() }, backend: mongodb });
});
