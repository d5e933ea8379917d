import { memory, MemoryServer } from '../../lib/backends/memory/index.js';
import { withLatency } from '../testing/with-latency.js';
import { describeLocks } from './locks-suite.js';

const server = new MemoryServer();

/** The core must not depend on the memory backend's instant responses. */
describeLocks('memory, with latency', {
  create: () => withLatency(memory({ server }), 1),
  processes: { absent: 'its server is inside this process' },
  killNotifications: { absent: 'notifications are calls inside this process' },
});
