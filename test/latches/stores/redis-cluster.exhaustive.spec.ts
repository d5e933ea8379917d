import { EventEmitter } from 'node:events';
import { redis } from 'nestjs-interlock/redis';
import { createCluster } from 'redis';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { describeLatches } from './latches-suite.js';

let world: RedisClusterTopology;
const open = async (): Promise<void> => {
  world = await RedisClusterTopology.start();
};
const close = (): Promise<void> => world.stop();

describeLatches('a Redis cluster', {
  open,
  close,
  create: () => redis({ cluster: world.nodes }),
  processes: () => ['redis-by', JSON.stringify({ cluster: world.nodes })],
});

let client: ReturnType<typeof createCluster>;

describeLatches('a Redis cluster with a client of node-redis', {
  open: async () => {
    await open();
    // many backends at once share the client
    EventEmitter.defaultMaxListeners = 100;
    client = createCluster({ rootNodes: world.nodes.map((socket) => ({ socket })) });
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
