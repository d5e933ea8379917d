/** A time in which the user had stopped a timer, by the clock of its process. */
export interface TimerStop {
  readonly fromMs: number;
  /** Absent while the timer is stopped. */
  readonly toMs?: number;
}

export function isWithinStops(stops: readonly TimerStop[], tickMs: number): boolean {
  return stops.some(({ fromMs, toMs = Infinity }) => fromMs < tickMs && tickMs <= toMs);
}

/** Whether the latest stop has not ended. */
export function isStillStopped(stops: readonly TimerStop[]): boolean {
  const last = stops.at(-1);
  return last !== undefined && last.toMs === undefined;
}
