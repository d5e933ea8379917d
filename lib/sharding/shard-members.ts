/** Decides which members of a group share the shards while a deployment changes their number. */
import type { HolderSnapshot } from '../spi/lock-backend.js';

type Member = Pick<HolderSnapshot, 'owner' | 'fence'>;

/** The owner ID becomes `identity~of16~nonce-counter`, from which `identityOf` still reads the same identity. */
export function memberIdentity(identity: string, shards: number): string {
  return `${identity}~of${shards}`;
}

/**
 * Returns the members that may own shards of this count, oldest first: those that joined before any with another count.
 * A member of 0.13 names no count, and is taken to have the same.
 */
export function activeMembers(members: readonly Member[], shards: number): readonly Member[] {
  const byAge = members.toSorted((a, b) => (a.fence < b.fence ? -1 : 1));
  const firstOther = byAge.findIndex(
    ({ owner }) => Number(/~of(\d+)~/.exec(owner)?.[1] ?? shards) !== shards,
  );
  return firstOther < 0 ? byAge : byAge.slice(0, firstOther);
}
