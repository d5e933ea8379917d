/** Reads and conditionally writes the versioned JSON rows of latches, barriers and counters. */
import { DIALECTS, hasAffectedRows, type ByKind, type SqlDialect } from '../../../storage/sql/dialect.js';
import { asciiJson, deleteBatch, parameters, preparedName } from '../../../storage/sql/statements.js';
import { provideTable } from '../../../storage/sql/schema/feature-table.js';
import { LATCH_TABLE } from '../../../storage/sql/schema/latch-table.js';
import type { SqlLink } from '../../../spi/server-link.js';
import type { LatchProjection } from './latch-projection.js';

/** A document and the server's time of the read. */
export interface StoredDocument {
  readonly nowMs: number;
  /** Undefined if the row does not exist. */
  readonly version: string | undefined;
  readonly state: object | undefined;
}

/** A compare-and-set on the row's version. */
export interface DocumentWrite {
  readonly name: string;
  readonly expectedVersion: string | undefined;
  readonly version: string;
  /** Undefined deletes the row. */
  readonly state: object | undefined;
  readonly untilMs: number;
}

/** Writes between sweeps. Expired rows are harmless, and an index on the expiry would slow every write. */
const SWEEP_INTERVAL = 1_000;
/** The text of a read depends on the batch size; only those of the smallest batches are prepared. */
const MAX_PREPARED_VALUES = 8;
/** Prepares a row for several searches in its document. */
const SEARCHABLE: ByKind<(row: string) => string> = {
  // decompresses the document once instead of once per search
  postgres: (row) => `(SELECT version, state || '' AS state FROM ${row} OFFSET 0) AS cell`,
  mysql: (row) => row,
};

/** Each statement is its own transaction. */
export class DocumentTable {
  private writes = 0;
  private readonly names = new Map<string, string>();
  private readonly sql: SqlDialect;

  private constructor(
    private readonly link: SqlLink,
    private readonly table: string,
  ) {
    this.sql = DIALECTS[link.kind];
  }

  static async open(link: SqlLink): Promise<DocumentTable> {
    const table = new DocumentTable(link, await provideTable(link, LATCH_TABLE));
    await table.sweep();
    return table;
  }

  async read(what: string, name: string, projection?: LatchProjection): Promise<StoredDocument> {
    const { table, sql } = this;
    const { values, bind, bindJson } = parameters(sql);
    const document = projection?.select(bindJson) ?? 'state';
    const stored = `${table} WHERE name = ${bind(name)}`;
    const row = projection ? SEARCHABLE[sql.kind](stored) : stored;
    const text = `SELECT CONCAT(${sql.nowExactMs}, COALESCE((SELECT CONCAT(' ', version, ' ', ${document}) FROM ${row}), ''))`;
    const prepared = values.length <= MAX_PREPARED_VALUES && { name: this.nameOf(text) };
    const [response = ''] = await this.link.ask({ what, text, values, ...prepared });
    const [nowMs, version, ...rest] = response.split(' ');
    if (version === undefined) return { nowMs: Number(nowMs), version, state: undefined };
    const json = rest.join(' ');
    return { nowMs: Number(nowMs), version, state: projection?.parse(json) ?? (JSON.parse(json) as object) };
  }

  /**
   * @param projection the one that the state was read with
   * @returns false if the row has changed since it was read
   */
  async write(what: string, draft: DocumentWrite, projection?: LatchProjection): Promise<boolean> {
    const { name, expectedVersion, version, state, untilMs } = draft;
    if (++this.writes % SWEEP_INTERVAL === 0) void this.sweep();
    const { table, sql } = this;
    const { values, bind, bindJson } = parameters(sql);
    const json = asciiJson(JSON.stringify(state ?? null));
    if (expectedVersion === undefined) {
      if (!state) return true;
      const row = [bind(version), bindJson(json), bind(String(untilMs)), bind(name)].join(', ');
      return this.change(
        what,
        sql.insertIgnore(`${table} (version, state, expires, name) VALUES (${row})`),
        values,
      );
    }
    const isUnchanged = (): string => `name = ${bind(name)} AND version = ${bind(expectedVersion)}`;
    if (!state) return this.change(what, `DELETE FROM ${table} WHERE ${isUnchanged()}`, values);
    const document = projection?.merge(json, bindJson) ?? bindJson(json);
    const set = `state = ${document}, version = ${bind(version)}, expires = ${bind(String(untilMs))}`;
    return this.change(what, `UPDATE ${table} SET ${set} WHERE ${isUnchanged()}`, values);
  }

  private async change(what: string, statement: string, values: readonly string[]): Promise<boolean> {
    const text = this.sql.withAffectedRows(statement);
    return hasAffectedRows(await this.link.ask({ what, text, values, name: this.nameOf(text) }));
  }

  private nameOf(text: string): string {
    return this.names.getOrInsertComputed(text, () => preparedName('cell', text));
  }

  /** Never rejects: the next sweep finds the same rows. */
  private async sweep(): Promise<void> {
    const { link, table, sql } = this;
    const what = 'delete expired latches and barriers';
    const where = `expires < ${sql.nowExactMs}`;
    await deleteBatch(link, { what, table, where, limit: `LIMIT ${SWEEP_INTERVAL}` }).catch(() => undefined);
  }
}
