import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { RedisQuorum } from '../support/servers/redis-quorum.js';
import { describeLockBackend } from './short-contract.js';

describe.each([3, 5])('on %i nodes', (size) => {
  let quorum: RedisQuorum;

  beforeAll(async () => {
    quorum = await RedisQuorum.start(size);
  });

  afterAll(() => quorum.stop());

  describeLockBackend('redlock', {
    runner: { describe, it },
    concurrency: 8,
    shortTtlMs: 600,
    traits: { modes: ['exclusive'], fence: 'clocked', wakeUp: 'notify' },
    create: () => quorum.backend(),
    leftovers: () => quorum.leftovers(),
  });
});
