/** Compares the handlers of RabbitMQ, NATS and MQTT with plain Nest, on real brokers. */
import { afterAll, beforeAll, describe } from '@jest/globals';
import { Transport } from '@nestjs/microservices';
import { describeTransports } from '../../locks/handlers/suite.js';
import { microservice } from '../../locks/handlers/transports.js';
import { startMosquitto, startNats, type MessageBroker } from '../../support/servers/message-brokers.js';
import { RabbitMqServer } from '../../support/servers/rabbitmq-server.js';

let queues = 0;

describe.each([
  {
    name: 'RabbitMQ',
    start: () => RabbitMqServer.start(),
    transport: Transport.RMQ,
    options: (url: string) => ({
      urls: [url],
      queue: `handlers-${++queues}`,
      queueOptions: { durable: true },
    }),
  },
  {
    name: 'NATS',
    start: startNats,
    transport: Transport.NATS,
    options: (url: string) => ({ servers: [url] }),
  },
  { name: 'MQTT', start: startMosquitto, transport: Transport.MQTT, options: (url: string) => ({ url }) },
])('with a broker for $name', ({ name, start, transport, options }) => {
  let broker: MessageBroker;
  beforeAll(async () => void (broker = await start()));
  afterAll(() => broker.stop());

  describeTransports(microservice(name, () => ({ transport, options: options(broker.url) })));
});
