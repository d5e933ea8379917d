/** Changes lock rows without a procedure: the single UPDATE statements of fast-path-sql.ts, and evictions. */
import { settledWithin } from '../../common/time/timeouts.js';
import type { BackendContext, Claim, HolderId } from '../../spi/lock-backend.js';
import { FastPath } from '../shared/sql/fast-path.js';
import type { SqlValue } from '../shared/sql/sql-request.js';
import { fastPathSql, reserveSql } from './fast-path-sql.js';
import { cannotPrepare } from './mysql-error.js';
import type { MysqlNames } from './mysql-names.js';
import type { MysqlStatement } from './mysql-request.js';
import type { ProcedureCaller } from './procedure-caller.js';
import type { SqlLink } from '../../spi/server-link.js';
import { hasAffectedRows } from '../../storage/sql/dialect.js';
import { NOW } from '../../storage/sql/mysql/fragments.js';

/** The result of an UPDATE. */
export interface UpdateResult {
  /** Rows that matched, whether they were changed or not. */
  readonly affectedRows: number;
  /** The argument of `LAST_INSERT_ID(…)`: the fencing token. */
  readonly insertId: number | string;
}

/** Applies if the backend is started without a call timeout. */
const DEFAULT_WAKE_LIMIT_MS = 500;

export class RowUpdates {
  private prepares = true;
  /** The last released key had waiters, so the next one probably does too. */
  private expectsWaiters = false;

  constructor(
    private readonly query: (statement: MysqlStatement) => Promise<unknown>,
    private readonly procedures: ProcedureCaller,
    private readonly context: Pick<BackendContext, 'clock' | 'callTimeoutMs'>,
  ) {}

  createFastPath(names: MysqlNames): FastPath {
    const texts = fastPathSql(names);
    const fastPath: FastPath = new FastPath(this.context.clock, {
      // For a held key, the procedure answers a non-waiting claim in one round trip and without locking.
      allowsTry: false,
      maxHoldMs: Infinity,
      releasesContended: true,
      send: ({ verb, claim }, values) =>
        verb === 'release'
          ? this.release(fastPath, texts.release, claim.key, values)
          : this.tryUpdate(texts[verb], verb === 'claim' ? [...values, claim.key] : values),
    });
    return fastPath;
  }

  /** Returns the first of the fencing tokens, or nothing if the lease is gone. */
  async reserve(names: MysqlNames, { key, owner }: Claim, count: number): Promise<readonly string[]> {
    const first = await this.tryUpdate(reserveSql(names), [count, key, owner]);
    return first === undefined ? [] : [first];
  }

  /** Also wakes the first waiter, which falls back to polling if that fails. */
  private async release(
    fastPath: FastPath,
    sql: string,
    key: string,
    values: SqlValue[],
  ): Promise<string | undefined> {
    const inOneCall = this.expectsWaiters;
    const reply = await (inOneCall ? this.procedures.call('leave', values) : this.tryUpdate(sql, values));
    this.expectsWaiters = reply === '1';
    if (reply !== '1') return reply || undefined;
    fastPath.markContended(key);
    if (!inOneCall) await this.wake(key);
    return reply;
  }

  /**
   * A release awaits this, because its process may exit as soon as it resolves. It waits for at most half its time limit,
   * because it is committed and must not be reported as a timeout.
   */
  private async wake(key: string): Promise<void> {
    const { clock, callTimeoutMs } = this.context;
    const limitMs = callTimeoutMs === undefined ? DEFAULT_WAKE_LIMIT_MS : callTimeoutMs / 2;
    await settledWithin(clock, limitMs, this.procedures.call('wake', [key]));
  }

  private async tryUpdate(sql: string, values: unknown[]): Promise<string | undefined> {
    try {
      const query = { sql, values, prepared: this.prepares };
      const { affectedRows, insertId } = (await this.query(query)) as UpdateResult;
      if (affectedRows === 1) return String(insertId);
    } catch (error) {
      if (!this.prepares || !cannotPrepare(error)) throw error;
      this.prepares = false;
    }
    return undefined;
  }
}

const FREE = 'owner = NULL, lease_until = 0, closed_until = 0';

/**
 * Evicts one holder, which is in one of two tables, as if its lease had expired: the next waiter polls, and the summary
 * of shared holders may overcount. InnoDB grants row locks in order, so guards cannot starve it.
 *
 * @returns false if there was no such holder
 */
export async function evictHolder(
  link: SqlLink,
  { lock, holder }: MysqlNames,
  key: string,
  { owner, fence }: HolderId,
): Promise<boolean> {
  const where = `WHERE \`key\` = ? AND owner = ? AND fence = ${BigInt(fence)} AND closed_until > ${NOW}`;
  const write = async (text: string): Promise<boolean> =>
    hasAffectedRows(await link.ask({ what: `evict ${key}`, text, values: [key, owner] }));
  return (await write(`UPDATE ${lock} SET ${FREE} ${where}`)) || write(`DELETE FROM ${holder} ${where}`);
}
