import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Patch } from '../../faults/patching.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MysqlServer } from '../../support/servers/mysql-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { IS_SAMPLED, variants } from '../../support/variants.js';
import type { SetupName } from './orm-table/setups.js';
import type { Report, Run } from './sql-oracle/app.js';
import { MYSQL_MUTANTS, POSTGRES_MUTANTS } from './sql-oracle/mutants.js';

const PROGRAM = 'test/companions/transactions/sql-oracle/app';
const SEEDS = Number(process.env['SQL_ORACLE_SEEDS'] ?? (IS_SAMPLED ? 40 : 200));
const TIMEOUT_MS = 600_000;

const SAMPLE: SetupName[] = ['Knex', 'Kysely', 'Sequelize', 'TypeORM'];
const LIBRARIES: SetupName[] = [...SAMPLE, 'Drizzle', 'MikroORM', 'Prisma', 'nestjs-cls on TypeORM'];
const ON_POSTGRES: SetupName[] = [
  'Prisma 6',
  'Prisma 8',
  'Drizzle 1',
  'Drizzle on postgres.js',
  'nestjs-cls on Prisma',
];

interface Database {
  readonly name: string;
  readonly start: () => Promise<{ readonly url: string; stop(): Promise<void> }>;
  readonly setups: readonly SetupName[];
  readonly mutants: Readonly<typeof POSTGRES_MUTANTS>;
}

const DATABASES: Database[] = [
  {
    name: 'PostgreSQL',
    start: () => PostgresServer.start('max_connections=300'),
    setups: IS_SAMPLED ? SAMPLE : [...LIBRARIES, ...ON_POSTGRES],
    mutants: variants(POSTGRES_MUTANTS),
  },
  ...variants<Database>(
    [
      {
        name: 'MySQL',
        start: () => MysqlServer.start(),
        setups: LIBRARIES,
        mutants: MYSQL_MUTANTS,
      },
      { name: 'MariaDB', start: () => MariadbServer.start(), setups: variants(LIBRARIES), mutants: [] },
    ],
    1,
  ),
];

describe.each(DATABASES)('random transactions on $name', ({ name, start, setups, mutants }) => {
  let server: Awaited<ReturnType<typeof start>>;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  async function reportsOf(run: Run, ...patches: Patch[]): Promise<[string, Report][]> {
    await using library = await CompiledLibrary.withPatches(patches, PROGRAM);
    const url = new URL(server.url);
    if (name !== 'PostgreSQL') url.searchParams.set('multipleStatements', 'true');
    const args = [library.pathOf(PROGRAM), url.href, JSON.stringify(run)];
    const limits = { timeout: TIMEOUT_MS, maxBuffer: 2 ** 26 };
    const { stdout } = await promisify(execFile)(process.execPath, args, limits);
    return Object.entries(JSON.parse(stdout.slice(stdout.lastIndexOf('\n'))) as Record<string, Report>);
  }

  test(
    'mark a key exactly when its row exists',
    async () => {
      const reports = await reportsOf({ setups, seeds: SEEDS });
      const firstViolations = reports.flatMap(([setup, { violations }]) =>
        violations.slice(0, 2).map((violation) => `${setup}: ${violation}`),
      );
      expect(firstViolations).toEqual([]);
      const withBothOutcomes = reports.filter(
        ([, { marked, unmarked }]) => Math.min(marked, unmarked) > SEEDS / 10,
      );
      expect(withBothOutcomes.map(([setup]) => setup)).toEqual(setups);
    },
    TIMEOUT_MS,
  );

  for (const { name: fault, setup, patch } of mutants)
    test(
      `detect the fault that ${fault}`,
      async () => {
        const reports = await reportsOf({ setups: [setup], seeds: Math.max(SEEDS, 100) }, patch);
        expect(reports.flatMap(([, { violations }]) => violations)).not.toEqual([]);
      },
      TIMEOUT_MS,
    );
});
