import { createRequire } from 'node:module';
import { Injectable } from '@nestjs/common';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import { generatePrismaClient, prismaSchema } from '../../prisma-client.js';
import { load, type Client, type Isolation, type Row, type Setup, type Tx } from './client.js';
import { isPostgres, postgresPool, sqlTx, url } from './database.js';

export interface Prisma {
  readonly customer: { findFirst(options?: object): Promise<unknown> };
  $queryRawUnsafe(sql: string): Promise<Row[]>;
  $transaction(work: (tx: Prisma) => Promise<unknown>, options?: object): Promise<unknown>;
  $extends(extension: object): Prisma;
}

type PrismaClass = new (options: object) => Prisma;

const LEVELS = {
  'read committed': 'ReadCommitted',
  'repeatable read': 'RepeatableRead',
  serializable: 'Serializable',
};
const PROVIDER = isPostgres ? 'postgresql' : 'mysql';

export const prismaOptions = (isolation?: Isolation): object =>
  isolation ? { isolationLevel: LEVELS[isolation] } : {};

export function prismaTx(tx: Prisma): Tx {
  return {
    ...sqlTx((sql) => tx.$queryRawUnsafe(sql)),
    object: tx,
    readCustomer: () => tx.customer.findFirst(),
    errors: [{ missing: 1 }, { id: 2 ** 40 }].map((where) => () => tx.customer.findFirst({ where })),
  };
}

function clientOf(prisma: Prisma, hasSavepoints = true): Client {
  const nestable = (tx: Prisma): Tx => ({
    ...prismaTx(tx),
    savepoint: (work) => tx.$transaction((nested) => work(nestable(nested))),
  });
  const txOf = hasSavepoints ? nestable : prismaTx;
  return {
    transaction: (work, isolation) => prisma.$transaction((tx) => work(txOf(tx)), prismaOptions(isolation)),
    withTimeout: (timeout, work) => prisma.$transaction((tx) => work(txOf(tx)), { timeout }),
  };
}

/** The service of Nest's recipe. */
export function prismaService(Generated = generatePrismaClient<PrismaClass>(PROVIDER)): new () => Prisma {
  @Injectable()
  class PrismaService extends Generated {
    constructor() {
      const adapter = isPostgres ? new PrismaPg(postgresPool()) : new PrismaMariaDb(url);
      super({ adapter, transactionOptions: { maxWait: 60_000, timeout: 60_000 } });
    }
  }
  return PrismaService;
}

export function prisma(): Setup {
  const PrismaService = prismaService();
  return { module: { providers: [PrismaService] }, client: (app) => clientOf(app.get(PrismaService)) };
}

/** Only the extended client is a provider. */
export function extendedPrisma(): Setup {
  const PrismaService = prismaService();
  const query = {
    $allOperations: (call: { args: object; query(args: object): unknown }) => call.query(call.args),
  };
  const useFactory = (): Prisma => new PrismaService().$extends({ query }).$extends({ name: 'second' });
  return { module: { providers: [{ provide: 'db', useFactory }] }, client: (app) => clientOf(app.get('db')) };
}

/** Builds the class as the generated code does, because two versions of the generator cannot be installed together. */
export function prisma6(): Setup {
  const require = createRequire(import.meta.url);
  const runtime = (file: string): unknown => require(`prisma-client-6/runtime/${file}.js`);
  const { getPrismaClient } = runtime('client') as { getPrismaClient: (config: object) => PrismaClass };
  const { wasm } = runtime(`query_compiler_bg.${PROVIDER}.wasm-base64`) as { wasm: string };
  const { Module } = Reflect.get(globalThis, 'WebAssembly') as { Module: new (code: Buffer) => object };
  const fields = [{ name: 'id', kind: 'scalar', type: 'Int' }];
  const PrismaService = prismaService(
    getPrismaClient({
      generator: { config: { engineType: 'client' }, previewFeatures: [] },
      activeProvider: PROVIDER,
      clientVersion: '6',
      dirname: import.meta.dirname,
      relativePath: '',
      relativeEnvPaths: {},
      datasourceNames: ['db'],
      inlineDatasources: { db: { url: { value: url } } },
      inlineSchema: prismaSchema(PROVIDER).replace(/datasource db \{/, `$&\n url = "${url}"`),
      runtimeDataModel: { models: { customer: { fields, dbName: null } }, enums: {}, types: {} },
      compilerWasm: {
        getRuntime: async () => runtime(`query_compiler_bg.${PROVIDER}`),
        getQueryCompilerWasmModule: async () => new Module(Buffer.from(wasm, 'base64')),
      },
    }),
  );
  return { module: { providers: [PrismaService] }, client: (app) => clientOf(app.get(PrismaService), false) };
}

interface Prisma8 {
  readonly raw: {
    sql(parts: string[]): Record<'affectedCount' | 'returnsRow', (columns?: object) => { build(): object }>;
  };
  query(plan: object): PromiseLike<Row[]>;
  execute(plan: object): Promise<unknown>;
  transaction(work: (tx: Prisma8) => Promise<unknown>, options?: object): Promise<unknown>;
}

interface ContractBuilder {
  readonly postgres15: unknown[];
  readonly postgresDriver: unknown[];
  readonly defineContract: (definition: object) => object;
}

export async function prisma8(): Promise<Setup> {
  const runtime = await load<{ default(options: object): Prisma8; IsolationLevel: Record<string, unknown> }>(
    '@prisma/orm-postgres/runtime',
  );
  const builder = await load<ContractBuilder>('@prisma/orm-postgres/contract-builder');
  const requiredCapabilities = [...builder.postgres15, ...builder.postgresDriver];
  const contract = builder.defineContract({ requiredCapabilities });
  const db = runtime.default({ contract, pg: postgresPool(), verifyMarker: false });
  const txOf = (tx: Prisma8): Tx => ({
    ...sqlTx(async (sql) => {
      const statement = tx.raw.sql(Object.assign([sql], { raw: [sql] }));
      const column = /^SELECT .*?(\w+)(?: FROM|$)/.exec(sql)?.[1];
      if (column) return tx.query(statement.returnsRow({ [column]: 'pg/int4@1' }).build());
      await tx.execute(statement.affectedCount().build());
      return [];
    }),
    object: tx,
    savepoint: (work) => tx.transaction((nested) => work(txOf(nested))),
  });
  return {
    module: { providers: [{ provide: 'db', useValue: db }] },
    client: () => ({
      transaction: (work, isolation) =>
        db.transaction(
          (tx) => work(txOf(tx)),
          isolation && { isolationLevel: runtime.IsolationLevel[LEVELS[isolation]] },
        ),
    }),
  };
}
