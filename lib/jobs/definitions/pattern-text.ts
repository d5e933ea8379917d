const UNITS = [
  [3_600_000, 'h'],
  [60_000, 'm'],
  [1_000, 's'],
] as const;

/** Writes the interval of a stored pattern as a user would, as in `every 24h`. Other patterns are unchanged. */
export function patternText(pattern: string): string {
  const everyMs = Number(/^every (\d+) ms$/.exec(pattern)?.[1]);
  if (!everyMs) return pattern;
  const [unitMs, unit] = UNITS.find(([size]) => everyMs % size === 0) ?? [1, 'ms'];
  return `every ${everyMs / unitMs}${unit}`;
}
