/** Calls the lock procedures. */
import { BackendError } from '../../spi/backend-error.js';
import type { BackendContext, Claim } from '../../spi/lock-backend.js';
import { migrationCommand } from '../../storage/sql/schema/migration-command.js';
import { messageOf } from '../shared/sql/sql-error.js';
import type { SqlRoutine, SqlValue } from '../shared/sql/sql-request.js';
import { procedureReply } from './mysql-client.js';
import { cannotCall } from './mysql-error.js';
import { namedIn, procedureName, type MysqlNames } from './mysql-names.js';
import type { MysqlStatement } from './mysql-request.js';
import type { CurrentHolder } from '../shared/polling/wakeup-source.js';

/** Locks work without these, one request at a time. */
type BatchProcedure = 'batch' | 'batch_key' | 'batch_uncontended';
export type Procedure = SqlRoutine | BatchProcedure | 'enter' | 'leave' | 'rejoin' | 'renew_guarded' | 'wake';

/** How often to check whether a migration has added a missing batch procedure. */
const BATCH_RETRY_MS = 60_000;

export class ProcedureCaller {
  private statements: Partial<Record<Procedure, string>> = {};
  /** Has an entry once the procedure has been found unavailable. */
  private readonly retryAtMs = new Map<BatchProcedure, number>();

  /** @param server describes the server in messages */
  constructor(
    private names: MysqlNames,
    private readonly query: (statement: MysqlStatement) => Promise<unknown>,
    private readonly context: BackendContext,
    private readonly server: string,
  ) {}

  /** Follows a schema check, which may have qualified the names or recreated a procedure. */
  use(names: MysqlNames): void {
    this.names = names;
    this.statements = {};
    for (const procedure of this.retryAtMs.keys()) this.retryAtMs.set(procedure, -Infinity);
  }

  /** Never prepared: ProxySQL drops the result of a prepared CALL. */
  async call(procedure: Procedure, parameters: readonly SqlValue[]): Promise<string> {
    const values = zipArrays(parameters);
    const sql = (this.statements[procedure] ??=
      `CALL ${procedureName(this.names, procedure)}(${values.map(placeholderOf).join(', ')})`);
    const purpose = procedure === 'renew' || procedure === 'renew_guarded' ? 'renewal' : 'lock';
    return procedureReply(await this.query({ sql, values, purpose })) ?? '';
  }

  isAvailable(procedure: BatchProcedure): boolean {
    return this.context.clock.now() >= (this.retryAtMs.get(procedure) ?? -Infinity);
  }

  /** Returns '' and warns once if the procedure is missing, or the user may not execute it. */
  async callBatch(procedure: BatchProcedure, parameters: readonly SqlValue[]): Promise<string> {
    if (!this.isAvailable(procedure)) return '';
    try {
      return await this.call(procedure, parameters);
    } catch (error) {
      if (!cannotCall(error)) throw error;
      if (!this.retryAtMs.has(procedure)) this.warnOfMissingBatch(procedure, error);
      this.retryAtMs.set(procedure, this.context.clock.now() + BATCH_RETRY_MS);
      return '';
    }
  }

  private warnOfMissingBatch(procedure: BatchProcedure, error: unknown): void {
    const command = migrationCommand({ kind: 'mysql', nameOf: (part) => namedIn(this.names, part) });
    const remedy = `Run the migration (the output of ${command}), and grant EXECUTE on ${procedureName(this.names, procedure)}`;
    const message = `Locks on ${this.server} are not batched, which limits their throughput: ${messageOf(error)}. ${remedy}.`;
    this.context.warn?.(new BackendError(message, 'denied'));
  }
}

/** JSON is sent as hex, because mysql2's `\"` escape has another meaning under NO_BACKSLASH_ESCAPES. */
function placeholderOf(value: unknown): string {
  return value instanceof Buffer ? 'CONVERT(? USING utf8mb4)' : '?';
}

/** Zips the leading array arguments into one JSON document of rows; other arguments are unchanged. */
function zipArrays(given: readonly SqlValue[]): unknown[] {
  const lists = given.filter((value) => typeof value === 'object');
  const [first] = lists;
  if (!first) return [...given];
  const rows = first.map((_, nth) => lists.map((list) => list[nth]));
  return [Buffer.from(JSON.stringify(rows)), ...given.slice(lists.length)];
}

/** Parses the reply of `turn`: a digit per claim, which the fencing token of a handoff may follow in parentheses. */
export function readPoll(
  reply: string,
  claims: readonly Claim[],
): { positions: string; handoffs: CurrentHolder[] } {
  let positions = '';
  const handoffs: CurrentHolder[] = [];
  for (const [, digits = '', fence] of reply.matchAll(/(\d+)(?:\((\d+)\))?/g)) {
    positions += digits;
    const claim = claims[positions.length - 1];
    if (claim && fence) handoffs.push({ key: claim.key, owner: claim.owner, fence: BigInt(fence) });
  }
  return { positions, handoffs };
}
