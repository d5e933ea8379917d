/** Who is to be told → until when, in ms. */
export type Ears = Record<string, number>;

const EAR_MS = 10_000;

/** Notes that somebody listens; false when that is known for long enough, or nobody does. */
export function hear(cell: { ears: Ears }, ear: string, nowMs: number): boolean {
  if (ear === '' || (cell.ears[ear] ?? 0) > nowMs + EAR_MS / 2) return false;
  cell.ears = Object.fromEntries(hearing(cell.ears, nowMs).map((other) => [other, cell.ears[other] ?? 0]));
  cell.ears[ear] = nowMs + EAR_MS;
  return true;
}

export function hearing(ears: Ears, nowMs: number): string[] {
  return Object.keys(ears).filter((ear) => (ears[ear] ?? 0) > nowMs);
}
