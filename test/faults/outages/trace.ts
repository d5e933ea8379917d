import { BoundedMap } from './bounded-map.js';

const MAX_LINES_PER_SUBJECT = 24;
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

  /** The events of a subject, merged with the cuts of the victims that it or `detail` names. */
  of(subject: string, detail: string): string[] {
    const subjects = new Set([subject, ...(`${subject} ${detail}`.match(VICTIM_NAME) ?? [])]);
    const events = [...subjects]
      .flatMap((each) => this.lines.get(each) ?? [])
      .sort((a, b) => a.atMs - b.atMs)
      .map(({ atMs, text }) => `${String(Math.round(atMs)).padStart(10)} ${text}`);
    return [...[...subjects].flatMap((each) => this.descriptions.get(each) ?? []), ...events];
  }
}
