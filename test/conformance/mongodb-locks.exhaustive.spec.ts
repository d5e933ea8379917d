import assert from 'node:assert/strict';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mongodbLeftovers } from '../support/backends/mongodb-leftovers.js';
import type { FaultProxy } from '../support/network/fault-proxy.js';
import { MongodbFixture } from '../support/backends/mongodb-fixture.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { describeLocks } from './locks-suite.js';

let fixture: MongodbFixture;
let proxy: FaultProxy;

describeLocks('mongodb', {
  open: async () => {
    fixture = new MongodbFixture(await MongodbServer.startReplicated());
    proxy = await fixture.proxy();
  },
  close: async () => {
    await using server = fixture.server;
    await proxy.stop();
    // Killed processes must leave nothing either.
    assert.deepEqual(await mongodbLeftovers(server), []);
  },
  create: () => mongodb(fixture.urlOf(proxy)),
  processes: () => ['mongodb', fixture.server.url],
  killNotifications: async () => proxy.cut(),
});
