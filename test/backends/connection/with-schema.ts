/** Adds the schema that `postgres()` requires to its arguments, in whichever form they name the server. */
export function withSchema([target = {}, options]: readonly unknown[]): unknown[] {
  return typeof target === 'string' || target instanceof URL
    ? [target, { schema: 'locks', ...(options as object) }]
    : [{ schema: 'locks', ...(target as object) }, options];
}
