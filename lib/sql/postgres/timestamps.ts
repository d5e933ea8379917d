const micros = (time: string): string => `(extract(epoch FROM ${time}) * 1000000)::bigint`;

/** Fences are the server's time in µs, or one more than the last: they rise when the clock is set back as well. */
export const MICROS = micros('clock_timestamp()');

/** By which a process knows a sign of life again, where it can take a lock over. */
export function aliveUntil(seenAt: string): string {
  return micros(`${seenAt} + interval '1 second'`);
}
