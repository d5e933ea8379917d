import { onQuorum, onRedis } from '../libraries/index.js';
import { idOf } from '../libraries/library.js';
import { callsColumn, ratioColumn, spreadColumns } from './columns.js';
import { entriesOf, type Scenario } from './scenario.js';

export const sequential: Scenario = {
  name: 'sequential',
  title: 'One caller on a free key',
  servers: ['replicated', 'quorum'],
  samples: 4,
  columns: [...spreadColumns('µs/cycle', 0), ratioColumn('bare'), callsColumn],
  targets: [],
  entries: entriesOf([...onRedis, onQuorum], async (library, rig) => {
    const replica = await rig.warm(rig.pinnedReplica(library), library);
    const times = rig.size(300);
    const terms = { library: idOf(library), key: rig.freshKey(), times };
    // an idle process is slow at first
    await replica.run('pace', { ...terms, times: rig.size(100) });
    const { typicalMs, calls } = await replica.run('pace', terms);
    return { values: [typicalMs * 1000], calls, acquisitions: times };
  }),
};
