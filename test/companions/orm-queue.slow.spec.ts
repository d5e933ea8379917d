import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { variants } from '../support/variants.js';

const COMMON = [
  'Prisma',
  'MikroORM',
  'Kysely',
  'Knex',
  'Sequelize',
  'Drizzle',
  'TypeORM manager',
  'TypeORM query runner',
  'TypeORM repository',
];
const DATABASES = [
  {
    name: 'PostgreSQL',
    start: () => PostgresServer.start(),
    clients: [...COMMON, 'postgres.js', 'Drizzle over postgres.js'],
  },
  { name: 'MariaDB', start: () => MariadbServer.start(), clients: COMMON },
];
/** The placeholders and quotes of every library. */
const PAYLOAD = `' " \\ ? ?? $1 $$ $& :name 🔒`;

async function run(library: CompiledLibrary, program: string, ...args: string[]): Promise<unknown> {
  const { stdout } = await promisify(execFile)(process.execPath, [library.pathOf(program), ...args]);
  return JSON.parse(stdout);
}

test.each(variants(DATABASES))(
  'a push commits and rolls back with the transaction of each library on $name, and is refused outside one',
  async ({ start, clients }) => {
    const program = 'test/companions/orm-queue-app';
    await using server = await start();
    await using library = await CompiledLibrary.make(program);
    const outcome = {
      delivered: [PAYLOAD, 'tracked'],
      errors: ['declined', expect.stringContaining('has no open transaction')],
    };
    expect(await run(library, program, server.url, PAYLOAD)).toEqual(
      Object.fromEntries(clients.map((name) => [name, outcome])),
    );
  },
);

test('transaction: true joins the transaction of each @Transactional library', async () => {
  const program = 'test/companions/ambient-queue-app';
  await using server = await PostgresServer.start();
  await using library = await CompiledLibrary.make(program);
  const untracked = expect.stringContaining('in no tracked transaction');
  const ambiguous = expect.stringContaining('several connections');
  for (const name of ['nestjs-cls', 'typeorm-transactional', 'mikro-orm'])
    expect([name, await run(library, program, server.url, name)]).toEqual([
      name,
      {
        delivered: ['committed', 'after a savepoint', 'own transaction'],
        errors: ['declined', 'declined', 'declined', ambiguous, untracked, untracked],
      },
    ]);
});
