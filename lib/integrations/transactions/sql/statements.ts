/** Recognizes the statements that control a transaction. */
import type { Dialect } from './dialects.js';
import { CONDITIONAL, tokenize } from './tokens.js';

export type Statement =
  | { readonly kind: 'commit' | 'rollback' }
  /** `name` is equal for all spellings that the database treats as equal, and undefined if it is a placeholder. */
  | { readonly kind: 'savepoint' | 'release' | 'rollback-to'; readonly name: string | undefined }
  /** Begins or configures the transaction, and reads no table. */
  | { readonly kind: 'begin' | 'setup'; readonly isolation: string | undefined }
  /** Commits the earlier writes although the work continues: COMMIT AND CHAIN, or a schema change on MySQL. */
  | { readonly kind: 'partial-commit' }
  /** May commit or undo any of the writes. */
  | { readonly kind: 'unreadable' }
  | { readonly kind: 'data' };

const DATA: Statement = { kind: 'data' };
const UNREADABLE: Statement = { kind: 'unreadable' };
const PARTIAL_COMMIT: Statement = { kind: 'partial-commit' };
const ONLY_DATA = [DATA];
/** The texts that libraries send in every transaction. */
const FREQUENT = new Map<string, readonly Statement[]>();
for (const text of ['begin', 'BEGIN', 'BEGIN;', 'START TRANSACTION'])
  FREQUENT.set(text, [{ kind: 'begin', isolation: undefined }]);
for (const text of ['commit', 'COMMIT', 'COMMIT;']) FREQUENT.set(text, [{ kind: 'commit' }]);

const DATA_KEYWORD = /^\s*(?:select|insert|update|delete|with)\b/i;
const SECOND_STATEMENT = /;\s*\S/;
const CONTROL_KEYWORDS = new Set(['commit', 'rollback', 'savepoint', 'release']);
const POSTGRES_SYNONYMS = new Map([
  ['end', 'commit'],
  ['abort', 'rollback'],
]);
const END =
  /^(commit|rollback)(?: work| transaction| tran)?(?:( and chain)| and no chain)?(?:(?: no)? release)?$/;
const SAVEPOINTS = [
  ['savepoint', /^(?:savepoint|save transaction|save tran) (.+)$/s],
  ['release', /^release (?:savepoint )?(.+)$/s],
  ['rollback-to', /^rollback (?:work |transaction |tran )?(?:to (?:savepoint )?)?(.+)$/s],
] as const;
const SETUP = /^(begin|start transaction|set)\b(?!.*\b(?:select|consistent snapshot)\b)/s;
const ISOLATION = /isolation level (read \w+|repeatable read|serializable|snapshot)/;
const MYSQL_IMPLICIT_COMMIT =
  /^(?:create|alter|drop|truncate|rename|lock|grant|revoke|analyze|check|optimize|repair|flush) (?!(?:or replace )?temporary |prepare )/;
const POSTGRES_NAME_BYTES = 63;

/** Reads all statements of a text. Anything but a string stands for a query that a library has built. */
export function readStatements(sql: unknown, dialect: Dialect): readonly Statement[] {
  if (typeof sql !== 'string' || (DATA_KEYWORD.test(sql) && !SECOND_STATEMENT.test(sql))) return ONLY_DATA;
  const frequent = FREQUENT.get(sql);
  if (frequent) return frequent;
  const all = tokenize(sql, dialect);
  if (!all) return SECOND_STATEMENT.test(sql) ? [UNREADABLE] : ONLY_DATA;
  if (dialect !== 'postgres' && hasConditionalControl(all)) return [UNREADABLE];
  const executed = dialect === 'postgres' ? withoutFunctionBodies(all) : all;
  return executed.map((tokens, index) => readStatement(tokens, dialect, index === executed.length - 1));
}

/** Whether the server decides if a control statement runs, as in `IF … THEN ROLLBACK; END IF`. */
function hasConditionalControl(statements: readonly string[][]): boolean {
  return (
    statements.some((tokens) => tokens[0] === 'end' || tokens[0] === 'if' || tokens.includes(CONDITIONAL)) &&
    statements.some((tokens) => tokens.some((token) => CONTROL_KEYWORDS.has(token)))
  );
}

/** The END of `CREATE FUNCTION … BEGIN ATOMIC …; END` is no commit. */
function withoutFunctionBodies(statements: readonly string[][]): string[][] {
  let isInBody = false;
  return statements.filter((tokens) => {
    const isExecuted = !isInBody;
    const atomic = tokens.findIndex((token, index) => token === 'atomic' && tokens[index - 1] === 'begin');
    isInBody = isInBody ? tokens[0] !== 'end' : atomic > 0 && tokens[atomic + 1] !== 'end';
    return isExecuted;
  });
}

function readStatement(tokens: readonly string[], dialect: Dialect, isLast: boolean): Statement {
  const [first = '', ...rest] = tokens.filter((token) => token !== CONDITIONAL);
  const keyword = dialect === 'postgres' ? (POSTGRES_SYNONYMS.get(first) ?? first) : first;
  const text = [keyword, ...rest].join(' ');
  const [, end, chain] = END.exec(text) ?? [];
  if (end === 'commit') return isLast && !chain ? { kind: end } : PARTIAL_COMMIT;
  if (end === 'rollback') return isLast && !chain ? { kind: end } : UNREADABLE;
  for (const [kind, pattern] of SAVEPOINTS) {
    const name = pattern.exec(text)?.[1];
    if (name) return { kind, name: name === rest.at(-1) ? canonicalName(name, dialect) : undefined };
  }
  if (CONTROL_KEYWORDS.has(keyword) || text.startsWith('prepare transaction ')) return UNREADABLE;
  const setup = SETUP.exec(text)?.[1];
  if (setup) return { kind: setup === 'set' ? 'setup' : 'begin', isolation: ISOLATION.exec(text)?.[1] };
  return dialect === 'mysql' && MYSQL_IMPLICIT_COMMIT.test(text) ? PARTIAL_COMMIT : DATA;
}

/** PostgreSQL keeps the case of a quoted name, and truncates a long one. MySQL ignores case and accents. */
function canonicalName(token: string, dialect: Dialect): string | undefined {
  if (token === '?') return undefined;
  const quote = /^["'`[]/.test(token) ? token.slice(-1) : undefined;
  const name = quote ? token.slice(1, -1).replaceAll(quote + quote, quote) : token;
  if (dialect === 'postgres')
    return name.slice(0, new TextEncoder().encodeInto(name, new Uint8Array(POSTGRES_NAME_BYTES)).read);
  return (
    dialect === 'mysql' ? name.normalize('NFD').replaceAll(/[\u0300-\u036f]/g, '') : name
  ).toLowerCase();
}
