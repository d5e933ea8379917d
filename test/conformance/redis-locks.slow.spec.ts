import assert from 'node:assert/strict';
import { Redis } from 'ioredis';
import { redis } from 'nestjs-interlock/redis';
import { keysWithoutExpiry } from '../support/backends/keys-without-expiry.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { describeLocks } from './locks-suite.js';

let server: RedisServer;
let admin: Redis;

describeLocks('redis', {
  open: async () => {
    server = await RedisServer.start();
    admin = new Redis(server.url);
  },
  close: async () => {
    // Killed processes must leave nothing either.
    assert.deepEqual(await keysWithoutExpiry(admin), []);
    admin.disconnect();
    await server.stop();
  },
  create: () => redis(server.url),
  processes: () => ['redis', server.url],
  // Finds the subscribed connections with either major version of ioredis.
  killNotifications: async () => {
    const clients = String(await admin.client('LIST')).split('\n');
    let killed = 0;
    for (const line of clients) {
      const id = /\bid=(\d+)/.exec(line)?.[1];
      if (id === undefined || !/\bs?sub=[1-9]/.test(line)) continue;
      killed += Number(await admin.client('KILL', 'ID', id));
    }
    assert(killed > 0, 'there are subscriptions to kill');
  },
});
