import type { QuorumPlan } from './redlock/quorum-plan.js';
import { Random } from './random.js';
import type { NetworkConditions } from './network-link.js';

/** How often each scheduled fault occurs, in addition to the network conditions. */
export interface FaultCounts {
  readonly pauses: number;
  readonly suspensions: number;
  readonly clockJumps: number;
  readonly partitions: number;
  readonly disconnects: number;
  readonly serverPauses: number;
  readonly restarts: number;
  readonly wipes: number;
  readonly evictions: number;
  readonly kills: number;
  readonly stops: number;
}

/** One crash of a server whose clients follow the restart rule of Redis (ADR 57). */
export interface CrashPlan {
  /** What the server comes back with. */
  readonly data: 'nothing' | 'a snapshot' | 'everything';
  /** Whether it is the only fault and every process is back within the grace period, so that it excuses nothing. */
  readonly isOnlyFault: boolean;
  /** Whether the first process grants at once, like an instance that starts or one of an earlier release. */
  readonly hasHastyProcess: boolean;
}

/** The parameters of one simulation, derived from its seed. */
export interface Plan {
  readonly seed: number;
  /** The simulator's reference server or the library's memory server. */
  readonly server: 'plain' | 'memory';
  /** Replaces `server` with Redlock nodes. */
  readonly quorum?: QuorumPlan;
  readonly crash?: CrashPlan;
  readonly processes: number;
  readonly callers: number;
  readonly keys: readonly [string, ...string[]];
  /** Whether read locks and semaphores are used too. */
  readonly allModes: boolean;
  readonly pollMs: number;
  /** Whether the server hands a released lock directly to the first waiter. */
  readonly directHandoff: boolean;
  /** Whether the waiters of a process share one heartbeat call. */
  readonly batchedHeartbeats: boolean;
  readonly callTimeoutMs: number;
  readonly forMs: number;
  /** When all faults end; 0 if there are none. */
  readonly healAtMs: number;
  readonly network: NetworkConditions;
  readonly faults: FaultCounts;
  readonly observed: boolean;
  /** The maximum number of concurrent requests per process. */
  readonly maxConcurrency: number;
  /** The number of bursts of concurrent callers. */
  readonly bursts: number;
  /** Each caller in a burst acquires one or two of these. */
  readonly burstKeys: readonly string[];
  /** The local handoff window; 0 disables it. */
  readonly turnsMs: number;
  /** Whether the backend accepts batches, which form only above `maxConcurrency`. */
  readonly groupCommit: boolean;
  /** Whether they form at any load instead, as on Redis. */
  readonly batchesEarly?: boolean;
  /** The probability that the server skips a batch entry that it could apply. */
  readonly skippedEntries: number;
}

const NO_FAULTS: FaultCounts = {
  pauses: 0,
  suspensions: 0,
  clockJumps: 0,
  partitions: 0,
  disconnects: 0,
  serverPauses: 0,
  restarts: 0,
  wipes: 0,
  evictions: 0,
  kills: 0,
  stops: 0,
};

const BURST_KEYS = Array.from({ length: 24 }, (_, n) => `x${n}`);

