import { execFile } from 'node:child_process';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { runCommandLine } from '../../../lib/cli/run.js';
import { errorSummary } from '../../../lib/console/display-values.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { variants } from '../../support/variants.js';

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
    const program = 'test/companions/orms/orm-queue-app';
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
  const program = 'test/companions/orms/ambient-queue-app';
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

test('the reason of each library’s error reaches the log, the dead letter, the job record and their listings', async () => {
  const program = 'test/companions/orms/orm-errors-app';
  await using server = await PostgresServer.start();
  await using library = await CompiledLibrary.make(program);
  const log = (await run(library, program, server.url)) as string[];
  const cli = async (...args: string[]): Promise<string> => {
    const output = new PassThrough();
    const printed = text(output);
    const environment = { INTERLOCK_URL: server.url, INTERLOCK_PREFIX: 'interlock' };
    await runCommandLine([...args, ...(server.url.startsWith('postgres') ? ['--schema', 'public'] : [])], {
      input: Readable.from([]),
      output,
      notes: output,
      environment,
    });
    output.end();
    return printed;
  };
  const letters = (await cli('dead', 'customers')).split('\n');
  const reasons = {
    Drizzle: 'duplicate key value',
    Prisma: 'Unique constraint failed',
    TypeORM: 'duplicate key value',
    Zod: 'Invalid email address',
  };
  for (const [name, reason] of Object.entries(reasons)) {
    const letter = letters.find((line) => line.includes(` ${name} `)) ?? '';
    const [{ id, error }] = JSON.parse(await cli('runs', name, '--json')) as [{ id: string; error: string }];
    const logOf = (subject = ''): string | undefined => log.find((line) => line.includes(subject));
    const places = {
      consumerLog: logOf(letter.split(' ')[0]),
      jobLog: logOf(id),
      letter,
      runs: await cli('runs', name),
      show: await cli('show', id),
      consoleList: errorSummary(error, 160),
    };
    const hasReason = Object.keys(places).map((place) => [place, expect.stringContaining(reason)]);
    expect({ name, ...places }).toEqual({ name, ...Object.fromEntries(hasReason) });
    expect(Object.values(places).join()).not.toContain('hunter2');
  }
});
