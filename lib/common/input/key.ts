/** Validates lock keys and converts them to the canonical form that backends store. */
import { createHash } from 'node:crypto';
import { LockConfigurationError, LockKeyError, show } from '../errors/errors.js';
import { Memo } from '../collections/memo.js';

/** Characters that no backend needs to escape. `~` is reserved for shortened keys. */
const PLAIN = /^[A-Za-z0-9_.:/@-]{1,200}$/;
/** The hashed form of a long or unusual key. */
const SHORTENED = /^[A-Za-z0-9_.:/@-]{1,40}~[0-9a-f]{64}$/;
const NAMESPACED = /^~(once|flight):(.+)$/s;
const ONCE = '~once:';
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
 * Returns the name of a lock on every backend: `prefix:key`. A long key, or one with unusual characters, becomes its
 * readable beginning, `~` and a SHA-256 of its UTF-16 code units, so that distinct keys stay distinct regardless of a
 * server's collation, normalization or length limit.
 *
 * @throws LockKeyError if the key is not a non-empty string
 */
export function canonicalKey(prefix: string, key: unknown): string {
  checkKey(key);
  if (PLAIN.test(key)) return `${prefix}:${key}`;
  // utf16le, not utf8: lone surrogates would all become one replacement character
  const digest = createHash('sha256').update(Buffer.from(key, 'utf16le')).digest('hex');
  return `${prefix}:${readablePart(key)}~${digest}`;
}

/** The beginning of a key's shortened form. */
export function readablePart(key: string): string {
  return key.slice(0, READABLE_LENGTH).replace(/[^A-Za-z0-9_.:/@-]/g, '_');
}

/** @throws LockKeyError if the key is not a non-empty string */
export function checkKey(key: unknown): asserts key is string {
  if (typeof key !== 'string') throw new LockKeyError(`A lock key must be a string, but is ${show(key)}.`);
  if (key === '')
    throw new LockKeyError("The lock key is empty; name the resource to lock, such as 'order:42'.", { key });
}

/** A feature whose keys never collide with those of locks, because no prefix contains `~` and no key starts with it. */
export type KeyNamespace = 'once' | 'flight';

/**
 * Like {@link canonicalKey}. The locks of single flights are listed with the others. Once-per-key markers lie outside
 * `prefix:`, so no release lists them, and their number does not slow down a range scan.
 */
export function namespacedKey(prefix: string, namespace: KeyNamespace, key: unknown): string {
  return canonicalKey(namespace === 'once' ? `${prefix}~once` : `${prefix}:~flight`, key);
}

/** Returns a canonical key as `list` shows it: without the prefix, and with `~once:` or `~flight:` for those features. */
export function listedKey(prefix: string, canonical: string): string {
  return canonical.slice(canonical[prefix.length] === ':' ? prefix.length + 1 : prefix.length);
}

/** The inverse of {@link listedKey}. */
export function serverKey(prefix: string, listed: string): string {
  return isOnceKey(listed) ? prefix + listed : `${prefix}:${listed}`;
}

export function isOnceKey(listed: string): boolean {
  return listed.startsWith(ONCE);
}

/** Returns the caller's key with the namespace of its listed key, which is a name that admin operations accept. */
export function listedName(listed: string, name: string): string {
  return listed.startsWith('~') ? listed.slice(0, listed.indexOf(':') + 1) + name : name;
}

/**
 * Returns the canonical keys that an admin operation may refer to, likeliest first: the results of {@link listedKey} and
 * {@link listedName} also stand for their locks. Acquisition must not use this, or a crafted key could collide with another.
 *
 * @throws LockKeyError if the key is not a non-empty string
 */
export function candidateKeys(prefix: string, key: string): readonly string[] {
  const canonical = canonicalKey(prefix, key);
  const [, namespace, name = key] = NAMESPACED.exec(key) ?? [];
  return [
    ...(SHORTENED.test(name) ? [serverKey(prefix, key)] : []),
    ...(namespace ? [namespacedKey(prefix, namespace as KeyNamespace, name)] : []),
    canonical,
  ];
}

/** One or more keys. Multiple keys are acquired all or nothing. */
export type Keys = string | readonly string[];

/** A canonical `key`, with the `name` that the caller passed. */
export interface NamedKey {
  readonly key: string;
  readonly name: string;
}

export type KeyList = readonly [NamedKey, ...NamedKey[]];

/** Resolves caller keys to canonical keys for one service, caching the latest one and those that need a digest. */
export class KeyResolver {
  private latest: KeyList | undefined;
  private readonly cache = new Memo((name): readonly [NamedKey] => [
    { key: canonicalKey(this.prefix, name), name },
  ]);

  constructor(private readonly prefix: string) {}

  /**
   * Returns the keys without duplicates, in the global acquisition order that prevents deadlocks.
   *
   * @throws LockKeyError if a key is invalid or the list is empty
   */
  resolve(keys: unknown, namespace?: KeyNamespace): KeyList {
    if (namespace) return [{ key: namespacedKey(this.prefix, namespace, keys), name: keys as string }];
    if (typeof keys !== 'string') return canonicalKeys(this.prefix, keys);
    // A hot key keeps its string, which each map would otherwise hash again.
    if (keys === this.latest?.[0].name) return this.latest;
    // A plain key is cheaper to build than to look up.
    this.latest = PLAIN.test(keys) ? [{ key: `${this.prefix}:${keys}`, name: keys }] : this.cache.of(keys);
    return this.latest;
  }
}

function canonicalKeys(prefix: string, keys: unknown): KeyList {
  if (!Array.isArray(keys))
    throw new LockKeyError(`A lock key must be a string or an array of strings, but is ${show(keys)}.`);
  if (keys.length === 0) throw new LockKeyError('The list of keys is empty; pass at least one.');
  // `keys.map` would skip the holes of a sparse array.
  const pairs = Array.from(keys, (key: unknown): [string, NamedKey] => {
    const named = { key: canonicalKey(prefix, key), name: key as string };
    return [named.key, named];
  });
  const unique = [...new Map(pairs).values()];
  return unique.sort((a, b) => (a.key < b.key ? -1 : 1)) as [NamedKey, ...NamedKey[]];
}
