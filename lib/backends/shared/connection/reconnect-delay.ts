/** Exponential reconnect backoff, with jitter so that instances do not all reconnect at once. */
export function reconnectDelayMs(attempt: number): number {
  const longestMs = Math.min(1000, 50 * 2 ** Math.min(attempt - 1, 10));
  return longestMs * (0.5 + Math.random() / 2);
}
