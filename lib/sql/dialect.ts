/** The syntax differences between PostgreSQL and MySQL that the stores of all features share. */
import type { SqlLink } from '../spi/server-link.js';
import { NOW } from './mysql/fragments.js';
import { isLatest, latest } from './postgres/latest.js';
import { MICROS } from './postgres/timestamps.js';

export type SqlKind = SqlLink['kind'];

export interface SqlDialect {
  readonly kind: SqlKind;
  /** The server's Unix time in µs. Never derived from local time, which repeats when daylight saving time ends. */
  readonly nowUs: string;
  /** The same, rounded down to ms. */
  readonly nowMs: string;
  /** The same in ms, with a fraction. */
  readonly nowExactMs: string;
  /** @param position starts at 1 */
  placeholder(position: number, type?: 'text' | 'integer'): string;
  asText(expression: string): string;
  /** Encodes JSON as a parameter: Base64 on MySQL, where quotes and backslashes depend on the session's SQL mode. */
  encodeJson(json: string): string;
  /** An INSERT that skips existing keys. `rows` is everything after INTO. */
  insertIgnore(rows: string): string;
  /** Goes between an INSERT and the assignments for an existing row. */
  upsert(keyColumns: string): string;
  /** In those assignments, the value that would have been inserted. */
  inserted(column: string): string;
  /** Makes a write return a result for {@link hasAffectedRows}. */
  withAffectedRows(statement: string): string;
  /** Follows `FROM … AS alias` and selects a frequently updated row by its `name` column. FOR UPDATE may follow. */
  whereName(alias: string, name: string): string;
  /** Selects such a row, once it is locked, in an UPDATE or DELETE without an alias. */
  whereLocked(table: string, name: string): string;
  forceIndex(index: string): string;
  /** Returns the rows of a single-column query from a stored routine, and exits it. */
  returnRows(select: string): string;
}

export const DIALECTS: Readonly<Record<SqlKind, SqlDialect>> = {
  postgres: {
    kind: 'postgres',
    nowUs: MICROS,
    nowMs: 'floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint',
    nowExactMs: 'extract(epoch FROM clock_timestamp())::numeric * 1000',
    placeholder: (position, type) => (type ? `$${position}::${type}` : `$${position}`),
    asText: (expression) => `${expression}::text`,
    encodeJson: (json) => json,
    insertIgnore: (rows) => `INSERT INTO ${rows} ON CONFLICT DO NOTHING`,
    upsert: (keyColumns) => `ON CONFLICT (${keyColumns}) DO UPDATE SET`,
    inserted: (column) => `EXCLUDED.${column}`,
    withAffectedRows: (statement) => `${statement} RETURNING '1'`,
    whereName: (alias, name) => latest(alias, name, ['name']),
    whereLocked: (table, name) => `WHERE ${isLatest(table, table, name, ['name'])}`,
    forceIndex: () => '',
    returnRows: (select) => `RETURN QUERY ${select};\n    RETURN;`,
  },
  mysql: {
    kind: 'mysql',
    nowUs: NOW,
    nowMs: `(${NOW} DIV 1000)`,
    nowExactMs: `${NOW} / 1000`,
    placeholder: () => '?',
    asText: (expression) => `CAST(${expression} AS CHAR)`,
    encodeJson: (json) => Buffer.from(json).toString('base64'),
    insertIgnore: (rows) => `INSERT IGNORE INTO ${rows}`,
    upsert: () => 'ON DUPLICATE KEY UPDATE',
    inserted: (column) => `VALUES(${column})`,
    withAffectedRows: (statement) => statement,
    whereName: (alias, name) => `WHERE ${alias}.name = ${name}`,
    whereLocked: (_, name) => `WHERE name = ${name}`,
    forceIndex: (index) => ` FORCE INDEX (${index})`,
    returnRows: (select) => `${select};\n    LEAVE step;`,
  },
};

export function hasAffectedRows([count = '0']: readonly string[]): boolean {
  return count !== '0';
}
