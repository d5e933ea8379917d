/** Sends single statements to PostgreSQL, prepared where that is possible and safe. */
import { retrying, type RetryingCall } from '../shared/sql/sql-error.js';
import type { SqlValue } from '../shared/sql/sql-request.js';
import { RESPONSE_TIMEOUT_MS, type PostgresConnections } from './connections.js';
import { acceptsCustomQueries, noQueryTimeout, PreparedQuery, QueryWithPrelude } from './driver-internals.js';
import { isConflict, isLostStatement, refusalOf } from './postgres-error.js';
import type { Statement } from './statements.js';

export class StatementRunner {
  /** False behind a pooler that does not keep prepared statements. */
  prepares = true;
  /** Whether every connection has our planner settings. */
  isSteady = false;
  /** Precedes each statement of a feature. Undefined if every connection has our lock timeout. */
  featurePrelude: string | undefined;
  /** Repeats a call whose statement had no effect, and converts the final error to a `BackendError`. */
  readonly withRetries: RetryingCall;

  /** @param server for messages */
  constructor(
    private readonly connections: PostgresConnections,
    server: string,
  ) {
    const isRetryable = (error: unknown): boolean => {
      this.prepares &&= !isLostStatement(error);
      return isLostStatement(error) || isConflict(error);
    };
    this.withRetries = retrying(server, isRetryable, refusalOf);
  }

  /** Returns the first column of the result. Rejects with the driver's error. */
  send(statement: Statement, given: readonly (SqlValue | null)[]): Promise<readonly string[]> {
    const { name, text, isCall = false, purpose } = statement;
    const prelude = purpose === 'feature' ? this.featurePrelude : undefined;
    return this.connections.using(
      async (connection) => {
        // Without our planner settings, a plan cached while a table was small would keep scanning all of it.
        const isPrepared = this.prepares && name !== '' && (this.isSteady || isCall);
        if ((isPrepared || prelude) && acceptsCustomQueries(connection) && given.every(isScalar)) {
          const values = given.map((value) => (value === null ? null : String(value)));
          const timeout = noQueryTimeout(connection);
          return new Promise((resolve, reject) => {
            const onEnd: PreparedQuery['callback'] = (error, rows) => (error ? reject(error) : resolve(rows));
            connection.query(
              prelude
                ? new QueryWithPrelude(prelude, isPrepared ? name : '', text, values, timeout, onEnd)
                : new PreparedQuery(name, text, values, timeout, onEnd),
            );
          });
        }
        const { rows } = await connection.query({
          text,
          values: [...given],
          rowMode: 'array',
          query_timeout: noQueryTimeout(connection),
          ...(isPrepared && { name }),
        });
        return (rows as [string][]).map(([first]) => first);
      },
      RESPONSE_TIMEOUT_MS,
      purpose,
    );
  }
}

/** Encodes an array as a scalar parameter, so that its statement can use the cheaper `PreparedQuery`. */
export function arrayLiteral(values: readonly (string | number | boolean)[]): string {
  // JSON escapes quotes and backslashes as PostgreSQL does, and keys and owners have no control characters.
  return `{${JSON.stringify(values).slice(1, -1)}}`;
}

function isScalar(value: SqlValue | null): boolean {
  return value === null || typeof value !== 'object';
}
