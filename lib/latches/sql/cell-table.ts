import { createHash } from 'node:crypto';
import { provideTable, type FeatureTable } from '../../backends/sql/feature-table.js';
import type { SqlLink } from '../../seam/server-link.js';

/** What is in a cell, by the server's time in ms. */
export interface Found {
  readonly nowMs: number;
  /** Undefined when there is no such cell. */
  readonly version: string | undefined;
  readonly state: object | undefined;
}

/** A cell that is to be written, if its version is still the one that was found. */
export interface Draft {
  readonly name: string;
  readonly found: string | undefined;
  readonly version: string;
  /** Undefined: there is to be no such cell. */
  readonly state: object | undefined;
  readonly untilMs: number;
}

/**
 * Format 1: one row for each latch, barrier, counter and source of ids. `state` is JSON, by the rules in `cells/`; what an older
 * release does not know in it, it leaves there. `expires` is in ms since 1970: behind it the row may be deleted.
 */
export const CELLS: FeatureTable = {
  part: 'cell_v1',
  columns: {
    postgres:
      'name text COLLATE "C" PRIMARY KEY, version text NOT NULL, state text NOT NULL, expires bigint NOT NULL',
    mysql: `name VARCHAR(512) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
      version VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
      state MEDIUMTEXT CHARACTER SET ascii COLLATE ascii_bin NOT NULL, expires BIGINT NOT NULL`,
  },
};

/** So long as nobody needs a row any more, it does no harm; and an index would cost each write. */
const SWEPT_EVERY = 1_000;

/** The statements on the table, each a transaction of its own. */
export class CellTable {
  private writes = 0;
  private readonly names = new Map<string, string>();

  private constructor(
    private readonly link: SqlLink,
    private readonly table: string,
  ) {}

  static async open(link: SqlLink): Promise<CellTable> {
    const table = new CellTable(link, await provideTable(link, CELLS));
    await table.sweep();
    return table;
  }

  async read(what: string, name: string): Promise<Found> {
    const found = `SELECT CONCAT(' ', version, ' ', state) FROM ${this.table} WHERE name = ${this.at(1)}`;
    const text = `SELECT CONCAT(${this.now}, COALESCE((${found}), ''))`;
    const [answer = ''] = await this.link.ask({ what, text, values: [name], name: this.nameOf(text) });
    const [nowMs, version, ...state] = answer.split(' ');
    return {
      nowMs: Number(nowMs),
      version,
      state: version === undefined ? undefined : (JSON.parse(state.join(' ')) as object),
    };
  }

  /** @returns false when somebody else was faster */
  async write(what: string, draft: Draft): Promise<boolean> {
    const { name, found, version, state, untilMs } = draft;
    if (++this.writes % SWEPT_EVERY === 0) void this.sweep();
    const { table, isPostgres } = this;
    const [one, two, three, four, five] = [1, 2, 3, 4, 5].map((nth) => this.at(nth));
    // without quotes and backslashes, which not every session of MySQL reads alike
    const document = isPostgres ? two : `CONVERT(FROM_BASE64(${two}) USING ascii)`;
    const json = isPostgres ? ascii(state) : Buffer.from(ascii(state)).toString('base64');
    const values = [version, json, String(untilMs), name];
    if (found === undefined) {
      if (!state) return true;
      const [into, unless] = isPostgres ? ['INTO', ' ON CONFLICT DO NOTHING'] : ['IGNORE INTO', ''];
      const text = `INSERT ${into} ${table} (version, state, expires, name) VALUES (${one}, ${document}, ${three}, ${four})${unless}`;
      return this.change(what, text, values);
    }
    if (!state)
      return this.change(what, `DELETE FROM ${table} WHERE name = ${one} AND version = ${two}`, [
        name,
        found,
      ]);
    const set = `version = ${one}, state = ${document}, expires = ${three}`;
    const text = `UPDATE ${table} SET ${set} WHERE name = ${four} AND version = ${five}`;
    return this.change(what, text, [...values, found]);
  }

  private async change(what: string, statement: string, values: readonly string[]): Promise<boolean> {
    const text = this.isPostgres ? `${statement} RETURNING '1'` : statement;
    const [changed = '0'] = await this.link.ask({ what, text, values, name: this.nameOf(text) });
    return changed !== '0';
  }

  /** Never rejects: the next one will do. */
  private async sweep(): Promise<void> {
    const { link, table } = this;
    const what = 'delete expired latches and barriers';
    const isOver = `expires < ${this.now}`;
    // MySQL would lock all rows that a DELETE looks at, and everybody would wait for them
    const text = `SELECT name FROM ${table} WHERE ${isOver} LIMIT ${SWEPT_EVERY}`;
    const names = await link.ask({ what, text, values: [] }).catch(() => []);
    if (names.length === 0) return;
    const places = names.map((_, nth) => this.at(nth + 1)).join(', ');
    const deletion = `DELETE FROM ${table} WHERE name IN (${places}) AND ${isOver}`;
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
