/** Recognizes the MySQL statements that read from the transaction's snapshot, which the first of them creates. */
import { tokenize } from './tokens.js';

/**
 * `none`: a write, a locking read, or a statement without a table. `read`: returns rows from the snapshot. `incidental`:
 * may create the snapshot, but is no plain read, such as a procedure or the subquery of a locking read.
 */
export type SnapshotUse = 'none' | 'incidental' | 'read';

/** Spares most writes, which may be long, the tokenizer. */
const SINGLE_WRITE = /^\s*(?:insert|update|delete|replace)\b[^;]*;?\s*$/i;
const READING_VERBS = new Set(['select', 'with', 'table', 'set', 'do']);
const LOCKING_CLAUSE = / (?:for update|for share|lock in share mode) /;

/** Anything but a string stands for a query that a library has built. */
export function snapshotUseOf(sql: unknown): SnapshotUse {
  if (typeof sql !== 'string') return 'incidental';
  if (SINGLE_WRITE.test(sql)) return 'none';
  const uses = tokenize(sql, 'mysql')?.map(useOfStatement) ?? ['incidental'];
  return uses.includes('read') ? 'read' : uses.includes('incidental') ? 'incidental' : 'none';
}

function useOfStatement(tokens: readonly string[]): SnapshotUse {
  // A quoted token may contain any words.
  const text = ` ${tokens.map((token) => (/^['"`]/.test(token) ? '?' : token)).join(' ')} `;
  const verb = tokens.find((token) => token !== '(') ?? '';
  if (verb === 'call' || verb === 'execute' || text.includes(' with consistent snapshot '))
    return 'incidental';
  // The reads of a write lock their rows, also in a `WITH` clause.
  if (!READING_VERBS.has(verb) || / \) (?:update|delete) /.test(text)) return 'none';
  const queries = verb === 'table' ? 1 : countTableQueries(tokens);
  // A locking clause covers only its own query, and not the subqueries.
  const clauses = text.split(LOCKING_CLAUSE).length - 1;
  if (queries <= clauses) return 'none';
  return clauses > 0 ? 'incidental' : 'read';
}

/** Counts each `SELECT … FROM` of a table. The `FROM` of a function such as `EXTRACT` has no `SELECT` in its parentheses. */
function countTableQueries(tokens: readonly string[]): number {
  const hasSelect = [false];
  let count = 0;
  for (const [index, token] of tokens.entries()) {
    if (token === '(') hasSelect.unshift(false);
    else if (token === ')') hasSelect.shift();
    else if (token === 'select') hasSelect[0] = true;
    else if (token === 'from' && hasSelect[0] && tokens[index + 1] !== 'dual') count++;
  }
  return count;
}