export function planOf(seed: number): Plan {
  const random = new Random(seed);
  // Adjacent seeds start with similar values.
  for (let skipped = 0; skipped < 4; skipped++) random.next();
  const hasFaults = random.chance(0.65);
  const server = random.chance(0.75) ? 'plain' : 'memory';
  const forMs = hasFaults ? random.integer(300, 1_200) : random.integer(200, 700);
  const hasRecovery = hasFaults && random.chance(0.12);
  const plan = {
    seed,
    server,
    processes: random.integer(2, 4),
    callers: random.integer(1, 3),
    keys: random.pick([['a'], ['a'], ['a', 'b']]),
    allModes: random.chance(0.25),
    pollMs: server === 'memory' ? 300 : random.pick([40, 100, 300]),
    callTimeoutMs: random.pick([60, 120, 200]),
    forMs: hasRecovery ? forMs + 2_200 : forMs,
    healAtMs: hasFaults ? Math.round(forMs * 0.8) : 0,
    network: drawNetwork(random, hasFaults),
    faults: hasFaults ? drawFaults(random, server) : NO_FAULTS,
    observed: hasFaults || random.chance(0.5),
    directHandoff: random.chance(0.6),
    batchedHeartbeats: random.chance(0.5),
  } satisfies Partial<Plan>;
  // Drawn last, so that bursts do not change the other parameters.
  const contention = random.chance(0.3)
    ? { maxConcurrency: random.integer(1, 8), bursts: random.integer(1, 2), burstKeys: BURST_KEYS }
    : { maxConcurrency: Infinity, bursts: 0, burstKeys: [] };
  // By design, local handoffs may continue briefly after an eviction.
  const hasEvictions = plan.faults.evictions + plan.faults.wipes > 0;
  const disablesHandoff = random.chance(plan.directHandoff ? 0.85 : 0.6) || hasEvictions;
  const turnsMs = disablesHandoff ? 0 : random.pick([5, 30, 100]);
  const batching = { groupCommit: random.chance(0.6), skippedEntries: random.pick([0, 0.1, 0.5]) };
  const drawn = { ...plan, ...contention, turnsMs, ...batching, batchesEarly: plan.seed % 3 === 0 };
  return hasFaults && server === 'plain' && random.chance(0.25) ? withCrash(drawn, random) : drawn;
}

function withCrash(plan: Plan, random: Random): Plan {
  const data = random.pick(['nothing', 'a snapshot', 'everything'] as const);
  const isOnlyFault = random.chance(0.4);
  const crash = { data, isOnlyFault, hasHastyProcess: !isOnlyFault && random.chance(0.5) };
  const allModes = random.chance(0.5);
  if (!isOnlyFault) {
    const faults = { ...plan.faults, wipes: 0 };
    return { ...plan, crash, allModes, faults, turnsMs: 0 };
  }
  const network = { ...withoutFaults(plan.network), lostHints: 0, lateHints: 0 };
  return { ...plan, crash, allModes, faults: NO_FAULTS, network, callTimeoutMs: 200 };
}

/** Returns the network conditions after the faults have ended. */
export function withoutFaults(network: NetworkConditions): NetworkConditions {
  return {
    ...network,
    lostRequests: 0,
    lostReplies: 0,
    strays: 0,
    refusals: 0,
    pausesAtSend: 0,
  };
}

function drawNetwork(random: Random, hasFaults: boolean): NetworkConditions {
  const rate = (probability: number, min: number, max: number): number =>
    hasFaults && random.chance(probability) ? random.between(min, max) : 0;
  const minMs = random.between(0.05, 2);
  return {
    minMs,
    maxMs: minMs + random.pick([0.1, 3, 15]),
    lostRequests: rate(0.4, 0.02, 0.1),
    lostReplies: rate(0.4, 0.02, 0.1),
    strays: rate(0.4, 0.02, 0.08),
    strayMs: random.pick([100, 500, 1_500]),
    connections: random.pick([1, 1, 2]),
    refusals: rate(0.3, 0.02, 0.15),
    lostHints: random.chance(0.15) ? random.pick([0.3, 1]) : 0,
    lateHints: random.chance(0.15) ? random.pick([0.2, 0.6]) : 0,
    spuriousHints: random.chance(0.15) ? 0.2 : 0,
    pausesAtSend: rate(0.2, 0.005, 0.02),
  };
}

function drawFaults(random: Random, server: Plan['server']): FaultCounts {
  const some = (probability: number, max: number): number =>
    random.chance(probability) ? random.integer(1, max) : 0;
  return {
    pauses: some(0.3, 4),
    suspensions: some(0.15, 2),
    clockJumps: some(0.2, 3),
    partitions: some(0.25, 3),
    disconnects: some(0.25, 3),
    serverPauses: some(0.15, 2),
    restarts: some(0.15, 2),
    wipes: server === 'plain' ? some(0.08, 1) : 0,
    evictions: some(0.12, 3),
    kills: some(0.15, 1),
    stops: some(0.1, 1),
  };
}
