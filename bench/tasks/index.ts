import { purge, queuePace } from './backlog.js';
import { burst } from './burst.js';
import { compete } from './compete.js';
import { cost, openTwo } from './cost.js';
import { addOften } from './counters.js';
import { acquisitions, cycles, pace } from './cycles.js';
import { handOff, handOver, ready, receive, sent, stand, take } from './hand-offs.js';
import { passLeadership, startIdle, stopIdle } from './idle.js';
import { callOncePerKey } from './once-per-key.js';
import { attend, fill, leave, nextBegun, pushInBulk, pushLater, pushOften, workOff } from './queues.js';
import { lockRandomKeys } from './random-keys.js';
import { readTogether } from './readers.js';
import { hold, letGo, renewFor } from './renewal.js';
import { serveRoutes } from './routes.js';
import { rush } from './rush.js';
import { awaitRuns, startScheduler, stayIdle, storeSchedules } from './schedules.js';
import { broadcast, heard, listen } from './signals.js';
import { firstLock, startNest } from './start.js';
import { throughput } from './throughput.js';
import { waitInLine } from './wait-in-line.js';
import { warmUp } from './warm-up.js';

/** The tasks that a worker can run. */
export const tasks = {
  acquisitions,
  addOften,
  attend,
  awaitRuns,
  broadcast,
  burst,
  callOncePerKey,
  compete,
  cost,
  cycles,
  fill,
  firstLock,
  handOff,
  handOver,
  heard,
  hold,
  leave,
  letGo,
  listen,
  lockRandomKeys,
  nextBegun,
  openTwo,
  pace,
  passLeadership,
  purge,
  pushInBulk,
  pushLater,
  pushOften,
  queuePace,
  readTogether,
  ready,
  receive,
  renewFor,
  rush,
  sent,
  serveRoutes,
  stand,
  startIdle,
  startNest,
  startScheduler,
  stayIdle,
  stopIdle,
  storeSchedules,
  take,
  throughput,
  waitInLine,
  warmUp,
  workOff,
};

export type Tasks = typeof tasks;
