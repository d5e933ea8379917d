import { idOf } from '../libraries/library.js';
import { fastPolling, interlock, withTurns } from '../libraries/index.js';
import { monotonicMs } from '../meters/monotonic.js';
import { median, quantile, sum } from '../meters/stats.js';
import { extraColumn, extraOf, callsColumn, quantileColumn, ratioTo } from './columns.js';
import { entriesOf, type Target, type Scenario } from './scenario.js';

const FOR_MS = 2_000;
/** Time for the task to reach all workers before it starts. */
const HEAD_START_MS = 50;
const LONGEST = 'longest wait, ms';
const UNEVEN = 'most/least of a process';

interface Crowd {
  readonly processes: number;
  /** Per process. */
  readonly callers: number;
}

const evenness: Target = {
  title: 'hot key: most/least turns of a process',
  digits: 2,
  figure: (results) => median(extraOf(UNEVEN, withTurns.name, results)),
  side: 'at most',
  limit: 1.2,
};

export const hotKeys: readonly Scenario[] = [
  hotKey('hot-key', { processes: 1, callers: 16 }, 17),
  hotKey('hot-key-across', { processes: 4, callers: 8 }, 3, evenness),
];

/** @param limit the target, as a multiple of the hand-written lock's throughput */
function hotKey(name: string, { processes, callers }: Crowd, limit: number, ...more: Target[]): Scenario {
  const crowd = `${processes} × ${callers}`;
  return {
    name,
    title: `${crowd} callers that lock one key again and again`,
    rounds: 5,
    columns: [
      quantileColumn('turns a second', 0.5, 0),
      extraColumn(LONGEST, 0),
      extraColumn(UNEVEN, 2),
      callsColumn,
    ],
    targets: [
      {
        title: `hot key, ${crowd}: turns × those who ask by hand`,
        digits: 1,
        figure: (results) => ratioTo(withTurns.name, fastPolling.name, results),
        side: 'at least',
        limit,
      },
      {
        title: `hot key, ${crowd}: longest wait, ms`,
        digits: 0,
        figure: (results) => quantile(extraOf(LONGEST, withTurns.name, results), 0.5),
        side: 'at most',
        limit: 50,
      },
      ...more,
    ],
    entries: entriesOf([withTurns, interlock, fastPolling], async (library, rig) => {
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
