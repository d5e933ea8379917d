/** Reads and conditionally writes the versioned JSON rows of latches, barriers and counters. */
import { createHash } from 'node:crypto';
import { provideTable } from '../../../sql/schema/feature-table.js';
import { CELLS } from '../../../sql/schema/cell-table.js';
import type { SqlLink } from '../../../spi/server-link.js';
import type { Bind, LatchProjection } from './latch-projection.js';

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

/** Each statement is its own transaction. */
export class DocumentTable {
  private writes = 0;
  private readonly names = new Map<string, string>();

  private constructor(
    private readonly link: SqlLink,
    private readonly table: string,
  ) {}

  static async open(link: SqlLink): Promise<DocumentTable> {
    const table = new DocumentTable(link, await provideTable(link, CELLS));
    await table.sweep();
    return table;
  }

  async read(what: string, name: string, projection?: LatchProjection): Promise<StoredDocument> {
    const { table, isPostgres } = this;
    const { values, bind, bindJson } = this.parameters();
    const document = projection?.select(bindJson) ?? 'state';
    let row = `${table} WHERE name = ${bind(name)}`;
    // decompresses the document once instead of once per search
    if (projection && isPostgres) row = `(SELECT version, state || '' AS state FROM ${row} OFFSET 0) AS cell`;
    const text = `SELECT CONCAT(${this.now}, COALESCE((SELECT CONCAT(' ', version, ' ', ${document}) FROM ${row}), ''))`;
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
    const { table, isPostgres } = this;
    const { values, bind, bindJson } = this.parameters();
    if (expectedVersion === undefined) {
      if (!state) return true;
      const [into, unless] = isPostgres ? ['INTO', ' ON CONFLICT DO NOTHING'] : ['IGNORE INTO', ''];
      const row = [bind(version), bindJson(ascii(state)), bind(String(untilMs)), bind(name)].join(', ');
      return this.change(
        what,
        `INSERT ${into} ${table} (version, state, expires, name) VALUES (${row})${unless}`,
        values,
      );
    }
    const isUnchanged = (): string => `name = ${bind(name)} AND version = ${bind(expectedVersion)}`;
    if (!state) return this.change(what, `DELETE FROM ${table} WHERE ${isUnchanged()}`, values);
    const document = projection?.merge(ascii(state), bindJson) ?? bindJson(ascii(state));
    const set = `state = ${document}, version = ${bind(version)}, expires = ${bind(String(untilMs))}`;
    return this.change(what, `UPDATE ${table} SET ${set} WHERE ${isUnchanged()}`, values);
  }

  private parameters(): { values: string[]; bind: Bind; bindJson: Bind } {
    const values: string[] = [];
    const bind: Bind = (value) => this.at(values.push(value));
    // Base64 on MySQL, where the meaning of quotes and backslashes depends on the session
    const bindJson: Bind = (json) =>
      this.isPostgres
        ? `${bind(json)}::text`
        : `CONVERT(FROM_BASE64(${bind(Buffer.from(json).toString('base64'))}) USING ascii) COLLATE ascii_bin`;
    return { values, bind, bindJson };
  }

  private async change(what: string, statement: string, values: readonly string[]): Promise<boolean> {
    const text = this.isPostgres ? `${statement} RETURNING '1'` : statement;
    const [changed = '0'] = await this.link.ask({ what, text, values, name: this.nameOf(text) });
    return changed !== '0';
  }

  /** Never rejects: the next sweep finds the same rows. */
  private async sweep(): Promise<void> {
    const { link, table } = this;
    const what = 'delete expired latches and barriers';
    const isExpired = `expires < ${this.now}`;
    // MySQL locks every row that a DELETE examines, so the rows are selected first.
    const text = `SELECT name FROM ${table} WHERE ${isExpired} LIMIT ${SWEEP_INTERVAL}`;
    const names = await link.ask({ what, text, values: [] }).catch(() => []);
    if (names.length === 0) return;
    const places = names.map((_, nth) => this.at(nth + 1)).join(', ');
    const deletion = `DELETE FROM ${table} WHERE name IN (${places}) AND ${isExpired}`;
    await link.ask({ what, text: deletion, values: names }).catch(() => undefined);
  }

  /** In ms, with fractions. */
  private get now(): string {
    return this.isPostgres
      ? 'extract(epoch FROM clock_timestamp())::numeric * 1000'
      : "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) / 1000";
  }

  private at(nth: number): string {
    return this.isPostgres ? `$${nth}` : '?';
  }

  private get isPostgres(): boolean {
    return this.link.kind === 'postgres';
  }

  /** Services with other tables may share the connections, and one name has one text there. */
  private nameOf(text: string): string {
    const known = this.names.get(text) ?? `interlock_cell_${createHash('sha1').update(text).digest('hex')}`;
    this.names.set(text, known);
    return known;
  }
}

/** Every database keeps that as it is, whatever its encoding. */
function ascii(state: object | undefined): string {
  return JSON.stringify(state ?? null).replace(
    /[\u0080-\uffff]/g,
    (sign) => `\\u${sign.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
