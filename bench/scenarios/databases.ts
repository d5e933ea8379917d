import type { LibraryGroup } from '../libraries/library.js';
import { onMariadb, onPostgres } from '../libraries/databases.js';
import { median } from '../meters/stats.js';
import { callsPerAcquisition, mediansOf } from './columns.js';
import type { Target, Scenario } from './scenario.js';
import { target, handOffAcrossOf } from './hand-off.js';
import { drainWithin, herdOfProcessesOf } from './herd.js';
import { sequentialOf } from './sequential.js';

const VERROU = ['verrou, Knex', 'verrou, Kysely'];

const timesVerrou: Target = {
  title: 'hand-off, verrou × ours',
  digits: 1,
  figure(results) {
    const p50 = (name: string): number => median(mediansOf(name, results));
    const theirs = VERROU.filter((name) => results.has(name)).map(p50);
    return theirs.length > 0 ? Math.min(...theirs) / p50('interlock') : NaN;
  },
  side: 'at least',
  limit: 10,
};

const fewStatements: Target = {
  title: 'statements per acquisition',
  digits: 2,
  figure: (results) => callsPerAcquisition('interlock', results),
  side: 'at most',
  limit: 3,
};

/** The SQL scenarios on loopback without durable commits. */
export const inDatabases: readonly Scenario[] = [
  ...scenariosOf(onPostgres, 'PostgreSQL', 100, {
    handOff: [target('across processes, p50', 0.5, 3), timesVerrou],
    herd: [fewStatements],
  }),
  ...scenariosOf(onMariadb, 'MariaDB', 200, {
    handOff: [target('across processes, p50', 0.5, 3)],
    herd: [drainWithin(6)],
  }),
];

function scenariosOf(
  field: LibraryGroup,
  title: string,
  waiters: number,
  targets: { readonly handOff: readonly Target[]; readonly herd: readonly Target[] },
): Scenario[] {
  const sequential = sequentialOf(field, {
    name: `${field.server}-sequential`,
    title: `${title}, one caller`,
    limit: 1.2,
  });
  const handOff = handOffAcrossOf(field, {
    name: `${field.server}-hand-off`,
    title: `${title}, hand-off to the one waiter, in another process`,
    targets: targets.handOff,
  });
  return [
    { ...sequential, rounds: 3 },
    { ...handOff, rounds: 5 },
    herdOfProcessesOf(field, {
      name: `${field.server}-herd`,
      title: `${title}, ${waiters} callers of one key`,
      size: waiters,
      targets: targets.herd,
    }),
  ];
}
