import type { KeyKind } from '../nest/discovery/guard-record.js';

/** Learns from the runs in this process how a job's `@Locked` keys vary, which a key function does not reveal in advance. */
export class RunKeys {
  kind: KeyKind = 'fixed';
  private alwaysHadTick = true;
  private latest: readonly string[] | undefined;

  onRun(keys: readonly string[], tick: Date): void {
    const hasChanged = this.latest?.every((key) => !keys.includes(key));
    this.latest = keys;
    this.alwaysHadTick &&= keys.every((key) => containsTick(key, tick));
    if (this.alwaysHadTick) this.kind = 'per-tick';
    else this.kind = hasChanged ? 'changing' : 'fixed';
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
