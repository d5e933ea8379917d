import { setImmediate } from 'node:timers/promises';
import { expect, it } from '@jest/globals';
import { Locks } from '../../lib/core/locks.js';
import { checkTiming } from '../../lib/testing/contract/overload-detector.js';
import { HEALTH_TOPOLOGIES } from '../support/servers/health-scenarios.js';
import { MONGODB_HEALTH_TOPOLOGIES } from '../support/servers/mongodb-health-scenarios.js';

/** The fault matrix covers the other topologies. */
const SINGLE_SERVERS = [...HEALTH_TOPOLOGIES, ...MONGODB_HEALTH_TOPOLOGIES].filter(({ title }) =>
  /one Redis|PostgreSQL|MariaDB|standalone/.test(title),
);

it.each(SINGLE_SERVERS)(
  '$title is up if it has responded while the event loop was blocked',
  async (server) => {
    await server.open();
    const locks = new Locks(server.backend(), { prefix: 'interlock' });
    try {
      await locks.start();
      await locks.health({ timeout: '1m' });
      await setImmediate();
      const checking = locks.health({ maxAge: 0 });
      // Lets the driver write its request, but not read the response.
      for (let tick = 0; tick < 5; tick++)
        await new Promise((resolve) => {
          process.nextTick(resolve);
        });
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_500);
      const health = await checking;
      checkTiming(() => expect(health).toMatchObject({ status: 'up' }));
    } finally {
      await locks.stop();
      await server.close();
    }
  },
);
