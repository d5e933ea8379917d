/** TypeORM, MikroORM and Sequelize. */
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import type { EntityManager as MikroManager, EventArgs, IsolationLevel } from '@mikro-orm/postgresql';
import type { FindOptions, Model, ModelStatic, Sequelize, Transaction } from 'sequelize';
import type { DataSource, EntityManager, QueryRunner } from 'typeorm';
import { load, type Client, type Query, type Row, type Setup, type Tx, type Work } from './client.js';
import { isPostgres, sqlTx, url } from './database.js';

type Hook = () => Promise<void>;

interface Visit {
  id: string;
}

/** The hook that runs when a row of `visit` is written, by the row's id. */
const visitHooks = new Map<string, Work>();

function visitWith(hook: Work, id: string = randomUUID()): Visit {
  visitHooks.set(id, hook);
  return { id };
}

export function typeOrmTx(manager: EntityManager): Tx {
  return {
    ...sqlTx((sql) => manager.query(sql)),
    object: manager,
    errors: [
      async () => manager.findOneOrFail('missing', {}),
      () => manager.query('SELECT $1::int, $2::int', [1]),
      async () =>
        isPostgres && ((await manager.queryRunner!.connect()) as { query: Query }).query('SELECT 1/0'),
    ],
    savepoint: (work) => manager.transaction((nested) => work(typeOrmTx(nested))),
    afterEnd: (hook) => void (manager.queryRunner!.data['hook'] = hook),
  };
}

export async function connectTypeOrm(name: string): Promise<DataSource> {
  const library = await load<typeof import('typeorm')>(name);
  const entities = [
    new library.EntitySchema<Visit>({ name: 'visit', columns: { id: { type: String, primary: true } } }),
    new library.EntitySchema<Visit & { n: number }>({
      name: 'ticket',
      columns: { id: { type: String, primary: true }, n: { type: Number, default: 7 } },
    }),
  ];
  const source = await new library.DataSource({
    type: isPostgres ? 'postgres' : 'mysql',
    url,
    entities,
  }).initialize();
  const onWrite = ({ entity, manager }: { entity?: Visit; manager: EntityManager }) =>
    entity && visitHooks.get(entity.id)?.(typeOrmTx(manager));
  source.subscribers.push({ beforeInsert: onWrite, beforeRemove: onWrite });
  const runHook = ({ queryRunner }: { queryRunner: QueryRunner }) =>
    (queryRunner.data['hook'] as Hook | undefined)?.();
  source.subscribers.push({ afterTransactionCommit: runHook, afterTransactionRollback: runHook });
  return source;
}

export async function typeOrm(name: string): Promise<Setup> {
  const source = await connectTypeOrm(name);
  const visits = source.getRepository<Visit>('visit');
  const client: Client = {
    operations: [
      (hook) => visits.save(visitWith(hook)),
      async (hook) => visits.remove(visitWith(hook, (await visits.save({ id: randomUUID() })).id)),
      (hook) => visits.createQueryBuilder().useTransaction(true).insert().values(visitWith(hook)).execute(),
    ],
    insertTicket: (tx) => (tx.object as EntityManager).insert('ticket', { id: randomUUID() }),
    transaction(work, isolation) {
      const run = (manager: EntityManager): Promise<unknown> => work(typeOrmTx(manager));
      if (!isolation) return source.transaction(run);
      return source.transaction(isolation.toUpperCase() as Uppercase<typeof isolation>, run);
    },
    async begin() {
      const runner = source.createQueryRunner();
      await runner.startTransaction();
      return {
        ...typeOrmTx(runner.manager),
        commit: () => runner.commitTransaction().finally(() => runner.release()),
        rollback: () => runner.rollbackTransaction().finally(() => runner.release()),
      };
    },
  };
  return { module: { providers: [{ provide: 'db', useValue: source }] }, client: () => client };
}

