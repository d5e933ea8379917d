/** Calls `once` and `singleFlight` in the transactions of several ORMs, and prints what each scenario saw. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { PrismaPg } from '@prisma/adapter-pg';
import { DataSource } from 'typeorm';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { LockModule, LockService, trackTransactionsOf } from '../../../lib/index.js';
import { generatePrismaClient } from '../prisma-client.js';

type Query = (sql: string) => Promise<unknown>;
type Transact = (work: (query: Query) => Promise<unknown>) => Promise<unknown>;

interface Prisma {
  $executeRawUnsafe: Query;
  $transaction(work: (client: Prisma) => Promise<unknown>, options: object): Promise<unknown>;
}

const [url = ''] = process.argv.slice(2);
const PrismaClient = generatePrismaClient<new (options: object) => Prisma>('postgresql');
const prisma = new PrismaClient({ adapter: new PrismaPg(url) });
const source = await new DataSource({ type: 'postgres', url }).initialize();
await source.query('CREATE TABLE IF NOT EXISTS seats (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)');

const lines: string[] = [];
const keep = (line: unknown): void => void lines.push(String(line));
const settings = { prefix: 'shop', wait: '30s', callTimeout: '20s' };
const app = await NestFactory.createApplicationContext(
  {
    module: class App {},
    imports: [LockModule.forRoot({ backend: postgres(url, { schema: 'locks' }), ...settings })],
    providers: [
      { provide: DataSource, useValue: source },
      { provide: 'prisma', useValue: prisma },
    ],
  },
  { logger: { log: keep, warn: keep, error: keep } },
);
const locks = app.get(LockService);

const libraries: Record<string, Transact> = {
  TypeORM: (work) => source.transaction((manager) => work((sql) => manager.query(sql))),
  'TypeORM query runner': async (work) => {
    const runner = source.createQueryRunner();
    await runner.connect();
    await runner.startTransaction();
    try {
      await work((sql) => runner.query(sql));
      await runner.commitTransaction();
    } catch {
      await runner.rollbackTransaction();
    } finally {
      await runner.release();
    }
  },
  Prisma: (work) =>
    prisma.$transaction((client) => work((sql) => client.$executeRawUnsafe(sql)), {
      maxWait: 60_000,
      timeout: 60_000,
    }),
};

/** The ways in which a transaction goes on after its calls. */
const ENDINGS: Record<string, (query: Query) => Promise<unknown>> = {
  commit: async () => undefined,
  rollback: () => Promise.reject(new Error('declined')),
  'failed commit': (query) => query('INSERT INTO seats VALUES (1), (1)'),
  'swallowed error': (query) => query('SELECT 1 / 0').catch(() => undefined),
};

async function observe(library: string, transact: Transact): Promise<Record<string, unknown[]>> {
  const seen: Record<string, unknown[]> = {};
  for (const [ending, end] of Object.entries(ENDINGS)) {
    const key = `${library}:${ending}`;
    const steps: unknown[] = (seen[ending] = []);
    const state = async (): Promise<string> => (await locks.inspectOnce(key))?.state ?? 'free';
    await transact(async (query) => {
      const work = (): Promise<string> => query('SELECT 1').then(() => 'ran');
      const once = (): Promise<string> =>
        locks.once(key, { within: '1h', onDuplicate: () => 'duplicate' }, work);
      steps.push(await once(), await once(), await state());
      await end(query);
    }).catch(() => undefined);
    steps.push(await state());
  }
  await transact(async (query) => {
    const load = (): Promise<string> => query('SELECT 1').then(() => 'loaded');
    const value = await locks.singleFlight(library, { cached: () => undefined }, load);
    seen['single flight'] = [value, await locks.inspect(`~flight:${library}`)];
  });
  return seen;
}

/** Sequelize sends a COMMIT even after a failed statement, and then throws that statement's error. */
async function observeFindOrCreate(): Promise<Record<string, string>> {
  // A static import would add the library to the startup line.
  const { Sequelize } = await import('sequelize');
  const db = trackTransactionsOf(new Sequelize(url, { logging: false }));
  const tags = db.define('tag', { name: 'varchar(3)' });
  await tags.sync();
  const stateAfter = async (name: string): Promise<string> => {
    await locks.once(name, { within: '1h' }, () =>
      tags.findOrCreate({ where: { name } }).catch(() => undefined),
    );
    return (await locks.inspectOnce(name))?.state ?? 'free';
  };
  const seen = { commit: await stateAfter('new'), 'reported error': await stateAfter('too long') };
  tags.afterCreate(async (_tag, { transaction = null }) => {
    await db.query('SELECT 1 / 0', { transaction }).catch(() => undefined);
  });
  return { ...seen, 'swallowed error': await stateAfter('old') };
}

const results: Record<string, unknown> = {};
for (const [library, transact] of Object.entries(libraries))
  results[library] = await observe(library, transact);
results['findOrCreate'] = await observeFindOrCreate();
const startup = lines.find((line) => line.startsWith('Locks use'));
process.stdout.write(JSON.stringify({ results, startup }), () => process.exit());
