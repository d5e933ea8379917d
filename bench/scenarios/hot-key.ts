import { idOf } from '../libraries/library.js';
import { fastPolling, interlock, withLocalHandoff } from '../libraries/index.js';
import { monotonicMs } from '../meters/monotonic.js';
import { sum } from '../meters/stats.js';
import { extraColumn, callsColumn, quantileColumn, ratioColumn } from './columns.js';
import { entriesOf, targetOf, type Target, type Scenario } from './scenario.js';

const FOR_MS = 1_000;
/** Time for the task to reach all workers before it starts. */
const HEAD_START_MS = 50;
const LONGEST = 'longest wait, ms';
const UNEVEN = 'most/least of a process';

interface Crowd {
  readonly processes: number;
  /** Per process. */
  readonly callers: number;
}

const unevenness = extraColumn(UNEVEN, 2);
const timesPolling = ratioColumn(fastPolling.name);

export const hotKeys: readonly Scenario[] = [
  hotKey('hot-key', { processes: 1, callers: 16 }, 17),
  hotKey(
    'hot-key-across',
    { processes: 4, callers: 8 },
    3,
    targetOf(unevenness, 'at most', 1.2, withLocalHandoff.name),
  ),
];

/** @param limit the target, as a multiple of the hand-written lock's throughput */
function hotKey(name: string, { processes, callers }: Crowd, limit: number, ...more: Target[]): Scenario {
  return {
    name,
    title: `${processes} × ${callers} callers that lock one key in a loop`,
    rounds: 3,
    columns: [
      quantileColumn('locks/s', 0.5, 0),
      timesPolling,
      extraColumn(LONGEST, 0),
      unevenness,
      callsColumn,
    ],
    targets: [targetOf(timesPolling, 'at least', limit, withLocalHandoff.name), ...more],
    entries: entriesOf([withLocalHandoff, interlock, fastPolling], async (library, rig) => {
      const replicas = await rig.warmSharedReplicas(library, processes);
      const forMs = rig.size(FOR_MS);
      const terms = { library: idOf(library), key: rig.freshKey(), forMs, callers };
      const startAtMs = monotonicMs() + HEAD_START_MS;
      const runs = await Promise.all(replicas.map((one) => one.run('compete', { ...terms, startAtMs })));
      const counts = runs.map(({ acquisitions }) => acquisitions);
      return {
        values: [(1000 * sum(counts)) / forMs],
        calls: sum(runs.map(({ calls }) => calls)),
        acquisitions: sum(counts),
        extra: {
          [LONGEST]: Math.max(...runs.map(({ longestWaitMs }) => longestWaitMs)),
          [UNEVEN]: Math.max(...counts) / Math.max(1, Math.min(...counts)),
        },
      };
    }),
  };
}
