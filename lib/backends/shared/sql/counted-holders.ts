/**
 * Those who share a key are added up in the row of its lock, so that nobody who comes or goes has to look at all of them.
 * Others may have left since they were counted, or died; nobody has come who was not added. So the sum may be too high, and
 * never too low: it is right where it lets somebody in, and is believed for a while where it does not.
 *
 * It stands in the place of the owner, whom such a lock has not, and begins with a sign and a blank, as no owner does.
 * Release 0.1.0 takes it away when it lets somebody in; then they are counted anew.
 */
export const SIGN = '+';

/** So few are counted each time: that costs no more than to know better. */
export const FEW = 32;

/**
 * What was counted is believed for so many µs a holder, by one who may go in, and by one who has to wait because of it. So
 * counting takes a small part of the time, however many there are.
 */
export const ADMITS_US = 1_000;
export const REFUSES_US = 10;

/** What they add up to, each as SQL. */
export interface Sum {
  readonly mode: string;
  readonly permits: string;
  readonly taken: string;
  readonly heads: string;
  /** In µs; 0 when they do not agree on the permits: then nobody believes it. */
  readonly countedAt: string;
}

/** As it is kept. */
export function kept({ mode, permits, taken, heads, countedAt }: Sum): string {
  return `concat_ws(' ', '${SIGN}', ${mode}, ${permits}, ${taken}, ${heads}, ${countedAt})`;
}

/** What is kept when one more is inside, by the names that claims have for everything. */
export function keptWithMe(inside: Sum): string {
  const { permits, taken, heads, countedAt } = inside;
  return kept({
    mode: 'p_mode',
    permits: `least(p_permits, coalesce(${permits}, p_permits))`,
    taken: `${taken} + p_take`,
    heads: `${heads} + 1`,
    countedAt: `CASE WHEN ${heads} = 0 OR ${permits} = p_permits THEN ${countedAt} ELSE 0 END`,
  });
}
