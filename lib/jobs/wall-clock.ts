/** Returns the wall-clock time in Unix ms. Ticks use it, because schedules do; leases never do. */
export function wallNowMs(): number {
  return Date.now();
}
