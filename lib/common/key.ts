import { createHash } from 'node:crypto';
import { LockConfigurationError, LockKeyError, show } from './errors.js';
import { Memo } from './memo.js';

/** Characters that every backend takes as they are. `~` is left out: it marks a shortened key. */
const PLAIN = /^[A-Za-z0-9_.:/@-]{1,200}$/;
/** What becomes of a key that is long or unusual. */
const SHORTENED = /^[A-Za-z0-9_.:/@-]{1,40}~[0-9a-f]{64}$/;
const PREFIX = /^[A-Za-z0-9_./@-]{1,64}$/;
const READABLE_LENGTH = 40;

/** No colon in a prefix, else ('a', 'b:c') and ('a:b', 'c') would be one key. */
export function checkPrefix(prefix: unknown): string {
  if (typeof prefix === 'string' && PREFIX.test(prefix)) return prefix;
  throw new LockConfigurationError(
    `prefix is ${show(prefix)}; use 1 to 64 letters, digits or any of _ . / @ - (no colon: it separates the prefix from the key).`,
    { code: 'LOCK_PREFIX_INVALID' },
  );
}

/**
 * The name of a lock on every backend: `prefix:key`. A key that is long or has unusual characters becomes its
 * readable beginning, `~` and a SHA-256 over its UTF-16 code units, so that distinct keys stay distinct
 * whatever a server thinks of case, Unicode forms or length.
 *
 * @throws LockKeyError when the key is no text, or empty
 */
export function canonicalKey(prefix: string, key: unknown): string {
  if (typeof key !== 'string') {
    throw new LockKeyError(`A lock key must be a string, but is ${show(key)}.`);
  }
  if (PLAIN.test(key)) return `${prefix}:${key}`;
  if (key === '')
    throw new LockKeyError("The lock key is empty; name the resource to lock, such as 'order:42'.", { key });
  // utf16le, not utf8: lone surrogates would all become one replacement character
  const digest = createHash('sha256').update(Buffer.from(key, 'utf16le')).digest('hex');
  const readable = key.slice(0, READABLE_LENGTH).replace(/[^A-Za-z0-9_.:/@-]/g, '_');
  return `${prefix}:${readable}~${digest}`;
}

/**
 * The locks that somebody may mean by a key, the likeliest first: `list` shows the short forms of keys, and those stand for
 * themselves. Not so where a lock is acquired, else a key could be made to meet another one.
 *
 * @throws LockKeyError when the key is no text, or empty
 */
export function locksMeantBy(prefix: string, key: string): readonly string[] {
  const canonical = canonicalKey(prefix, key);
  return SHORTENED.test(key) ? [`${prefix}:${key}`, canonical] : [canonical];
}

/** One or more keys. Multiple keys are acquired all or nothing. */
export type Keys = string | readonly string[];

/** A key by its two names: the canonical one, and the one that its caller wrote. */
export interface NamedKey {
  readonly key: string;
  readonly name: string;
}

/** The names of one service's keys. What was wanted lately is often what is wanted next, and is not worked out anew. */
export class KeyNames {
  private readonly known = new Memo((name): readonly [NamedKey] => [
    { key: canonicalKey(this.prefix, name), name },
  ]);

  constructor(private readonly prefix: string) {}

  /**
   * One or several keys as given by a caller: without duplicates, in the order in which all callers take them.
   *
   * @throws LockKeyError when one of them is no key, or there is none
   */
  of(keys: unknown): readonly [NamedKey, ...NamedKey[]] {
    return typeof keys === 'string' ? this.known.of(keys) : canonicalKeys(this.prefix, keys);
  }
}

function canonicalKeys(prefix: string, keys: unknown): readonly [NamedKey, ...NamedKey[]] {
  if (!Array.isArray(keys))
    throw new LockKeyError(`A lock key must be a string or an array of strings, but is ${show(keys)}.`);
  if (keys.length === 0) throw new LockKeyError('The list of keys is empty; pass at least one.');
  // not keys.map, which would leave the holes of a list as they are
  const pairs = Array.from(keys, (key: unknown): [string, NamedKey] => {
    const named = { key: canonicalKey(prefix, key), name: key as string };
    return [named.key, named];
  });
  const different = [...new Map(pairs).values()];
  return different.sort((a, b) => (a.key < b.key ? -1 : 1)) as [NamedKey, ...NamedKey[]];
}
