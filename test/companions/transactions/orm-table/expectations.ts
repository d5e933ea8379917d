/** What each call shape must do, and the libraries and databases to which it applies. */
import { expect } from '@jest/globals';
import type { Cell } from './app.js';
import type { Kind } from './client.js';
import type { SetupName } from './setups.js';
import type { ShapeName } from './shapes.js';

export interface Expectation {
  readonly callers: number;
  readonly cell: Partial<Record<keyof Cell, unknown>>;
}

const CALLERS = 4;

const times = <T>(count: number, value: T): T[] => Array<T>(count).fill(value);

function ends(outcomes: readonly string[], more: Expectation['cell'] = {}, callers = CALLERS): Expectation {
  const all = outcomes.flatMap((outcome) => times(callers, outcome));
  const count = all.filter((outcome) => outcome === 'committed').length;
  return {
    callers,
    cell: { count, pushed: 0, outcomes: all, errors: [], warnings: [], key: 'free', ...more },
  };
}

const commits = ends(['committed']);
/** The shape makes its own assertions. */
const passes = ends([], {}, 1);
const declined = ends(['rolled-back'], { errors: times(CALLERS, 'Error: declined') });

/** Updates may be lost, or refused by the database, so there must be one warning. */
function warns(pattern: RegExp): Expectation {
  return { callers: CALLERS, cell: { key: 'free', warnings: [expect.stringMatching(pattern)] } };
}

const warnsOfStatement = warns(/used outside its callback or inside a newer/);
const warnsOfSnapshot = warns(/snapshot/);
/** For a shape that locks after a MySQL snapshot, from this many call sites. */
const late = ({ callers, cell }: Expectation, sites = 1): Expectation => ({
  callers,
  cell: { ...cell, warnings: times(sites, expect.stringMatching(/snapshot/)) },
});
const refusesRead = late(
  ends(['rolled-back'], {
    errors: times(CALLERS, expect.stringMatching(/"stock" was not sent/)),
  }),
);
/** The shape makes its own assertions, and commits this many increments. */
const counts = (count: number): Expectation => ends([], { count }, 1);

