/** Faults that the comparison with the database must detect. */
import type { Patch } from '../../../faults/patching.js';
import type { SetupName } from '../orm-table/setups.js';

interface Mutant {
  readonly name: string;
  readonly setup: SetupName;
  readonly patch: Patch;
}

function mutant(name: string, setup: SetupName, file: string, find: string, replace: string): Mutant {
  return { name, setup, patch: { file: `integrations/transactions/${file}.ts`, find, replace } };
}

export const POSTGRES_MUTANTS = [
  mutant(
    'a reused name means the oldest savepoint',
    'Knex',
    'sql/savepoint-stack',
    'findLastIndex',
    'findIndex',
  ),
  mutant('a false commit is not reported', 'Knex', 'sql/sql-transaction', 'loss && seemsCommitted', 'false'),
  mutant('comments do not nest', 'Knex', 'sql/tokens', 'nestsComments: true', 'nestsComments: false'),
  mutant(
    'only usual SQLSTATEs abort',
    'Prisma',
    'sql/sql-transaction',
    '||= isPostgresError',
    '||= isRefusal',
  ),
  mutant(
    "the server's status is ignored",
    'Sequelize',
    'sql/driver-internals',
    "connection.prependListener('readyForQuery', onReady);",
    '',
  ),
];

export const MYSQL_MUTANTS = [
  mutant('a deadlock is an ordinary error', 'Knex', 'sql/dialects', '1213|', ''),
  mutant('# begins no comment', 'Knex', 'sql/tokens', '(?:#|--', '(?:--'),
];
