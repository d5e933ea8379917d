/** Searches locks by the keys that callers write, although a long or unusual key is stored as a hash. */
import { candidateKeys, canonicalKey, listedKey } from '../../common/input/key.js';
import { keyPattern, type KeyPattern } from './key-pattern.js';

/** As in `canonicalKey`: a hashed key starts with this many characters, with `_` for each unusual one. */
const READABLE_LENGTH = 40;
const UNUSUAL = /[^\w.:/@*-]/g;
const PLAIN_START = /^[\w.:/@-]{0,40}/;

/** The stored keys that a search names exactly. A pasted key often comes with a space. */
export function exactKeysOf(search: string): readonly string[] {
  const names = new Set([search, search.trim()].filter((name) => name !== ''));
  return [...names]
    .flatMap((name) => (name.startsWith('~') ? candidateKeys('', name) : canonicalKey('', name)))
    .map((key) => listedKey('', key));
}

/**
 * Matches stored keys. A hashed key matches by its readable key or, until its holder has reported that, by its beginning.
 *
 * @param names the readable keys, by stored key
 */
export function lockSearch(search: string, names: ReadonlyMap<string, string> = new Map()): KeyPattern {
  const text = search.trim();
  const exact = new Set(exactKeysOf(search));
  const written = keyPattern(text.normalize());
  const escapedText = text.replace(UNUSUAL, '_');
  const escaped = keyPattern(escapedText);
  return {
    prefix: text === search && text.includes('*') ? (PLAIN_START.exec(text)?.[0] ?? '') : '',
    matches: (key) => {
      if (exact.has(key)) return true;
      // a leading `~` marks a single flight or a once-per-key call
      const hashAt = key.indexOf('~', 1);
      if (hashAt < 0) return written.matches(key);
      // a search for "42" must not match the digits of a hash
      if (text.includes('~') && written.matches(key)) return true;
      const name = names.get(key);
      if (name !== undefined) return written.matches(name.normalize());
      const beginning = key.slice(0, hashAt);
      // it has the length of the search but another hash, so it differs in an unusual character
      const isOtherKey = beginning === escapedText && hashAt < READABLE_LENGTH && escapedText !== text;
      return !isOtherKey && escaped.matches(beginning);
    },
  };
}
