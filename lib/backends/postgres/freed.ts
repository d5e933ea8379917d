/**
 * The assignments that free a lock row. They clear all unneeded values: more small row versions fit on a page, and each
 * move to a new page makes the server visit all retained versions.
 */
export const FREED = "owner = NULL, lease_until = '-infinity', closed_until = '-infinity', channel = ''";

/** Identifies the last releaser, so that a repeated release is idempotent. */
export function ownerHash(owner: string): string {
  return `hashtext(${owner})::text`;
}
