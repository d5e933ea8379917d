/**
 * The keys of one lock on the server. All of them start with the lock's name in braces, which is a hash tag:
 * in a cluster they share a slot. The scripts derive the others from this one.
 */
export function lockName(key: string): string {
  return `{${key}}`;
}

/** The sorted set of shared or permit holders. */
export function holdersName(key: string): string {
  return `{${key}}:held`;
}

/** Stores the last fencing token. Shared by all locks of a prefix, so there is no memory cost per lock. */
export function fenceName(key: string): string {
  return `{${prefixOf(key)}}:fence`;
}

/** The module's own prefix. */
export function prefixOf(key: string): string {
  const end = key.indexOf(':');
  return end < 0 ? key : key.slice(0, end);
}

/** Returns the lock that a Redis key belongs to, if any. */
export function lockOf(name: string): string | undefined {
  return /^\{([^{}]+)\}(?::(?:held|line))?$/.exec(name)?.[1];
}

/** Builds an escaped SCAN pattern. */
export function namePattern(prefix: string, suffix: string): string {
  const literal = (text: string): string => text.replace(/[\\*?[\]]/g, '\\$&');
  return `${literal(prefix)}*${literal(suffix)}`;
}
