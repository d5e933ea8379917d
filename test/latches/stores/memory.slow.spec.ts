import { memory, MemoryServer } from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { describeLatches } from './latches-suite.js';

const clock = new ManualClock(10_000);
const server = new MemoryServer({ clock });

describeLatches('memory', {
  create: () => memory({ server }),
  clock,
  processes: { absent: 'its server is inside this process' },
});
