/** Three transaction libraries behind one interface. Each is set up as its documentation describes for Nest. */
import type { ModuleMetadata } from '@nestjs/common';
import {
  ClsPluginTransactional,
  Propagation,
  Transactional,
  TransactionHost,
} from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import * as mikro from '@mikro-orm/postgresql';
import { ClsModule } from 'nestjs-cls';
import { DataSource } from 'typeorm';
import * as typeorm from 'typeorm-transactional';

export type Mode =
  | 'REQUIRED'
  | 'REQUIRES_NEW'
  | 'NESTED'
  | 'SUPPORTS'
  | 'MANDATORY'
  | 'NOT_SUPPORTED'
  | 'NEVER';

export interface Library {
  readonly module: ModuleMetadata;
  /** @param connection `other` is a second, named connection, which `query` does not use */
  readonly transactional: (mode?: Mode, connection?: 'other') => MethodDecorator;
  readonly query: Query;
  /** Prepares a transaction that the caller begins and ends itself. */
  readonly manual: () => ManualTransaction;
}

export type Query = (sql: string) => Promise<{ n: number }[]>;

export interface ManualTransaction {
  readonly begin: (isolationLevel?: never) => Promise<unknown>;
  readonly query: Query;
  readonly commit: () => Promise<unknown>;
  readonly rollback: () => Promise<unknown>;
  readonly release: () => Promise<unknown>;
  /** Ends it without the library's commit or rollback, if the library has a way. */
  readonly abandon: () => Promise<unknown>;
}

/** Enough connections for every concurrent caller to open two transactions. */
const POOL_SIZE = 20;

const dataSource = (url: string): DataSource =>
  new DataSource({ type: 'postgres', url, poolSize: POOL_SIZE });

function queryRunner(source: DataSource): ManualTransaction {
  const runner = source.createQueryRunner();
  return {
    begin: (isolationLevel) => runner.startTransaction(isolationLevel),
    query: (sql) => runner.query(sql),
    commit: () => runner.commitTransaction(),
    rollback: () => runner.rollbackTransaction(),
    release: () => runner.release(),
    abandon: () => runner.query('ROLLBACK').then(() => runner.release()),
  };
}

async function nestjsCls(url: string): Promise<Library> {
  const main = await dataSource(url).initialize();
  const providers = [
    { provide: 'main', useValue: main },
    { provide: 'other', useValue: await dataSource(url).initialize() },
  ];
  const imports = [{ module: class Database {}, providers, exports: providers }];
  const adapter = (dataSourceToken: string) => new TransactionalAdapterTypeOrm({ dataSourceToken });
  const plugins = [
    new ClsPluginTransactional({ imports, adapter: adapter('main') }),
    new ClsPluginTransactional({ imports, adapter: adapter('other'), connectionName: 'other' }),
  ];
  return {
    module: { imports: [ClsModule.forRoot({ plugins })] },
    transactional: (mode = 'REQUIRED', connection) => {
      const propagation = mode as Propagation;
      return connection ? Transactional(connection, propagation) : Transactional(propagation);
    },
    query: (sql) => TransactionHost.getInstance<TransactionalAdapterTypeOrm>().tx.query(sql),
    manual: () => queryRunner(main),
  };
}

async function typeOrmTransactional(url: string): Promise<Library> {
  typeorm.initializeTransactionalContext();
  const main = await typeorm.addTransactionalDataSource(dataSource(url)).initialize();
  await typeorm.addTransactionalDataSource({ name: 'other', dataSource: dataSource(url) }).initialize();
  return {
    module: { providers: [{ provide: DataSource, useFactory: () => Promise.resolve(main) }] },
    transactional: (mode = 'REQUIRED', connectionName) =>
      typeorm.Transactional({
        propagation: typeorm.Propagation[mode],
        connectionName: connectionName ?? 'default',
      }),
    query: (sql) => main.query(sql),
    manual: () => queryRunner(main),
  };
}

async function mikroOrm(clientUrl: string): Promise<Library> {
  const connect = (contextName: string) =>
    mikro.MikroORM.init({
      clientUrl,
      contextName,
      discovery: { warnWhenNoEntities: false },
      pool: { max: POOL_SIZE },
    });
  const main = await connect('default');
  const other = await connect('other');
  return {
    module: { providers: [{ provide: mikro.MikroORM, useFactory: () => Promise.resolve(main) }] },
    transactional: (mode = 'REQUIRED', connection) =>
      mikro.Transactional({
        propagation: mikro.TransactionPropagation[mode],
        context: connection ? other : main,
      }),
    query: (sql) => main.em.execute(sql),
    manual: () => {
      const em = main.em.fork();
      return {
        begin: (isolationLevel) => em.begin(isolationLevel && { isolationLevel }),
        query: (sql) => em.execute(sql),
        commit: () => em.commit(),
        rollback: () => em.rollback(),
        release: async () => em.clear(),
        abandon: () => em.rollback(),
      };
    },
  };
}

export const libraries: Record<string, ((url: string) => Promise<Library>) | undefined> = {
  'nestjs-cls': nestjsCls,
  'typeorm-transactional': typeOrmTransactional,
  'mikro-orm': mikroOrm,
};
