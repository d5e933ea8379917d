/** The production profile: durable commits, network latency, and a new key for every lock. */
import { onDurableMariadb, onDurablePostgres } from '../libraries/durable.js';
import { idOf, type LockLibrary, type ServerName } from '../libraries/library.js';
import { callsColumn, extraColumn, ratioColumn, spreadColumns } from './columns.js';
import { entriesOf, targetOf, type Scenario } from './scenario.js';

const CALLERS = 200;
const SAMPLE_MS = 1_000;
const SINGLE_CALLER_MS = 500;
const SINGLE = 'locks/s, 1 caller';

export const durable: readonly Scenario[] = [
  scenarioOf('durable-postgres', 'PostgreSQL', onDurablePostgres, 3),
  scenarioOf('durable-mariadb', 'MariaDB', onDurableMariadb, 2),
];

/** @param limit the target, as a multiple of the baseline's rate */
function scenarioOf(
  server: ServerName,
  title: string,
  libraries: readonly LockLibrary[],
  limit: number,
): Scenario {
  return {
    name: server,
    title: `${CALLERS} callers on free keys, on ${title} with fsync and network latency`,
    servers: [server],
    rounds: 3,
    columns: [
      ...spreadColumns('locks/s', 0),
      ratioColumn('bare'),
      { ...callsColumn, digits: 2 },
      extraColumn(SINGLE, 0),
    ],
    targets: [targetOf(ratioColumn('bare'), 'at least', limit)],
    entries: entriesOf(libraries, async (library, rig) => {
      const run = (callers: number, forMs: number) =>
        rig.replica(library).run('throughput', {
          library: idOf(library),
          prefix: rig.freshKey(),
          callers,
          forMs: rig.size(forMs),
        });
      const single = await run(1, SINGLE_CALLER_MS);
      const { perSecond, calls, acquisitions } = await run(CALLERS, SAMPLE_MS);
      return { values: [perSecond], calls, acquisitions, extra: { [SINGLE]: single.perSecond } };
    }),
  };
}
