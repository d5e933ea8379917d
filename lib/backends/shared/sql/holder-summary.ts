/**
 * A summary of a lock's shared holders is cached in its row, so that acquire and release need not scan them all.
 * Holders may have expired since the count, but every new one is added, so the summary never undercounts: it is safe
 * for admitting a claim, and is trusted briefly for refusing one.
 *
 * It is stored in the unused `owner` column and starts with this prefix and a space, as no owner does. A row without
 * a summary, such as one that release 0.1.0 has stored, is recounted.
 */
export const SUMMARY_PREFIX = '+';

/** Up to this many holders are always recounted, which is as cheap as using the summary. */
export const RECOUNT_THRESHOLD = 32;

/**
 * How long a summary is trusted for admitting and for refusing, in microseconds per holder. This keeps recounting to a
 * constant share of the time.
 */
export const ADMITS_US = 1_000;
export const REFUSES_US = 10;
