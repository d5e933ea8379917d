import { planOf, type Plan } from '../plan.js';
import { Random } from '../random.js';

/** The longest TTL of a caller, and so the length of the restart quarantine. */
export const MAX_TTL_MS = 1_000;

/** A node restarts, or the connections to it break, delay their requests or delay their responses. */
type NodeFaultKind = 'restart' | 'restart without data' | 'disconnect' | 'stall requests' | 'stall responses';

const FAULTS = [
  'disconnect',
  'disconnect',
  'disconnect',
  'stall requests',
  'stall responses',
  'restart',
] as const;
const FAULTS_WITHOUT_PERSISTENCE = [
  ...FAULTS,
  'restart without data',
  'restart without data',
  'restart without data',
] as const;

interface Period {
  readonly atMs: number;
  readonly forMs: number;
}

export interface NodeFault extends Period {
  readonly kind: NodeFaultKind;
  /** The index of the only process that is affected. A restart affects all. */
  readonly process: number | undefined;
}

export interface QuorumPlan {
  /** The `durable` option. Only nodes without it restart without their data. */
  readonly isDurable: boolean;
  /** The faults of each node. */
  readonly nodes: readonly (readonly NodeFault[])[];
}

/** Keeps the callers and process faults of the seed's plan, and replaces its server with three or five nodes. */
export function redlockPlanOf(seed: number): Plan {
  const plan = planOf(seed);
  const random = new Random(Math.imul(seed, 0x9e3779b1));
  const hasEvictions = plan.healAtMs > 0 && random.chance(0.3);
  return {
    ...plan,
    quorum: drawQuorum(random, plan),
    faults: { ...plan.faults, evictions: Number(hasEvictions) },
    allModes: false,
    pollMs: 400,
    batchedHeartbeats: false,
    callTimeoutMs: 200,
    observed: true,
    maxConcurrency: Infinity,
    bursts: 0,
    turnsMs: 0,
  };
}

function drawQuorum(random: Random, plan: Plan): QuorumPlan {
  const nodes = Array.from({ length: random.pick([3, 3, 5]) }, (): NodeFault[] => []);
  const isDurable = random.chance(0.7);
  for (let atMs = random.between(0, 60); atMs < plan.healAtMs;) {
    const periodMs = Math.min(random.between(5, random.pick([100, 250, 600])), plan.healAtMs - atMs);
    const period = { atMs, forMs: periodMs };
    if (random.chance(0.3)) addAsymmetricPartition(nodes, random, plan, period);
    else addOutage(nodes, random, plan, period, isDurable);
    atMs += periodMs + random.between(1, 80);
  }
  return { isDurable, nodes };
}

/** Each process loses a minority of its own, at its own time. Holders then have bare majorities, and evictions miss nodes. */
function addAsymmetricPartition(nodes: NodeFault[][], random: Random, plan: Plan, period: Period): void {
  for (let process = 0; process < plan.processes; process++) {
    const delayMs = random.next() * period.forMs * 0.5;
    const fault = { atMs: period.atMs + delayMs, forMs: period.forMs - delayMs, process };
    for (const faults of someOf(nodes, nodes.length >> 1, random))
      faults.push({ kind: 'disconnect', ...fault });
  }
}

/** Some nodes fail for one process or for all. In half of the outages, they may be a majority. */
function addOutage(
  nodes: NodeFault[][],
  random: Random,
  plan: Plan,
  period: Period,
  isDurable: boolean,
): void {
  const { atMs } = period;
  const count = random.integer(1, random.chance(0.5) ? nodes.length >> 1 : nodes.length);
  const process = random.chance(0.5) ? undefined : random.integer(0, plan.processes - 1);
  for (const faults of someOf(nodes, count, random)) {
    const forMs = period.forMs * random.pick([1, 1, random.next() ** 2]);
    const kind = random.pick(isDurable ? FAULTS : FAULTS_WITHOUT_PERSISTENCE);
    faults.push({ kind, atMs, forMs, process });
    // The stalled requests of a broken connection may arrive after those of the next one.
    if (kind === 'stall requests' && random.chance(0.4))
      faults.push({ kind: 'disconnect', atMs: atMs + forMs / 2, forMs: forMs / 8, process });
  }
}

function someOf<T>(items: readonly T[], count: number, random: Random): T[] {
  const first = random.integer(0, items.length - 1);
  return [...items, ...items].slice(first, first + count);
}
