import { BoundedMap } from './bounded-map.js';

const MAX_LINES_PER_SUBJECT = 1_000;
const MAX_PRINTED_PER_SUBJECT = 24;
/** A cut that began this long before an event can still explain it. */
const LOOKBACK_MS = 60_000;
const MAX_LINE_LENGTH = 260;
const VICTIM_NAME = /\bv\d+\b/g;

interface Line {
  readonly atMs: number;
  readonly text: string;
}

/** The latest events of each subject: a key, a job, a message, or a victim for its cuts. */
export class Trace {
  private readonly lines = new BoundedMap<Line[]>();
  private readonly descriptions = new Map<string, string>();

  describe(subject: string, text: string): void {
    this.descriptions.set(subject, `${subject} ${text}`);
  }

  add(subject: string, atMs: number, text: string): void {
    const lines = this.lines.get(subject) ?? [];
    if (lines.push({ atMs, text: text.slice(0, MAX_LINE_LENGTH) }) > MAX_LINES_PER_SUBJECT) lines.shift();
    this.lines.set(subject, lines);
  }

  /** The events of a subject up to a time, merged with the cuts of the victims that it or `detail` names. */
  of(subject: string, detail: string, untilMs: number): string[] {
    const own = this.between(subject, -Infinity, untilMs);
    const fromMs = (own[0]?.atMs ?? untilMs) - LOOKBACK_MS;
    const victims = [...new Set(`${subject} ${detail}`.match(VICTIM_NAME))];
    const cuts = victims
      .filter((name) => name !== subject)
      .flatMap((name) => this.between(name, fromMs, untilMs));
    const events = [...own, ...cuts]
      .sort((a, b) => a.atMs - b.atMs)
      .map(({ atMs, text }) => `${String(Math.round(atMs)).padStart(10)} ${text}`);
    return [...victims.flatMap((name) => this.descriptions.get(name) ?? []), ...events];
  }

  private between(subject: string, fromMs: number, untilMs: number): Line[] {
    const lines = this.lines.get(subject) ?? [];
    return lines.filter(({ atMs }) => atMs >= fromMs && atMs <= untilMs).slice(-MAX_PRINTED_PER_SUBJECT);
  }
}
