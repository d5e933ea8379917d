import { EventEmitter } from 'node:events';
import { redis } from 'nestjs-interlock/redis';
import { createClient } from 'redis';
import { IS_SAMPLED } from '../../support/variants.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { describeLatches } from './latches-suite.js';

let server: RedisServer;
const open = async (): Promise<void> => {
  server = await RedisServer.start();
};
const close = (): Promise<void> => server.stop();

describeLatches('one Redis server', {
  open,
  close,
  create: () => redis(server.url),
  processes: () => ['redis', server.url],
});

let client: ReturnType<typeof createClient>;

if (!IS_SAMPLED)
  describeLatches('one Redis server with a client of node-redis', {
    open: async () => {
      await open();
      // many backends at once share the client
      EventEmitter.defaultMaxListeners = 100;
      client = createClient({ url: server.url });
      client.on('error', () => undefined);
      await client.connect();
    },
    close: async () => {
      client.destroy();
      await close();
    },
    create: () => redis(client),
    processes: { absent: 'they would make a client of their own, as those above do' },
  });
