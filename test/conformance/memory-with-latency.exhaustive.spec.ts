import { describe, it } from '@jest/globals';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { memory, MemoryServer } from '../../lib/backends/memory/index.js';
import { withLatency } from '../testing/with-latency.js';

/** Runs in real time with latency: the suite must not depend on the memory backend's instant responses. */
const server = new MemoryServer();

describeLockBackend('memory, with latency', {
  runner: { describe, it },
  concurrency: 8,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'strict',
    wakeUp: 'queue',
    heartbeatWaiters: true,
  },
  create: () => withLatency(memory({ server }), 1),
  shortTtlMs: 150,
  leftovers: async () => (server.size.keys === 0 ? [] : [`${server.size.keys} keys`]),
});
