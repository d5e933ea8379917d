import { idOf } from '../libraries/library.js';
import { bare, interlock } from '../libraries/index.js';
import { spreadColumns } from './columns.js';
import { entriesOf, type Scenario } from './scenario.js';

/** Each sample uses a new process, because applications start cold. */
export const start: Scenario = {
  name: 'start',
  title: 'From opening an instance until its first lock, in a new process',
  rounds: 5,
  warmUp: false,
  columns: spreadColumns('ms', 1),
  targets: [],
  entries: entriesOf([interlock, bare], (library, rig) =>
    rig.inFreshReplica(async (replica) => {
      const tookMs = await replica.run('firstLock', { library: idOf(library) });
      return { values: [tookMs], calls: 0, acquisitions: 1 };
    }),
  ),
};
