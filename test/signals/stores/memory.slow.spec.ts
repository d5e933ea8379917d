import { memory, MemoryServer } from '../../../lib/backends/memory/index.js';
import { SystemClock } from '../../../lib/common/time/clock.js';
import { entriesOf } from '../../../lib/signals/stores/memory/memory-signal-store.js';
import { describeSignals } from './signals-suite.js';

const server = new MemoryServer({ clock: new SystemClock() });

describeSignals('memory', {
  create: () => memory({ server }),
  entries: async (prefix) => entriesOf(server.link(), prefix),
  processes: { absent: 'its server is inside this process' },
});
