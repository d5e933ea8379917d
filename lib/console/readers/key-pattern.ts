/** A compiled wildcard search for lock keys. */
export interface KeyPattern {
  /** The literal prefix of all matches. */
  readonly prefix: string;
  matches(key: string): boolean;
}

/** `*` matches any characters. A pattern without it matches as a substring. */
export function keyPattern(text: string): KeyPattern {
  if (!text.includes('*')) return { prefix: '', matches: (key) => key.includes(text) };
  const parts = text.split('*');
  const [prefix = ''] = parts;
  const suffix = parts.at(-1) ?? '';
  const middle = parts.slice(1, -1);
  return {
    prefix,
    matches: (key) => {
      if (!key.startsWith(prefix)) return false;
      // match each part at its first occurrence, which needs no backtracking
      let at = prefix.length;
      for (const part of middle) {
        const found = key.indexOf(part, at);
        if (found < 0) return false;
        at = found + part.length;
      }
      return key.length - suffix.length >= at && key.endsWith(suffix);
    },
  };
}
