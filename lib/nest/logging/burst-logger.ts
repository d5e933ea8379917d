import type { Clock, Timer } from '../../common/time/clock.js';

const MAX_LINES = 10;
const FIRST_WINDOW_MS = 10_000;
const LATER_WINDOW_MS = 60_000;
/** The number of sources per window that get a line beyond `MAX_LINES`. */
const MAX_NEW_SOURCES = 100;
const MAX_REMEMBERED_SOURCES = 10_000;
/** A summary is written early once its names are this long, because log collectors truncate long lines. */
const MAX_NAMES_LENGTH = 4_000;

export interface BurstLine {
  /** The code that has the problem, such as a handler. */
  readonly source: string;
  /** The job or key that the summary lists if the line is omitted. Default: the source. */
  readonly name?: string;
  /** One of a small set. Each kind has its own summary. */
  readonly kind?: string;
}

interface Omitted {
  count: number;
  readonly names: Set<string>;
  namesLength: number;
}

/**
 * Keeps a burst of similar lines out of the log. The first ten are written, and so is the first of each source, so that
 * one source cannot hide another. The others are summarized with their names after 10 s and then once a minute, until a
 * minute has no more than ten.
 */
export class BurstLogger {
  private linesLeft = MAX_LINES;
  private newSourcesLeft = MAX_NEW_SOURCES;
  private omittedCount = 0;
  private readonly omitted = new Map<string, Omitted>();
  /** The sources that have had their line, and were active in this window or in the one before. */
  private sources = new Set<string>();
  private earlierSources = new Set<string>();
  private timer: Timer | undefined;

  /** @param summarize writes the line for the omitted ones of a kind */
  constructor(
    private readonly clock: Clock,
    private readonly summarize: (count: number, names: string, kind: string) => void,
  ) {}

  add({ source, name = source, kind = '' }: BurstLine, write: () => void): void {
    this.timer ??= this.clock.setTimer(() => this.endWindow(), FIRST_WINDOW_MS, true);
    const hadLine = this.sources.has(source) || this.earlierSources.has(source);
    const getsLine = this.takeLine(hadLine);
    // A source that has never had a line stays new, so that it can get one in the next window.
    if (hadLine || getsLine) this.remember(source);
    if (getsLine) write();
    else this.omit(kind, name);
  }

  /** Writes the pending summaries. */
  flush(): void {
    this.timer?.clear();
    this.timer = undefined;
    this.linesLeft = MAX_LINES;
    this.newSourcesLeft = MAX_NEW_SOURCES;
    this.omittedCount = 0;
    this.sources = new Set();
    this.earlierSources = new Set();
    for (const [kind, omitted] of this.omitted) this.writeSummary(kind, omitted);
  }

  /** Spends one of the lines for any source, or else one of those reserved for new sources. False if none is left. */
  private takeLine(hadLine: boolean): boolean {
    if (this.linesLeft > 0) {
      this.linesLeft--;
      return true;
    }
    if (hadLine || this.newSourcesLeft === 0) return false;
    this.newSourcesLeft--;
    return true;
  }

  private remember(source: string): void {
    if (this.sources.size < MAX_REMEMBERED_SOURCES) this.sources.add(source);
  }

  private omit(kind: string, name: string): void {
    const omitted = this.omitted.getOrInsertComputed(kind, () => ({
      count: 0,
      names: new Set(),
      namesLength: 0,
    }));
    this.omittedCount++;
    omitted.count++;
    if (!omitted.names.has(name)) omitted.namesLength += name.length;
    omitted.names.add(name);
    if (omitted.namesLength >= MAX_NAMES_LENGTH) this.writeSummary(kind, omitted);
  }

  private writeSummary(kind: string, { count, names }: Omitted): void {
    this.omitted.delete(kind);
    this.summarize(count, [...names].join(', '), kind);
  }

  private endWindow(): void {
    const { omittedCount, sources } = this;
    this.flush();
    if (omittedCount <= MAX_LINES) return;
    this.linesLeft = 0;
    this.earlierSources = sources;
    this.timer = this.clock.setTimer(() => this.endWindow(), LATER_WINDOW_MS, true);
  }
}
