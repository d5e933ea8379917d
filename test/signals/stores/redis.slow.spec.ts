import { EventEmitter } from 'node:events';
import { redis } from 'nestjs-interlock/redis';
import { createClient } from 'redis';
import { RedisServer } from '../../support/servers/redis-server.js';
import { redisEntries } from '../support/signal-entries.js';
import { describeSignals } from './signals-suite.js';
import { IS_SAMPLED } from '../../support/variants.js';

let server: RedisServer;
let client: ReturnType<typeof createClient>;

const open = async (): Promise<void> => {
  server = await RedisServer.start();
};
const entries = (prefix: string): Promise<string[]> => redisEntries([server], prefix);

describeSignals('one Redis server', {
  open,
  close: () => server.stop(),
  create: () => redis(server.url),
  entries,
  processes: () => ({ url: server.url }),
});

if (!IS_SAMPLED)
  describeSignals('one Redis server, with a client of node-redis', {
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
      await server.stop();
    },
    create: () => redis(client),
    entries,
    processes: () => ({ url: server.url }),
  });
