import { redis } from 'nestjs-interlock/redis';
import { RedisSentinelWorld } from '../../support/servers/redis-sentinel.js';
import { describeLatches } from './latches-suite.js';

let world: RedisSentinelWorld;
const target = () => ({ sentinels: world.sentinels, name: world.name });

describeLatches('the Redis server that Sentinels name', {
  open: async () => {
    world = await RedisSentinelWorld.start();
  },
  close: () => world.stop(),
  create: () => redis(target()),
  processes: () => ['redis-by', JSON.stringify(target())],
});
