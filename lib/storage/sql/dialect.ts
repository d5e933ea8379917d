/** The syntax differences between PostgreSQL and MySQL that the stores of all features share. */
import type { SqlLink } from '../../spi/server-link.js';
import { NOW } from './mysql/fragments.js';
import { isLatest, latest } from './postgres/latest.js';
import { MICROS } from './postgres/timestamps.js';

export type SqlKind = SqlLink['kind'];

/** One variant for each database, so that the compiler flags every place that a new database needs. */
export type ByKind<T> = Readonly<Record<SqlKind, T>>;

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
  /** Reads such a parameter as text, if the JSON was ASCII. */
  decodeJson(parameter: string): string;
  /** Binds a list for `IN (…)`. Its items must not contain `|`, and there must be one. */
  list(items: readonly string[], bind: (value: string) => string): string;
  /** Compares an indexed column with such a list or a subquery, so that only those rows are read. */
  isIn(column: string, list: string): string;
  /** Whether one parameter can appear several times in a statement. */
  readonly reusesParameters: boolean;
  /** Joins any number of strings. */
  concat(pieces: readonly string[]): string;
  /** The text before a marker that occurs once. */
  before(text: string, marker: string): string;
  /** The text after a marker that occurs once. */
  after(text: string, marker: string): string;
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
  /** Compares the first column of an index with a value, such that an ORDER BY of its columns selects that index. */
  leadsIndex(column: string, value: string): string;
  /**
   * Converts a qualified name for the body of a routine. MySQL looks an unqualified name up in the routine's own
   * database, so a copy of that database uses its own tables. PostgreSQL would use the caller's search path.
   */
  nameInRoutine(name: string): string;
  /** Calls a stored routine that returns rows. */
  call(routine: string, values: string): string;
  /** Returns the rows of a single-column query from a stored routine, and exits it. */
  returnRows(select: string): string;
}

export const DIALECTS: ByKind<SqlDialect> = {
  postgres: {
    kind: 'postgres',
    nowUs: MICROS,
    nowMs: 'floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint',
    nowExactMs: 'extract(epoch FROM clock_timestamp())::numeric * 1000',
    placeholder: (position, type) => (type ? `$${position}::${type}` : `$${position}`),
    asText: (expression) => `${expression}::text`,
    encodeJson: (json) => json,
    decodeJson: (parameter) => parameter,
    list: (items, bind) => `SELECT unnest(string_to_array(${bind(items.join('|'))}, '|'))`,
    isIn: (column, list) => `${column} = ANY (ARRAY(${list}))`,
    reusesParameters: true,
    // `concat()` takes at most 100 arguments.
    concat: (pieces) => pieces.join(' || '),
    before: (text, marker) => `split_part(${text}, ${marker}, 1)`,
    after: (text, marker) => `split_part(${text}, ${marker}, 2)`,
    insertIgnore: (rows) => `INSERT INTO ${rows} ON CONFLICT DO NOTHING`,
    upsert: (keyColumns) => `ON CONFLICT (${keyColumns}) DO UPDATE SET`,
    inserted: (column) => `EXCLUDED.${column}`,
    withAffectedRows: (statement) => `${statement} RETURNING '1'`,
    whereName: (alias, name) => latest(alias, name, ['name']),
    whereLocked: (table, name) => `WHERE ${isLatest(table, table, name, ['name'])}`,
    forceIndex: () => '',
    // The planner drops a column that is compared with `=` from the sort order, which lets other indexes qualify.
    leadsIndex: (column, value) => `${column} = ANY (ARRAY[${value}])`,
    nameInRoutine: (name) => name,
    call: (routine, values) => `SELECT ${routine}(${values})`,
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
    decodeJson: (parameter) => `CONVERT(FROM_BASE64(${parameter}) USING ascii) COLLATE ascii_bin`,
    list: (items, bind) => items.map((item) => bind(item)).join(', '),
    isIn: (column, list) => `${column} IN (${list})`,
    reusesParameters: false,
    concat: (pieces) => `CONCAT(${pieces.join(', ')})`,
    before: (text, marker) => `SUBSTRING_INDEX(${text}, ${marker}, 1)`,
    after: (text, marker) => `SUBSTRING_INDEX(${text}, ${marker}, -1)`,
    insertIgnore: (rows) => `INSERT IGNORE INTO ${rows}`,
    upsert: () => 'ON DUPLICATE KEY UPDATE',
    inserted: (column) => `VALUES(${column})`,
    withAffectedRows: (statement) => statement,
    whereName: (alias, name) => `WHERE ${alias}.name = ${name}`,
    whereLocked: (_, name) => `WHERE name = ${name}`,
    forceIndex: (index) => ` FORCE INDEX (${index})`,
    leadsIndex: (column, value) => `${column} = ${value}`,
    nameInRoutine: (name) => name.replace(/^`.*`\.(?=`\w+`$)/s, ''),
    call: (routine, values) => `CALL ${routine}(${values})`,
    returnRows: (select) => `${select};\n    LEAVE step;`,
  },
};

export function hasAffectedRows([count = '0']: readonly string[]): boolean {
  return count !== '0';
}
