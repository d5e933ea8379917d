import type { Clock } from '../../common/clock.js';
import { onceAborted } from '../../common/abort.js';
import { LockError, quote } from '../../common/errors.js';
import type { HeldLease } from '../../core/lease/lease.js';

/** How long any run may be allowed to take. */
export const AT_MOST = { minMs: 1, maxMs: 30 * 86_400_000 };

/** What a limit on a run needs of its surroundings. */
export interface LimitHost {
  readonly clock: Clock;
  warn(message: string): void;
}

/**
 * Does the work under a lease whose signal aborts after `atMostMs`. The lock is kept all the same until the work has
 * ended: work that does not look at its signal must not meet its successor.
 *
 * @param cancelled aborts it before that
 */
export async function withLimit<T>(
  host: LimitHost,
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
  const timer = host.clock.setTimer(
    () => {
      const message = `${site} has run for longer than its atMost of ${atMostMs} ms and was signalled to stop; ${quote(lease.key)} is held until it does.`;
      limit.abort(new LockError(message, { key: lease.key }));
      host.warn(message);
    },
    atMostMs,
    true,
  );
  try {
    return await work();
  } finally {
    timer.clear();
  }
}
