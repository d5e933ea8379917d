/**
 * The driver's timeouts for selecting a server and for connecting cannot be replaced: they also detect a failover, and
 * keep a request from being sent late. They count a stall of this process, so an attempt that one has ended is repeated.
 */
import type { Clock } from '../../../common/time/clock.js';
import { setResponseTimer } from '../../../common/time/timeouts.js';

/** Without a stall, a response timer for this fraction of the driver's timeout fires first. */
const WITNESS_FRACTION = 0.8;

/** The shortest timeout that the driver gets. */
export function selectionTimeoutMs(requestTimeoutMs: number): number {
  return Math.ceil(requestTimeoutMs / 2);
}

/**
 * Repeats a failed attempt once, if it has lasted for the driver's timeout only because of a stall.
 *
 * @param isRepeatable whether a second attempt is safe after this error
 */
export async function repeatAfterStall<T>(
  clock: Clock,
  requestTimeoutMs: number,
  isRepeatable: (error: unknown) => boolean,
  attempt: () => Promise<T>,
): Promise<T> {
  const limitMs = selectionTimeoutMs(requestTimeoutMs);
  const startMs = clock.now();
  let hadItsTime = false;
  const timer = setResponseTimer(clock, () => (hadItsTime = true), WITNESS_FRACTION * limitMs, true);
  try {
    return await attempt();
  } catch (error) {
    if (hadItsTime || clock.now() - startMs < limitMs || !isRepeatable(error)) throw error;
  } finally {
    timer.clear();
  }
  return attempt();
}
