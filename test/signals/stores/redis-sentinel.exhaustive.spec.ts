import { redis } from 'nestjs-interlock/redis';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { redisEntries } from '../support/signal-entries.js';
import { describeSignals } from './signals-suite.js';

let world: RedisSentinelTopology;

describeSignals('the Redis primary that Sentinels name', {
  open: async () => {
    world = await RedisSentinelTopology.start();
  },
  close: () => world.stop(),
  create: () => redis({ sentinels: world.sentinels, name: world.name }),
  entries: async (prefix) => redisEntries([await world.primary()], prefix),
  processes: () => ({ sentinels: world.sentinels, name: world.name }),
});
