/** Runs one statement on a pooled MySQL connection, with a timeout. */
import type { Clock, Timer } from '../../common/time/clock.js';
import { noResponse, setResponseTimer } from '../../common/time/timeouts.js';
import type { ConnectionGate, Purpose } from '../shared/sql/connection-gate.js';
import type { DeadConnections } from '../shared/sql/dead-connections.js';
import { NotSent } from '../shared/sql/sql-error.js';
import { send, type CoreConnection, type MysqlQuery, type MysqlReading } from './mysql-client.js';
import { refusalOf } from './mysql-error.js';
import { COMMIT, ROLLBACK } from '../../storage/sql/mysql/fragments.js';
import { abortStatement, destroyConnection } from './driver-internals.js';

/** After this long without a response, the request fails and its connection is closed. */
export const RESPONSE_TIMEOUT_MS = 5_000;

const READ_TABLE_WAIT = 'SELECT @@SESSION.lock_wait_timeout';
const setTableWait = (seconds: number): string => `SET SESSION lock_wait_timeout = ${seconds}`;

/** A statement, and how it is sent. */
export interface MysqlStatement extends MysqlQuery {
  /** Prepares the statement once per connection. */
  readonly prepared?: boolean;
  /**
   * Runs the statement in its own transaction even without autocommit: it sees all earlier commits, and is committed
   * before it resolves.
   */
  readonly fresh?: boolean;
  /**
   * Sets `lock_wait_timeout` for the duration of a CALL. Replaces `fresh`, because the procedures begin and end their own
   * transactions.
   */
  readonly tableWaitS?: number;
  readonly purpose?: Purpose | undefined;
}

/** The pool, and the initialization of its new connections. */
export interface RequestContext {
  readonly gate: ConnectionGate<CoreConnection>;
  readonly clock: Clock;
  readonly dead: DeadConnections<CoreConnection>;
  readonly reading: MysqlReading | undefined;
  /** Undefined for a user-supplied pool, whose sessions must not be changed. */
  readonly setUp:
    | { readonly statements: readonly string[]; readonly done: WeakSet<CoreConnection> }
    | undefined;
}

/**
 * One statement on a pooled connection. The connection returns to the pool once the server has responded, and is closed
 * otherwise. Uses callbacks and one timer, because a promise and timer per stage doubles the client's CPU cost.
 */
export class MysqlRequest {
  readonly result: Promise<unknown>;
  private resolve!: (rows: unknown) => void;
  private reject!: (reason: unknown) => void;
  private readonly timer: Timer;
  private connection: CoreConnection | undefined;
  private sentAtMs = 0;
  private isSent = false;
  private isSettled = false;

  constructor(
    private readonly context: RequestContext,
    private readonly statement: MysqlStatement,
  ) {
    this.result = new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
    this.timer = setResponseTimer(context.clock, this.onTimeout, RESPONSE_TIMEOUT_MS);
    const blocking = context.dead.takeBlocking();
    // The error makes mysql2 fail the blocking request, which then leaves the gate.
    if (blocking) abortStatement(blocking, new Error('no response, so the connection was replaced'));
    context.gate.enter(this);
  }

  get purpose(): Purpose | undefined {
    return this.statement.purpose;
  }

  readonly onFailure = (reason: unknown): void => {
    if (!this.isSettled) this.fail(new NotSent(reason));
  };

  readonly onConnection = (connection: CoreConnection): void => {
    this.connection = connection;
    // The connection arrived after the timeout.
    if (this.isSettled) return this.release(false);
    const { dead, gate, setUp } = this.context;
    if (dead.isSuspect(connection)) {
      this.release(true);
      return gate.enter(this);
    }
    this.sentAtMs = dead.onSent(connection);
    if (!setUp || setUp.done.has(connection)) return this.send(connection);
    this.setUp(connection, setUp.statements);
  };

  private setUp(connection: CoreConnection, [sql, ...rest]: readonly string[]): void {
    if (sql === undefined) {
      this.context.setUp?.done.add(connection);
      return this.send(connection);
    }
    connection.query({ sql }, (failure) => {
      if (this.isSettled) return;
      if (failure) return this.fail(new NotSent(failure));
      this.setUp(connection, rest);
    });
  }

  private send(connection: CoreConnection): void {
    const { statement } = this;
    this.isSent = true;
    try {
      if (statement.tableWaitS) this.sendWithTableWait(connection, statement.tableWaitS);
      else if (statement.fresh) this.sendInOwnTransaction(connection);
      else
        send(
          connection,
          statement.prepared ? 'execute' : 'query',
          statement,
          this.context.reading,
          this.onResponse,
        );
    } catch (error) {
      // mysql2 throws synchronously for a query that it cannot send, and this runs in a callback.
      this.fail(new NotSent(error));
    }
  }

  /** mysql2 runs a connection's statements in order, so these also precede those of its next user. */
  private sendInOwnTransaction(connection: CoreConnection): void {
    let result: unknown;
    connection.query({ sql: ROLLBACK }, () => undefined);
    connection.query({ ...this.statement, ...this.context.reading }, (error, rows) => {
      result = rows;
      if (error) this.onResponse(error, rows);
    });
    connection.query({ sql: COMMIT }, (error) => this.onResponse(error, result));
  }

  /** The connection returns to the pool only after its setting has been restored. */
  private sendWithTableWait(connection: CoreConnection, limitS: number): void {
    const { reading } = this.context;
    connection.query({ sql: READ_TABLE_WAIT, rowsAsArray: true, ...reading }, (failure, settings) => {
      if (this.isSettled) return;
      if (failure) return this.fail(new NotSent(failure));
      const savedS = Number((settings as unknown[][])[0]?.[0]);
      let response: [error: unknown, rows: unknown] = [undefined, undefined];
      connection.query({ sql: setTableWait(Math.min(savedS, limitS)) }, () => undefined);
      connection.query({ ...this.statement, ...reading }, (error, rows) => (response = [error, rows]));
      connection.query({ sql: setTableWait(savedS) }, (error) =>
        this.onResponse(error ?? response[0], response[1]),
      );
    });
  }

  private readonly onResponse = (error: unknown, rows: unknown): void => {
    if (this.isSettled) return;
    if (error) return this.fail(error);
    this.settle();
    this.release(false);
    this.resolve(rows);
  };

  private readonly onTimeout = (): void => {
    if (this.isSettled) return;
    const timeout = noResponse(RESPONSE_TIMEOUT_MS);
    this.fail(this.isSent ? timeout : new NotSent(timeout));
  };

  private fail(reason: unknown): void {
    this.settle();
    const refusal = refusalOf(reason);
    // After a failover, a pooled connection would stay attached to the demoted server.
    this.release(refusal === undefined || refusal === 'readOnly', refusal === undefined);
    this.reject(reason);
  }

  private release(isBroken: boolean, isUnanswered = false): void {
    const { connection } = this;
    if (!connection) return;
    this.connection = undefined;
    if (isBroken) {
      this.context.dead.onClosed(connection);
      destroyConnection(connection);
    } else {
      this.context.dead.onAnswered(connection);
      connection.release();
    }
    const { gate, clock } = this.context;
    if (!isUnanswered) return gate.leave(undefined, this.purpose);
    gate.leave(
      { id: connection.threadId ?? 0, sentAtMs: this.sentAtMs, closedAtMs: clock.now() },
      this.purpose,
    );
  }

  private settle(): void {
    this.isSettled = true;
    this.timer.clear();
  }
}
