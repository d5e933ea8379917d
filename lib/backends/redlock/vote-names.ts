/** The vote of a node on a lock. The scripts derive its other names from this one, and the braces keep them in one slot. */
export function voteName(key: string): string {
  return `{${key}}:vote`;
}

/** The lock that a name on the server is the vote on; undefined when it is no vote. */
export function voteKey(name: string): string | undefined {
  return /^\{([^{}]+)\}:vote$/.exec(name)?.[1];
}

/** The pattern of a scan that finds all votes on keys that start with `prefix`. */
export function votePattern(clientPrefix: string, prefix: string): string {
  return `${`${clientPrefix}{${prefix}`.replace(/[\\*?[\]]/g, '\\$&')}*}:vote`;
}
