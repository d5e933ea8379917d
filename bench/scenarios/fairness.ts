import { idOf } from '../libraries/library.js';
import { bare, interlock } from '../libraries/index.js';
import { monotonicMs } from '../meters/monotonic.js';
import { quantile, sum } from '../meters/stats.js';
import { extraColumn, callsColumn, quantileColumn, mediansOf } from './columns.js';
import { entriesOf, type Scenario } from './scenario.js';

const PROCESSES = 8;
const FOR_MS = 2_000;

/** Time for the task to reach all workers before it starts. */
const HEAD_START_MS = 50;

const LEAST = 'least, a process';
const MOST = 'most';
const RATE = 'all, a second';

export const fairness: Scenario = {
  name: 'fairness',
  title: `${PROCESSES} processes that lock one key in a loop`,
  rounds: 3,
  warmUp: false,
  columns: [
    quantileColumn('most/least', 0.5, 2),
    quantileColumn('max', 1, 2),
    extraColumn(LEAST, 0),
    extraColumn(MOST, 0),
    extraColumn(RATE, 0),
    callsColumn,
  ],
  targets: [
    {
      title: 'most/least acquisitions, the worst round',
      digits: 2,
      figure: (results) => quantile(mediansOf('interlock', results), 1),
      side: 'at most',
      limit: 1.5,
    },
  ],
  entries: entriesOf([interlock, bare], async (library, rig) => {
    const crowd = rig.sharedReplicas(library, PROCESSES);
    for (const one of crowd) await one.run('ready', { library: idOf(library) });
    const forMs = rig.size(FOR_MS);
    const startAtMs = monotonicMs() + HEAD_START_MS;
    const terms = { library: idOf(library), key: rig.freshKey(), startAtMs, forMs };
    const runs = await Promise.all(crowd.map((one) => one.run('compete', terms)));
    for (const [number, { settled }] of runs.entries()) {
      const one = crowd[number];
      if (one && !settled) await rig.replace(one);
    }
    const counts = runs.map(({ acquisitions }) => acquisitions);
    const [least, most, all] = [Math.min(...counts), Math.max(...counts), sum(counts)];
    return {
      // avoids dividing by zero for a starved process
      values: [most / Math.max(1, least)],
      calls: sum(runs.map(({ calls }) => calls)),
      acquisitions: all,
      extra: { [LEAST]: least, [MOST]: most, [RATE]: (1000 * all) / forMs },
    };
  }),
};