/** Undefined where the library or the database lacks the feature. */
export function expectationsOf(setup: SetupName, kind: Kind): Record<ShapeName, Expectation | undefined> {
  const when = (applies: boolean, expectation: Expectation) => (applies ? expectation : undefined);
  const isSql = kind !== 'mongodb';
  const isPostgres = kind === 'postgres';
  const isManual = !/Prisma|Drizzle|Kysely 0.27|nestjs-cls/.test(setup);
  // That adapter prepares its SAVEPOINT statement, which MySQL refuses.
  const isRefused = kind === 'mysql' && setup === 'nestjs-cls on Prisma';
  const hasSavepoints = isSql && !isRefused && !/Kysely|Prisma 6/.test(setup);
  const hasHooks = /TypeORM|MikroORM|Sequelize/.test(setup);
  const isMysql = kind === 'mysql';
  const readsFirst = isPostgres ? commits : isMysql ? refusesRead : warnsOfSnapshot;
  const operations = setup.startsWith('TypeORM') ? 3 : Number(/MikroORM|Sequelize/.test(setup));
  const hidesFailures = setup.startsWith('Knex');
  const refusals = ({ callers, cell }: Expectation, count: number): Expectation => ({
    callers,
    cell: { ...cell, warnings: times(hidesFailures ? count : 0, expect.stringMatching(/was rolled back/)) },
  });
  const anyErrors = { errors: expect.any(Array) };
  return {
    'lock, then transaction': commits,
    'transaction, then lock': commits,
    'parallel calls': ends(['committed', 'committed']),
    rollback: declined,
    'read before the lock': readsFirst,
    'read before the lock, read committed': when(isSql, commits),
    'read before the lock, repeatable read': when(isSql, isMysql ? refusesRead : warnsOfSnapshot),
    'read before the lock, serializable': when(isSql, ends(['committed'], {}, 1)),
    'inside trackTransaction': commits,
    'callback that hands its transaction out': warnsOfStatement,
    'outer transaction used inside an inner one': when(
      isSql && !setup.startsWith('nestjs-cls'),
      warnsOfStatement,
    ),

    'read before the lock, read committed by default': when(isMysql, late(counts(1))),
    'model read under the lock': when(isMysql, late(passes)),
    'read before the lock, and a locking read under it': when(isMysql, late(ends([], { count: CALLERS }))),
    'no snapshot before the lock': when(isMysql, commits),
    'read before locks that are not refused': when(isMysql, late(counts(4), 2)),
    'read before a lease from acquire': when(isMysql, late(passes)),
    'read before a second call for the key': when(isMysql, late(passes)),
    'entity saved and removed after a locking read': when(
      isMysql && setup.startsWith('TypeORM'),
      late(passes),
    ),
    'read committed, set before the transaction': when(isMysql && setup.startsWith('TypeORM'), late(passes)),
    'write of generated columns under the lock': when(
      isMysql && /^(?:TypeORM|MikroORM)/.test(setup),
      late(passes),
    ),

    'lost lock, then transaction': counts(1),
    'transaction, then lost lock': passes,
    'lost lock, with onLost: report': counts(1),
    'lost lock, then a savepoint': when(hasSavepoints, passes),
    'lost lock, then a library-owned transaction': when(operations > 0, passes),
    'lost lock, then a manual commit': when(isManual, refusals(counts(1), 12)),
    'lost lock, then a manual commit and a rollback': when(isManual, refusals(counts(1), 12)),
    'begin helper, then lost lock': when(isManual, refusals(passes, 1)),
    'once per key, with a lost lock': passes,

    savepoint: when(hasSavepoints, commits),
    'savepoint that rolls back': when(hasSavepoints, ends(['committed', 'rolled-back'])),
    'commit hook that locks': when(hasHooks, commits),
    'rollback hook that locks': when(hasHooks, declined),

    // Only some libraries tell their caller that PostgreSQL has rolled back.
    'swallowed error': when(isSql, isPostgres ? ends(['rolled-back'], anyErrors) : commits),
    'refused commit': when(isPostgres, ends(['rolled-back'], { errors: times(CALLERS, expect.any(String)) })),
    'retried callback': when(!isSql, ends(['committed', 'rolled-back'], {}, 1)),
    'retried commit': when(!isSql, ends(['committed'], {}, 1)),

    // The promises of Sequelize 5 lose the async context before a hook runs.
    'library-owned, with a lock in its hook': when(
      operations > 0 && setup !== 'Sequelize 5',
      ends(times(operations, 'committed')),
    ),
    'library-owned, beside unrelated calls': when(operations > 0, passes),
    'retried callback, beside unrelated calls': when(!isSql, passes),
    'timeout while the callback hangs': when(/^Prisma(?! 8)/.test(setup), passes),
    'objects of the transaction and its savepoint': when(!isRefused, passes),

    push: when(isSql, ends(['committed'], { pushed: CALLERS })),
    'push that rolls back': when(isSql, declined),

    manual: when(isManual, commits),
    'manual, with a read before the lock': when(isManual, isMysql ? late(ends(['rolled-back'])) : readsFirst),
    'manual rollback with a push': when(isManual, ends(['rolled-back'])),
    'manual commit hook that locks': when(isManual && hasHooks, commits),
    'begin helper': when(isManual, commits),
    'begin helper outside a request': when(isManual, warns(/A helper began that transaction/)),
    // MikroORM flushes before its commit can be seen.
    'lock, then a commit that is not awaited': when(
      isManual,
      setup.startsWith('MikroORM') ? warns(/Await the commit/) : ends([], { count: CALLERS }),
    ),
    'lock, then a commit that is awaited': when(isManual, ends([], { count: CALLERS })),
    'once per key, with a refused commit that is not awaited': when(isManual && isPostgres, passes),
    'forgotten rollback': when(
      isManual,
      ends(
        ['rolled-back'],
        {
          key: 'freed later',
          warnings: [expect.stringMatching(/still open after its request.*-setups\.js/)],
        },
        1,
      ),
    ),
    // Last, because Prisma may return the dead connection to its pool.
    'connection lost in the commit': when(isPostgres, ends(['unknown'], { errors: [expect.any(String)] }, 1)),
  };
}
