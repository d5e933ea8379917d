/** The values of the `transaction` option of a push. */

/**
 * A connection with an open transaction on the database of the queues: a `pg` client, a `mysql2` connection, a TypeORM
 * `EntityManager`, `QueryRunner` or repository, or an adapter whose `query` returns a promise.
 */
export interface QueueTransaction {
  /** Runs one statement with the driver's placeholders (`$1` or `?`). The result is awaited and ignored. */
  query(sql: string, values: string[]): unknown;
}

/** The transaction object of Prisma, Drizzle, MikroORM, Kysely, Knex, postgres.js or Sequelize. */
export type OrmTransaction =
  | { readonly $executeRawUnsafe: unknown }
  | { readonly execute: unknown }
  | { readonly isInTransaction: unknown }
  | { readonly getEntityManager: unknown }
  | { readonly executeQuery: unknown }
  | { readonly raw: unknown }
  | { readonly unsafe: unknown }
  | { readonly afterCommit: unknown };
