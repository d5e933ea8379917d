/** Recognizes the objects of drivers and ORMs by their members, because this package imports none of them. */

export interface Connection {
  /** Runs one statement with the driver's placeholders (`$1` or `?`). */
  query(sql: string, values: string[]): unknown;
  /** True only if the object is known to be outside a transaction. */
  readonly autocommits: boolean;
}

type Method = (...args: unknown[]) => unknown;

type Client = Readonly<Record<string, unknown>>;

interface Prisma8Statement {
  affectedCount(): { build(): unknown };
}

/** Those without a `query` method come first, and Sequelize before the drivers, because its `query` takes options. */
const LIBRARIES = [prisma, prisma8, kysely, knex, postgresJs, mikroOrm, drizzle, sequelize, typeOrm, driver];

export function connectionOf(candidate: unknown): Connection | undefined {
  const client = Object(candidate) as Client;
  for (const recognize of LIBRARIES) {
    const connection = recognize(client);
    if (connection) return connection;
  }
  return undefined;
}

function prisma(client: Client): Connection | undefined {
  if (!has(client, '$executeRawUnsafe')) return undefined;
  return {
    // Prisma hides the connection methods inside a transaction.
    autocommits: has(client, '$connect'),
    query: (sql, values) => client.$executeRawUnsafe(sql, ...values),
  };
}

function prisma8(client: Client): Connection | undefined {
  const raw = Object(client['raw']) as Client;
  if (!client['orm'] || !has(client, 'execute') || !has(raw, 'sql')) return undefined;
  return {
    autocommits: client['invalidated'] !== false,
    query: (sql, values) => {
      // Its only raw statements are tagged templates.
      const [text, parameters] = withQuestionMarks(sql, values);
      const parts = text.split('?');
      const statement = raw.sql(Object.assign(parts, { raw: [...parts] }), ...parameters) as Prisma8Statement;
      return client.execute(statement.affectedCount().build());
    },
  };
}

function kysely(client: Client): Connection | undefined {
  if (!has(client, 'executeQuery', 'selectFrom')) return undefined;
  return {
    autocommits: client['isTransaction'] !== true,
    query: (sql, parameters) =>
      client.executeQuery({
        sql,
        parameters,
        query: { kind: 'RawNode', sqlFragments: [sql], parameters: [] },
        queryId: { queryId: 'nestjs-interlock' },
      }),
  };
}

function knex(client: Client): Connection | undefined {
  if (!has(client, 'raw', 'queryBuilder')) return undefined;
  return {
    autocommits: !has(client, 'isCompleted') || client.isCompleted() === true,
    query: (sql, values) => client.raw(...withQuestionMarks(sql, values)),
  };
}

function postgresJs(client: Client): Connection | undefined {
  if (!has(client, 'unsafe')) return undefined;
  return {
    // Only the pool has `end`. A reserved connection may have begun a transaction by hand.
    autocommits: has(client, 'end'),
    query: (sql, values) => client.unsafe(sql, values),
  };
}

function mikroOrm(client: Client): Connection | undefined {
  if (has(client, 'getEntityManager')) return connectionOf(client.getEntityManager());
  if (!has(client, 'execute', 'isInTransaction')) return undefined;
  return {
    autocommits: client.isInTransaction() !== true,
    query: (sql, values) => client.execute(...withQuestionMarks(sql, values)),
  };
}

function drizzle(client: Client): Connection | undefined {
  if (!has(client, 'execute', '$with')) return undefined;
  return {
    autocommits: !has(client, 'rollback'),
    // An `SQLWrapper` whose text and parameters are already compiled.
    query: (sql, params) => client.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) }),
  };
}

function sequelize(client: Client): Connection | undefined {
  const isTransaction = has(client, 'afterCommit');
  const instance = Object(isTransaction ? client['sequelize'] : client) as Client;
  if (!has(instance, 'query', 'getDialect')) return undefined;
  const parameters = instance.getDialect() === 'postgres' ? 'bind' : 'replacements';
  return {
    autocommits: !isTransaction || client['finished'] !== undefined,
    query: (sql, values) => instance.query(sql, { [parameters]: values, transaction: client }),
  };
}

/** A `Repository`, `EntityManager`, `DataSource` or `QueryRunner`. */
function typeOrm(client: Client): Connection | undefined {
  if (!has(client, 'query')) return undefined;
  const isRunner = typeof client['isTransactionActive'] === 'boolean';
  if (!isRunner && !has(client, 'createQueryBuilder') && !has(client, 'getRepository')) return undefined;
  // A repository runs its statements through its manager, which typeorm-transactional replaces in a transaction.
  const manager = has(client, 'getRepository') ? client : (Object(client['manager']) as Client);
  const runner = Object(isRunner ? client : manager['queryRunner']) as Client;
  return {
    autocommits: runner['isTransactionActive'] !== true,
    query: (sql, values) => client.query(sql, values),
  };
}

/** pg, mysql2, and any adapter with a `query` method. */
function driver(client: Client): Connection | undefined {
  if (!has(client, 'query')) return undefined;
  const isPool = typeof client['totalCount'] === 'number' || has(client, 'getConnection');
  // While a pg client is busy, a BEGIN may be on its way.
  const isIdle =
    has(client, 'getTransactionStatus') &&
    client.getTransactionStatus() === 'I' &&
    client['readyForQuery'] === true;
  // A mysql2 connection with the callback API.
  const connection = (has(client, 'promise') ? client.promise() : client) as Pick<Connection, 'query'>;
  return { autocommits: isPool || isIdle, query: (sql, values) => connection.query(sql, values) };
}

function has<Name extends string>(client: Client, ...names: Name[]): client is Client & Record<Name, Method> {
  return names.every((name) => typeof client[name] === 'function');
}

/** Converts PostgreSQL's numbered placeholders for libraries that use `?` on every database. */
function withQuestionMarks(sql: string, values: readonly string[]): [sql: string, values: unknown[]] {
  const used: unknown[] = [];
  const converted = sql.replaceAll(/\$(\d+)/g, (_, position: string) => {
    used.push(values[Number(position) - 1]);
    return '?';
  });
  return [converted, used.length > 0 ? used : [...values]];
}
