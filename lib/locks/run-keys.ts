/**
 * Records whether the `@Locked` keys of a job contain their tick, so that two ticks never wait for each other. Keys that
 * merely differ from run to run prove nothing, because they may rotate.
 */
export class RunKeys {
  /** Whether that was so in every run of this process; undefined before the first. */
  areDistinct: boolean | undefined;

  onRun(keys: readonly string[], tick: Date): void {
    this.areDistinct = this.areDistinct !== false && keys.every((key) => containsTick(key, tick));
  }
}

/** Accepts Unix time, the default format of a Date, and a UTC timestamp with any separators and without trailing zeros. */
function containsTick(key: string, tick: Date): boolean {
  const unixTime = String(tick.getTime()).replace(/000$/, '');
  const timestamp = digitsOf(tick.toISOString().replace(/([T:.]0+)*Z$/, ''));
  return key.includes(unixTime) || key.includes(String(tick)) || digitsOf(key).includes(timestamp);
}

function digitsOf(text: string): string {
  return text.replaceAll(/\D/g, '');
}
