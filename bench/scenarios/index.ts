import { backlog } from './backlog.js';
import { bursts } from './burst.js';
import { callers } from './callers.js';
import { costs } from './cost.js';
import { inDatabases } from './databases.js';
import { decorator } from './decorator.js';
import type { Scenario } from './scenario.js';
import { durable } from './durable.js';
import { inEtcd } from './etcd.js';
import { hotKeys } from './hot-key.js';
import { fairness } from './fairness.js';
import { handOffAcross, handOffInside } from './hand-off.js';
import { herdOfProcesses, herds } from './herd.js';
import { idle } from './idle.js';
import { imports, ownImports } from './imports.js';
import { inMongodb } from './mongodb.js';
import { oncePerKey } from './once-per-key.js';
import { queues } from './queues.js';
import { onFiveNodes } from './quorum.js';
import { readWrite } from './read-write.js';
import { renewals } from './renewal.js';
import { routes } from './routes.js';
import { safety } from './safety.js';
import { schedules } from './schedules.js';
import { keysInTurn, sequential } from './sequential.js';
import { sharedKeys } from './shared-key.js';
import { signal } from './signal.js';
import { start, startNest } from './start.js';
import { startupCpu } from './startup-cpu.js';
import { telemetry } from './telemetry.js';
import { onZookeeper } from './zookeeper.js';

export const scenarios: readonly Scenario[] = [
  sequential,
  keysInTurn,
  callers,
  handOffInside,
  handOffAcross,
  ...herds,
  herdOfProcesses,
  ...bursts,
  ...costs,
  fairness,
  ...hotKeys,
  ...renewals,
  decorator,
  ...routes,
  telemetry,
  start,
  startNest,
  startupCpu,
  imports,
  ownImports,
  safety,
  ...onFiveNodes,
  ...inDatabases,
  ...onZookeeper,
  ...inEtcd,
  ...inMongodb,
  ...queues,
  backlog,
  signal,
  ...schedules,
  ...durable,
  readWrite,
  ...sharedKeys,
  ...oncePerKey,
  ...idle,
];
