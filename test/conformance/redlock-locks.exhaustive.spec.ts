import { RedisQuorum } from '../support/servers/redis-quorum.js';
import { describeLocks } from './locks-suite.js';

let quorum: RedisQuorum;

describeLocks('redlock', {
  open: async () => {
    quorum = await RedisQuorum.start(5);
  },
  close: () => quorum.stop(),
  create: () => quorum.backend({ maxTtl: '30s' }),
  processes: () => ['redlock', quorum.urls.join()],
  otherModes: { absent: 'Independent nodes can establish a majority for one holder' },
  localHandoff: { absent: 'it cannot reserve fencing tokens' },
  killNotifications: () => quorum.killNotifications(),
});
