import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { mongodb } from 'nestjs-interlock/mongodb';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { mongodbLeftovers } from '../support/backends/mongodb-leftovers.js';
import { MongodbReplicaSet } from '../support/servers/mongodb-replica-set.js';

let replicaSet: MongodbReplicaSet;

beforeAll(async () => {
  replicaSet = await MongodbReplicaSet.start();
});

afterAll(() => replicaSet.stop());

describeLockBackend('mongodb, three members', {
  runner: { describe, it },
  concurrency: 4,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'clocked',
    wakeUp: 'queue',
    heartbeatWaiters: true,
    reserve: true,
  },
  create: () => mongodb(replicaSet.url),
  leftovers: async () => mongodbLeftovers(await replicaSet.primary()),
});
