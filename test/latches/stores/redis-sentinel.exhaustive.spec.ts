import { redis } from 'nestjs-interlock/redis';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { describeLatches } from './latches-suite.js';

let world: RedisSentinelTopology;
const target = () => ({ sentinels: world.sentinels, name: world.name });

describeLatches('the Redis server that Sentinels name', {
  open: async () => {
    world = await RedisSentinelTopology.start();
  },
  close: () => world.stop(),
  create: () => redis(target()),
  processes: () => ['redis-by', JSON.stringify(target())],
});
