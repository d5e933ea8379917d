/** Implements `atMost`, the time limit of a guarded run. */
import { onceAborted } from '../common/async/abort.js';
import { LockError, quote } from '../common/errors/errors.js';
import { TimeLimit, timeLimits } from '../core/holders/time-limit.js';
import type { HeldLease } from '../core/lease/lease.js';
import type { RuntimeContext } from './runtime-context.js';

/** The valid range of `atMost`. */
export const AT_MOST = { minMs: 1, maxMs: 30 * 86_400_000 };

const reasons = new WeakSet<object>();

/** Whether a signal was aborted with this reason because its `atMost` had passed. */
export function isTimeLimit(reason: unknown): reason is LockError {
  return reasons.has(Object(reason) as object);
}

/**
 * Runs the work and aborts the lease's signal after `atMostMs`. The lock stays held until the work ends, so work that
 * ignores the signal cannot overlap the next holder.
 *
 * @param cancelled aborts the signal earlier
 */
export async function withTimeLimit<T>(
  { clock, log }: Pick<RuntimeContext, 'clock' | 'log'>,
  lease: HeldLease,
  atMostMs: number | undefined,
  site: string,
  work: () => Promise<T>,
  cancelled?: AbortSignal,
): Promise<T> {
  if (atMostMs === undefined) {
    if (cancelled) lease.limitBy(cancelled);
    return work();
  }
  const limit = new AbortController();
  lease.limitBy(limit.signal);
  if (cancelled) onceAborted(cancelled, () => limit.abort(cancelled.reason));
  const timer = clock.setTimer(
    () => {
      const message = `${site} has run for longer than its atMost of ${atMostMs} ms and was signalled to stop; ${quote(lease.key)} is held until it does.`;
      const reason = new LockError(message, { key: lease.key });
      reasons.add(reason);
      limit.abort(reason);
      log.warn(message);
    },
    atMostMs,
    true,
  );
  const withdraw = declareLimit(lease, new TimeLimit(clock, atMostMs));
  try {
    return await work();
  } finally {
    timer.clear();
    withdraw();
  }
}

/** Exempts the lease's locks, and those acquired under it, from `held-long` until the returned function is called. */
function declareLimit(lease: HeldLease, limit: TimeLimit): () => void {
  timeLimits.set(lease, limit);
  const sources = lease.sources.map((source) => ({ source, outer: source.timeLimit }));
  for (const { source } of sources) source.timeLimit = limit;
  return () => {
    limit.end();
    for (const { source, outer } of sources) if (outer?.isRunning) source.timeLimit = outer;
  };
}
