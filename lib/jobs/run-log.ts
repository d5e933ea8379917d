/** The line format and size limits of a run's log. */

const MAX_LINES = 100;
const MAX_LOG_LENGTH = 8_000;
export const MAX_LINE_LENGTH = 1_000;

/** A line of a run's log. Lines are numbered from 0, which makes writing them idempotent. */
export type LogLine = readonly [index: number, atMs: number, message: string];

/** The latest lines that fit the limits of one run. */
export function latestLines(lines: readonly LogLine[]): LogLine[] {
  let length = 0;
  const overflow = lines.findLastIndex(([, , message]) => (length += message.length) > MAX_LOG_LENGTH);
  return lines.slice(overflow + 1).slice(-MAX_LINES);
}
