import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { MysqlServer } from '../../support/servers/mysql-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { IS_SAMPLED, variants } from '../../support/variants.js';
import type { Cell, Row } from './orm-table/app.js';
import type { Kind } from './orm-table/client.js';
import { expectationsOf, type Expectation } from './orm-table/expectations.js';
import type { SetupName } from './orm-table/setups.js';
import type { ShapeName } from './orm-table/shapes.js';

const PROGRAM = 'test/companions/transactions/orm-table/app';

const SQL: SetupName[] = ['Prisma', 'Drizzle', 'Sequelize', 'Knex', 'Kysely', 'TypeORM', 'MikroORM'];
const SQL_VARIANTS: SetupName[] = [
  'Prisma, extended',
  'Prisma 6',
  'Drizzle 1',
  'TypeORM 0.3',
  'MikroORM 7',
  ...(IS_SAMPLED ? [] : (['Sequelize 5', 'Knex 2', 'Kysely 0.27', 'Kysely 0.29'] as const)),
  'nestjs-cls on Prisma',
  'nestjs-cls on Drizzle',
  'nestjs-cls on TypeORM',
];

/** Between them, these use every wrapped method. A sampled run has no others for the variants, or on MySQL. */
const CANARY_SHAPES: ShapeName[] = [
  'read before the lock, repeatable read',
  'savepoint that rolls back',
  'swallowed error',
  'library-owned, beside unrelated calls',
  'objects of the transaction and its savepoint',
  'push',
  'manual commit hook that locks',
  'begin helper',
  'lock, then a commit that is not awaited',
  'forgotten rollback',
  'lost lock, then transaction',
  'lost lock, then a manual commit',
  'lost lock, then a manual commit and a rollback',
  'lost lock, then a library-owned transaction',
  'read before the lock',
  'read before the lock, read committed by default',
  'model read under the lock',
  'write of generated columns under the lock',
];

interface Database {
  readonly name: string;
  readonly kind: Kind;
  readonly start: () => Promise<{ readonly url: string; stop(): Promise<void> }>;
  readonly setups: readonly SetupName[];
  readonly isObserved?: boolean;
}

/** These need a process of their own, in which no earlier row has wrapped the library. */
const OBSERVED: Database[] = [
  {
    name: 'PostgreSQL under @nestjs/observe',
    kind: 'postgres',
    start: () => PostgresServer.start('max_connections=300'),
    setups: [...SQL, 'Prisma 8', 'nestjs-cls on TypeORM'],
    isObserved: true,
  },
  {
    name: 'MongoDB under @nestjs/observe',
    kind: 'mongodb',
    start: () => MongodbServer.startReplicated(),
    setups: ['Mongoose', 'MongoDB 8'],
    isObserved: true,
  },
];

// The pools of all rows stay open.
const DATABASES: Database[] = [
  {
    name: 'PostgreSQL',
    kind: 'postgres',
    start: () => PostgresServer.start('max_connections=300'),
    setups: [...SQL, ...SQL_VARIANTS, 'Prisma 8', 'Drizzle on postgres.js'],
  },
  ...variants<Database>([
    {
      name: 'MySQL',
      kind: 'mysql',
      start: () => MysqlServer.start(),
      setups: IS_SAMPLED ? SQL : [...SQL, ...SQL_VARIANTS],
    },
    { name: 'MariaDB', kind: 'mysql', start: () => MariadbServer.start(), setups: SQL },
  ]),
  {
    name: 'MongoDB',
    kind: 'mongodb',
    start: () => MongodbServer.startReplicated(),
    setups: ['Mongoose', 'Mongoose 8', 'MongoDB', 'MongoDB 8', 'nestjs-cls on Mongoose'],
  },
  ...(IS_SAMPLED ? [] : OBSERVED),
];

let library: CompiledLibrary;
beforeAll(async () => {
  library = await CompiledLibrary.make(PROGRAM);
});
afterAll(async () => library[Symbol.asyncDispose]());

/** The application's process, which runs one row after another. */
class Table {
  private readonly child: ChildProcess;
  private readonly exited: Promise<unknown>;
  private log = '';

  constructor(url: string) {
    this.child = fork(library.pathOf(PROGRAM), [url], {
      execArgv: [],
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    this.child.stderr?.on('data', (data) => (this.log += String(data)));
    this.exited = once(this.child, 'close').then(() => []);
  }

  get isRunning(): boolean {
    return this.child.connected;
  }

  async run(row: Row): Promise<Record<ShapeName, Cell>> {
    this.log = '';
    this.child.send(row);
    const [cells] = (await Promise.race([once(this.child, 'message'), this.exited])) as [
      Record<ShapeName, Cell>?,
    ];
    if (!cells) throw new Error(`The application has exited: ${this.log}`);
    return cells;
  }

  async stop(): Promise<void> {
    this.child.kill();
    await this.exited;
  }
}

describe.each(DATABASES)('on $name', ({ kind, start, setups, isObserved = false }) => {
  let server: Awaited<ReturnType<typeof start>>;
  let table: Table | undefined;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(async () => {
    await table?.stop();
    await server.stop();
  });

  async function check(
    setup: SetupName,
    expectations: Partial<Record<ShapeName, Expectation | undefined>>,
  ): Promise<void> {
    const expected = Object.entries(expectations).flatMap(([name, one]) =>
      one ? [{ name: name as ShapeName, ...one }] : [],
    );
    const row: Row = {
      setup,
      isObserved,
      shapes: expected.map(({ name, callers }) => [name, callers]),
    };
    if (!table?.isRunning) table = new Table(server.url);
    const cells = await table.run(row);
    expect(cells).toMatchObject(Object.fromEntries(expected.map(({ name, cell }) => [name, cell])));
  }

  test.each(setups)('%s: each call shape loses no update and leaves no lock, or warns', (setup) => {
    const all = expectationsOf(setup, kind);
    const isCanary = IS_SAMPLED && (kind === 'mysql' || SQL_VARIANTS.includes(setup));
    return check(setup, isCanary ? Object.fromEntries(CANARY_SHAPES.map((name) => [name, all[name]])) : all);
  });
});
