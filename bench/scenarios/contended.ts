/** Locks that collide, in the production profile: two processes lock random keys and work while they hold them. */
import { onDurableMariadb, onDurablePostgres } from '../libraries/durable.js';
import { idOf, type LockLibrary, type ServerName } from '../libraries/library.js';
import type { Rig } from '../harness/rig.js';
import { monotonicMs } from '../meters/monotonic.js';
import { quantile, ratio, sum } from '../meters/stats.js';
import { extraColumn, extraOf } from './columns.js';
import { entriesOf, type Measurement, type Results, type Scenario } from './scenario.js';

const PROCESSES = 2;
const WORK_MS = 5;
const SAMPLE_MS = 1_500;
/** Time for the tasks to reach both workers before they start. */
const HEAD_START_MS = 50;
/** This library with a new key for every lock, which is its upper bound. */
const NO_COLLISIONS = 'interlock, no collisions';

/** The callers of all processes, and the target as a multiple of the better of advisory locks and polling. */
const LOADS = [
  { callers: 40, keys: 20, target: 1 },
  { callers: 200, keys: 200, target: 2 },
  { callers: 200, keys: 2_000, target: 3.5 },
] as const;

type Load = (typeof LOADS)[number];

export const contended: readonly Scenario[] = [
  scenarioOf('durable-postgres', 'PostgreSQL', onDurablePostgres, 'pg_advisory_lock'),
  scenarioOf('durable-mariadb', 'MariaDB', onDurableMariadb, 'GET_LOCK'),
];

function scenarioOf(
  server: ServerName,
  title: string,
  libraries: readonly LockLibrary[],
  advisory: string,
): Scenario {
  const named = (...names: string[]): LockLibrary[] => libraries.filter(({ name }) => names.includes(name));
  const peers = ['bare', advisory];
  return {
    name: `${server}-contended`,
    title: `${title} with fsync and network latency, ${PROCESSES} processes on random keys, ${WORK_MS} ms of work`,
    server,
    rounds: 3,
    columns: LOADS.flatMap((load) => [extraColumn(rateOf(load), 0), extraColumn(waitOf(load), 0)]),
    targets: LOADS.map((load) => ({
      title: `${load.callers} callers on ${load.keys} keys, × the better of ${advisory} and polling`,
      digits: 2,
      figure: (results) => timesBest(rateOf(load), peers, results),
      side: 'at least',
      limit: load.target,
    })),
    entries: [
      ...entriesOf(named('interlock', ...peers), (library, rig) => measure(library, rig, true)),
      ...entriesOf(named('interlock'), (library, rig) => measure(library, rig, false)).map((entry) => ({
        ...entry,
        name: NO_COLLISIONS,
      })),
    ],
  };
}

function rateOf({ keys }: Load): string {
  return `locks/s, ${keys} keys`;
}

function waitOf({ keys }: Load): string {
  return `p99 wait, ms, ${keys} keys`;
}

/** Compares each round with the peer that was faster in it. */
function timesBest(column: string, peers: readonly string[], results: Results): number {
  const ours = extraOf(column, 'interlock', results);
  const theirs = peers.map((name) => extraOf(column, name, results));
  return ratio(
    ours,
    ours.map((_, round) => Math.max(...theirs.map((rates) => rates[round] ?? NaN))),
  );
}

async function measure(library: LockLibrary, rig: Rig, collides: boolean): Promise<Measurement> {
  const replicas = rig.sharedReplicas(library, PROCESSES);
  for (const one of replicas) await one.run('warmUp', { library: idOf(library), forMs: 0 });
  const forMs = rig.size(SAMPLE_MS);
  const extra: Record<string, number> = {};
  for (const load of LOADS) {
    const terms = {
      library: idOf(library),
      ...(collides ? { prefix: 'contended', keys: load.keys } : { prefix: rig.freshKey() }),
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
