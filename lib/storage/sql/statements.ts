/** Binds parameters and names prepared statements, for either SQL dialect. */
import { createHash } from 'node:crypto';
import type { SqlLink } from '../../spi/server-link.js';
import { DIALECTS, type SqlDialect } from './dialect.js';

/** Adds a parameter and returns the SQL expression for it. Call in order of appearance. */
export type Bind = (value: string) => string;
export type NamedValues = Readonly<Record<string, string | number | readonly string[]>>;

/** Collects the parameters of one statement. `bindJson` takes the result of {@link asciiJson}, or a part of it. */
export function parameters(sql: SqlDialect, type?: 'text'): { values: string[]; bind: Bind; bindJson: Bind } {
  const values: string[] = [];
  const bindJson: Bind = (json) => sql.decodeJson(sql.placeholder(values.push(sql.encodeJson(json)), 'text'));
  return { values, bind: (value) => sql.placeholder(values.push(value), type), bindJson };
}

export function placeholders(sql: SqlDialect, count: number): string {
  return Array.from({ length: count }, (_, index) => sql.placeholder(index + 1)).join(', ');
}

/** Binds `:name` parameters. An array becomes the contents of an IN list; it must be non-empty and free of `|`. */
export function bindNamed(
  sql: SqlDialect,
  template: string,
  named: NamedValues,
): { text: string; values: (string | number)[] } {
  const values: (string | number)[] = [];
  const bind = (value: string | number): string =>
    sql.placeholder(values.push(value), typeof value === 'number' ? 'integer' : 'text');
  const bound = new Map<string, string>();
  const text = template.replace(/(?<!:):([a-z]+)/g, (_, name: string) => {
    const value = named[name] ?? '';
    const parameter = bound.get(name) ?? (typeof value === 'object' ? sql.list(value, bind) : bind(value));
    if (sql.reusesParameters) bound.set(name, parameter);
    return parameter;
  });
  return { text, values };
}

/** Derives the name from the text, because services with different tables may share a connection. */
export function preparedName(feature: string, text: string): string {
  return `interlock_${feature}_${createHash('sha1').update(text).digest('hex')}`;
}

/** Escapes the non-ASCII characters of JSON, so that it survives every database encoding. */
export function asciiJson(json: string): string {
  return json.replace(/[\u0080-\uffff]/g, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/**
 * Deletes some rows by their `name` column, and returns how many it found. They are selected first, because MySQL locks
 * every row that a DELETE examines.
 */
export async function deleteBatch(
  link: SqlLink,
  { what, table, where, limit }: Readonly<Record<'what' | 'table' | 'where' | 'limit', string>>,
): Promise<number> {
  const values = await link.ask({
    what,
    text: `SELECT name FROM ${table} WHERE ${where} ${limit}`,
    values: [],
  });
  if (values.length === 0) return 0;
  const names = placeholders(DIALECTS[link.kind], values.length);
  await link.ask({ what, text: `DELETE FROM ${table} WHERE name IN (${names}) AND ${where}`, values });
  return values.length;
}