/** @param folder where the packages are installed, relative to the repository root */
export async function mikroOrm(folder: string): Promise<Setup> {
  const name = isPostgres ? '@mikro-orm/postgresql' : '@mikro-orm/mariadb';
  const path = createRequire(resolve(folder, 'package.json')).resolve(name);
  const { MikroORM, EntitySchema } = await load<typeof import('@mikro-orm/postgresql')>(path);
  const hooks = new WeakMap<object, Hook>();
  const runHook = async ({ transaction }: { transaction?: object }) => hooks.get(transaction!)?.();
  const visit = new EntitySchema<Visit>({
    name: 'visit',
    properties: { id: { type: 'string', primary: true } },
    hooks: {
      beforeCreate: [
        async ({ entity, em }: EventArgs<Visit>) =>
          void (await visitHooks.get(entity.id)?.(txOf(em as MikroManager))),
      ],
    },
  });
  const ticket = new EntitySchema<Visit & { n?: number }>({
    name: 'ticket',
    properties: { id: { type: 'string', primary: true }, n: { type: 'number', defaultRaw: '3 + 4' } },
  });
  const orm = await MikroORM.init({
    clientUrl: url,
    entities: [visit, ticket],
    subscribers: [{ afterTransactionCommit: runHook, afterTransactionRollback: runHook }],
    logger: () => undefined,
  });
  const txOf = (em: MikroManager): Tx => ({
    ...sqlTx((sql) => em.execute(sql)),
    object: em,
    savepoint: (work) => em.transactional((nested) => work(txOf(nested))),
    afterEnd: (hook) => void hooks.set(em.getTransactionContext<object>()!, hook),
  });
  const flush = (hook: Work): Promise<void> => {
    const em = orm.em.fork();
    return em.persist(em.create(visit, visitWith(hook))).flush();
  };
  const client: Client = {
    operations: [flush],
    insertTicket({ object }) {
      const em = object as MikroManager;
      return em
        .persist(em.create(ticket, { id: randomUUID() }))
        .flush()
        .then(() => em.upsert(ticket, { id: randomUUID() }))
        .then(() => em.upsertMany(ticket, [{ id: randomUUID() }]));
    },
    transaction: (work, isolation) =>
      orm.em
        .fork()
        .transactional((em) => work(txOf(em)), isolation && { isolationLevel: isolation as IsolationLevel }),
    async begin() {
      const em = orm.em.fork();
      await em.begin();
      return { ...txOf(em), commit: () => em.commit(), rollback: () => em.rollback() };
    },
  };
  return { module: { providers: [{ provide: MikroORM, useValue: orm }] }, client: () => client };
}

function sequelizeClient(db: Sequelize, visits: ModelStatic<Model>): Client {
  const txOf = (transaction: Transaction): Tx => ({
    ...sqlTx(async (sql) => (await db.query(sql, { transaction }))[0] as Row[]),
    object: transaction,
    errors: [
      () => db.query('SELECT :missing', { transaction, replacements: {} }),
      // As in `findOrCreate`, a function on PostgreSQL catches the violation, and Sequelize throws it.
      () =>
        db
          .define(
            'payment',
            { id: { type: 'text', primaryKey: true } },
            { tableName: 'payment', timestamps: false },
          )
          .create({ id: 'taken' }, Object.assign({ transaction }, { exception: true })),
    ],
    savepoint: async (work) => db.transaction({ transaction }, (nested) => work(txOf(nested))),
    afterEnd: (hook) => transaction.afterCommit(hook),
  });
  visits.addHook('beforeFind', async ({ where, transaction }: FindOptions) => {
    await visitHooks.get((where as unknown as Visit).id)?.(txOf(transaction!));
  });
  return {
    operations: [(hook) => visits.findOrCreate({ where: { ...visitWith(hook) } })],
    transaction(work, isolation) {
      if (!isolation) return db.transaction((tx) => work(txOf(tx)));
      const isolationLevel = isolation.toUpperCase() as Transaction.ISOLATION_LEVELS;
      return db.transaction({ isolationLevel }, (tx) => work(txOf(tx)));
    },
    async begin() {
      const tx = await db.transaction();
      return { ...txOf(tx), commit: () => tx.commit(), rollback: () => tx.rollback() };
    },
  };
}

const SEQUELIZE_OPTIONS = { logging: false, pool: { max: 10 } };
const VISIT_ID = { type: 'varchar(36)', primaryKey: true };
const VISIT_TABLE = { tableName: 'visit', timestamps: false };

export async function nestjsSequelize(): Promise<Setup> {
  const { SequelizeModule, getConnectionToken } = await import('@nestjs/sequelize');
  const { Column, Model: Base, Table } = await import('sequelize-typescript');
  @Table(VISIT_TABLE)
  class Visits extends Base {}
  (Column(VISIT_ID) as PropertyDecorator)(Visits.prototype, 'id');
  return {
    module: { imports: [SequelizeModule.forRoot({ uri: url, models: [Visits], ...SEQUELIZE_OPTIONS })] },
    client: (app) => sequelizeClient(app.get(getConnectionToken()), Visits),
  };
}

export async function sequelize(name: string): Promise<Setup> {
  const { default: Library } = await load<{ default: typeof Sequelize }>(name);
  const db = new Library(url, SEQUELIZE_OPTIONS);
  return {
    module: { providers: [{ provide: 'db', useValue: db }] },
    client: () => sequelizeClient(db, db.define('visit', { id: VISIT_ID }, VISIT_TABLE)),
  };
}
