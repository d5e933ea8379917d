import { EventEmitter } from 'node:events';
import { redis } from 'nestjs-interlock/redis';
import { createCluster } from 'redis';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { redisEntries } from '../support/signal-entries.js';
import { describeSignals } from './signals-suite.js';

let world: RedisClusterTopology;
let client: ReturnType<typeof createCluster>;

const open = async (): Promise<void> => {
  world = await RedisClusterTopology.start();
};
const entries = async (prefix: string): Promise<string[]> => redisEntries(await world.primaries(), prefix);

describeSignals('a Redis cluster', {
  open,
  close: () => world.stop(),
  create: () => redis({ cluster: world.nodes }),
  entries,
  processes: () => ({ cluster: world.nodes }),
});

describeSignals('a Redis cluster, with a client of node-redis', {
  open: async () => {
    await open();
    EventEmitter.defaultMaxListeners = 100;
    client = createCluster({ rootNodes: world.nodes.map(({ host, port }) => ({ socket: { host, port } })) });
    client.on('error', () => undefined);
    await client.connect();
  },
  close: async () => {
    client.destroy();
    await world.stop();
  },
  create: () => redis(client),
  entries,
  processes: () => ({ cluster: world.nodes }),
});
