/** Locks that collide, in the production profile: two processes lock random keys and work while they hold them. */
import { ADVISORY, onDurableMariadb, onDurablePostgres } from '../libraries/durable.js';
import { idOf, type LockLibrary, type ServerName } from '../libraries/library.js';
import type { Rig } from '../harness/rig.js';
import { monotonicMs } from '../meters/monotonic.js';
import { quantile, sum } from '../meters/stats.js';
import { extraColumn } from './columns.js';
import { entriesOf, type Measurement, type Scenario } from './scenario.js';

const PROCESSES = 2;
const WORK_MS = 5;
const SAMPLE_MS = 1_000;
/** Time for the tasks to reach both workers before they start. */
const HEAD_START_MS = 50;
const COMPARED = new Set(['interlock', 'bare', ADVISORY]);

/** The callers are those of all processes. */
const LOADS = [
  { callers: 40, keys: 20 },
  { callers: 200, keys: 200 },
] as const;

type Load = (typeof LOADS)[number];

export const contended: readonly Scenario[] = [
  scenarioOf('durable-postgres', 'PostgreSQL', onDurablePostgres),
  scenarioOf('durable-mariadb', 'MariaDB', onDurableMariadb),
];

function scenarioOf(server: ServerName, title: string, libraries: readonly LockLibrary[]): Scenario {
  return {
    name: `${server}-contended`,
    title: `${title} with fsync and network latency, ${PROCESSES} processes on random keys, ${WORK_MS} ms of work`,
    servers: [server],
    rounds: 3,
    columns: LOADS.flatMap((load) => [extraColumn(rateOf(load), 0), extraColumn(waitOf(load), 0)]),
    targets: [],
    entries: entriesOf(
      libraries.filter(({ name }) => COMPARED.has(name)),
      measure,
    ),
  };
}

function rateOf({ keys }: Load): string {
  return `locks/s, ${keys} keys`;
}

function waitOf({ keys }: Load): string {
  return `p99 wait, ms, ${keys} keys`;
}

async function measure(library: LockLibrary, rig: Rig): Promise<Measurement> {
  const replicas = rig.sharedReplicas(library, PROCESSES);
  for (const one of replicas) await one.run('warmUp', { library: idOf(library), forMs: 0 });
  const forMs = rig.size(SAMPLE_MS);
  const extra: Record<string, number> = {};
  for (const load of LOADS) {
    const terms = {
      library: idOf(library),
      prefix: 'contended',
      keys: load.keys,
      callers: rig.size(load.callers / PROCESSES),
      workMs: WORK_MS,
      startAtMs: monotonicMs() + HEAD_START_MS,
      forMs,
    };
    const runs = await Promise.all(replicas.map((one) => one.run('lockRandomKeys', terms)));
    extra[rateOf(load)] = (1000 * sum(runs.map(({ completed }) => completed))) / forMs;
    extra[waitOf(load)] = quantile(
      runs.flatMap(({ waitsMs }) => waitsMs),
      0.99,
    );
  }
  return { values: [], calls: 0, acquisitions: 0, extra };
}
