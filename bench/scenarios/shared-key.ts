/** Many callers on one read lock, or on one semaphore with free permits. */
import { idOf, type LockLibrary } from '../libraries/library.js';
import { sharedOnPostgres, sharedOnRedis } from '../libraries/shared-key.js';
import { monotonicMs } from '../meters/monotonic.js';
import { sum } from '../meters/stats.js';
import { ratioColumn, spreadColumns } from './columns.js';
import { entriesOf, targetOf, type Scenario } from './scenario.js';

const SAMPLE_MS = 1_000;
/** Time for the task to reach all workers before it starts. */
const HEAD_START_MS = 50;

interface Load {
  readonly processes: number;
  /** Per process. */
  readonly callers: number;
  readonly workMs: number;
}

export const sharedKeys: readonly Scenario[] = [
  {
    name: 'shared-key',
    title: '64 callers on one semaphore',
    ...comparison(sharedOnRedis, { processes: 1, callers: 64, workMs: 0 }, 1),
  },
  {
    name: 'durable-postgres-shared-key',
    title: 'PostgreSQL with fsync and network latency, 2 × 100 callers on one key, 5 ms of work',
    servers: ['durable-postgres'],
    ...comparison(sharedOnPostgres, { processes: 2, callers: 100, workMs: 5 }, 2),
  },
];

/** @param limit the target, as a multiple of the throughput of the last library */
function comparison(
  libraries: readonly LockLibrary[],
  { processes, callers, workMs }: Load,
  limit: number,
): Omit<Scenario, 'name' | 'title'> {
  const peer = libraries.at(-1)?.name ?? '';
  return {
    rounds: 5,
    columns: [...spreadColumns('locks/s', 0), ratioColumn(peer)],
    targets: libraries.slice(0, -1).map(({ name }) => targetOf(ratioColumn(peer), 'at least', limit, name)),
    entries: entriesOf(libraries, async (library, rig) => {
      const replicas = rig.sharedReplicas(library, processes);
      for (const one of replicas) await one.run('warmUp', { library: idOf(library), forMs: 0 });
      const forMs = rig.size(SAMPLE_MS);
      const terms = {
        library: idOf(library),
        prefix: rig.freshKey(),
        keys: 1,
        callers: rig.size(callers),
        workMs,
        forMs,
      };
      const startAtMs = monotonicMs() + HEAD_START_MS;
      const runs = await Promise.all(
        replicas.map((one) => one.run('lockRandomKeys', { ...terms, startAtMs })),
      );
      const acquisitions = sum(runs.map(({ completed }) => completed));
      return { values: [(1000 * acquisitions) / forMs], calls: 0, acquisitions };
    }),
  };
}
