/** Recognizes the statements that control a transaction. */

export type Statement =
  | { readonly kind: 'commit' | 'rollback' }
  | { readonly kind: 'savepoint' | 'release' | 'rollback-to'; readonly name: string }
  /** Begins or configures the transaction, and reads no table. */
  | { readonly kind: 'setup'; readonly isolation: string | undefined }
  /** Commits the transaction implicitly on MySQL. */
  | { readonly kind: 'schema' }
  | { readonly kind: 'data' };

const KEYWORD =
  /^\s*(?:begin|start|set|commit|rollback|save|savepoint|release|create|alter|drop|truncate|rename)\b/i;
const END = /^(commit|rollback)(?: work| transaction)?$/;
const SAVEPOINTS = [
  ['savepoint', /^(?:savepoint|save transaction) (\S+)$/],
  ['release', /^release (?:savepoint )?(\S+)$/],
  ['rollback-to', /^rollback (?:work |transaction )?(?:to (?:savepoint )?)?(\S+)$/],
] as const;
const SETUP = /^(?:begin|start transaction|set)\b(?!.*\b(?:select|consistent snapshot)\b)/;
const ISOLATION = /isolation level (read \w+|repeatable read|serializable|snapshot)/;
const SCHEMA = /^(?:create|alter|drop|truncate|rename) (?!temporary )/;

export function parseStatement(sql: unknown): Statement {
  if (typeof sql !== 'string' || !KEYWORD.test(sql)) return { kind: 'data' };
  const text = sql
    .toLowerCase()
    .replaceAll(/[\s;"`[\]]+/g, ' ')
    .trim();
  const end = END.exec(text)?.[1];
  if (end) return { kind: end === 'commit' ? 'commit' : 'rollback' };
  for (const [kind, pattern] of SAVEPOINTS) {
    const name = pattern.exec(text)?.[1];
    if (name) return { kind, name };
  }
  if (SETUP.test(text)) return { kind: 'setup', isolation: ISOLATION.exec(text)?.[1] };
  return { kind: SCHEMA.test(text) ? 'schema' : 'data' };
}
