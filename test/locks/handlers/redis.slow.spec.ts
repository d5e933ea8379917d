/** Compares the handlers of Nest's Redis transport with plain Nest. */
import { afterAll, beforeAll } from '@jest/globals';
import { Transport } from '@nestjs/microservices';
import { RedisServer } from '../../support/servers/redis-server.js';
import { describeTransports } from './suite.js';
import { microservice } from './transports.js';

let broker: RedisServer;

beforeAll(async () => void (broker = await RedisServer.start()));
afterAll(() => broker.stop());

describeTransports(
  microservice('Redis', () => ({
    transport: Transport.REDIS,
    options: { host: '127.0.0.1', port: broker.port },
  })),
);
