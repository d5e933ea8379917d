/** The Redis key of a node's vote. Scripts derive the other keys from it; the hash tag keeps them in one slot. */
export function voteName(key: string): string {
  return `{${key}}:vote`;
}

/** The inverse of {@link voteName}; undefined for other keys. */
export function voteKey(name: string): string | undefined {
  return /^\{([^{}]+)\}:vote$/.exec(name)?.[1];
}
