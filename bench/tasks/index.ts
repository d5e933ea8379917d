import { compete } from './compete.js';
import { cost, openTwo } from './cost.js';
import { cycleConcurrently, pace } from './cycles.js';
import { handOver, ready, receive, sent, stand, take } from './hand-offs.js';
import { startIdle, stopIdle } from './idle.js';
import { callOncePerKey } from './once-per-key.js';
import { lockRandomKeys } from './random-keys.js';
import { serveRoutes } from './routes.js';
import { firstLock } from './start.js';
import { throughput } from './throughput.js';
import { warmUp } from './warm-up.js';

/** The tasks that a worker can run. */
export const tasks = {
  callOncePerKey,
  compete,
  cost,
  cycleConcurrently,
  firstLock,
  handOver,
  lockRandomKeys,
  openTwo,
  pace,
  ready,
  receive,
  sent,
  serveRoutes,
  stand,
  startIdle,
  stopIdle,
  take,
  throughput,
  warmUp,
};

export type Tasks = typeof tasks;
