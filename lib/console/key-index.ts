import type { ServerLocks } from '../core/server-locks.js';
import type { Clock } from '../common/clock.js';
import { Gentle } from './gentle.js';
import { keyPattern } from './key-pattern.js';
import type { ConsoleState } from './state.js';

/** Beyond that nobody looks for one by turning pages. */
const MOST_KEYS = 500_000;

/** What the locks of jobs, leaders and shards begin with. */
const OURS = /^(tick|leader|shards|shard-map):/;
const TICK_PREFIX = 'tick:';

/** Some of the keys, and how many there are. */
export interface KeyPage {
  readonly keys: readonly string[];
  readonly isLast: boolean;
  readonly count: number;
}

/**
 * The keys of all locks that are held or waited for, in order, as they were a while ago: pages are made from it, so that the
 * server need not look through all of them. It is made anew at a pace that goes by its size.
 */
export class KeyIndex {
  private sorted: readonly string[] = [];
  private waitedFor = 0;
  private seenAtMs: number | undefined;
  private isCut = false;
  private readonly gentle: Gentle;

  constructor(
    private readonly locks: Pick<ServerLocks, 'keys'>,
    private readonly clock: Clock,
  ) {
    this.gentle = new Gentle(clock);
  }

  get counts(): ConsoleState['locks'] {
    const ageMs = this.seenAtMs === undefined ? 0 : Math.round(this.clock.now() - this.seenAtMs);
    const ticks = placeOf(this.sorted, `${TICK_PREFIX}\uffff`) - placeOf(this.sorted, TICK_PREFIX);
    return { count: this.sorted.length, waitedFor: this.waitedFor, ageMs, ...(ticks > 0 && { ticks }) };
  }

  get problem(): string | undefined {
    if (this.seenAtMs === undefined) return 'The locks are being counted.';
    return this.isCut ? `There are more than ${MOST_KEYS} locks; the others are not listed.` : undefined;
  }

  get isDue(): boolean {
    return this.seenAtMs === undefined || this.clock.now() - this.seenAtMs >= this.gentle.restMs;
  }

  /** Looks through the server. */
  async refresh(signal: AbortSignal): Promise<void> {
    const found = new Map<string, boolean>();
    const startMs = this.clock.now();
    const isWhole = await this.gentle.through(this.locks.keys(''), signal, (page) => {
      for (const { key, isWaitedFor } of page)
        if (found.size < MOST_KEYS) found.set(key, isWaitedFor || found.get(key) === true);
    });
    if (!isWhole) return;
    this.sorted = merged(this.sorted, found);
    this.waitedFor = [...found.values()].filter(Boolean).length;
    this.isCut = found.size >= MOST_KEYS;
    this.seenAtMs = startMs;
  }

  /**
   * Those behind `after` that match, and how many match in all. The locks by which jobs, leaders and shards work come last:
   * each of these has a place of its own on the page.
   */
  page(pattern: string, after: string, size: number, hidesTicks = false): KeyPage {
    const { beginning, matches } = keyPattern(pattern);
    const { sorted } = this;
    const [own, others]: [string[], string[]] = [[], []];
    let count = 0;
    let isLast = true;
    for (let at = placeOf(sorted, beginning); at < sorted.length; at++) {
      const key = sorted[at] ?? '';
      if (!key.startsWith(beginning)) break;
      if (!matches(key) || (hidesTicks && key.startsWith(TICK_PREFIX))) continue;
      count++;
      if (!isBehind(key, after)) continue;
      const some = OURS.test(key) ? own : others;
      if (some.length < size) some.push(key);
      else isLast = false;
    }
    const keys = [...others, ...own];
    return { keys: keys.slice(0, size), isLast: isLast && keys.length <= size, count };
  }

  /** Those that begin so, at most `most` of them. */
  startingWith(beginning: string, most: number): readonly string[] {
    const from = placeOf(this.sorted, beginning);
    const some = this.sorted.slice(from, from + most);
    const end = some.findIndex((key) => !key.startsWith(beginning));
    return end < 0 ? some : some.slice(0, end);
  }
}

/** In the order in which pages show them. */
function isBehind(key: string, after: string): boolean {
  if (after === '') return true;
  const isOurs = OURS.test(key);
  return isOurs === OURS.test(after) ? key > after : isOurs;
}

/** Most of them are where they were: to put all in order anew would hold up the application for longer. */
function merged(before: readonly string[], found: ReadonlyMap<string, boolean>): readonly string[] {
  const known = before.filter((key) => found.has(key));
  const old = new Set(known);
  const added = [...found.keys()].filter((key) => !old.has(key)).sort();
  if (added.length === 0) return known;
  const all: string[] = [];
  let at = 0;
  for (const key of added) {
    for (let next = known[at]; next !== undefined && next < key; next = known[++at]) all.push(next);
    all.push(key);
  }
  return all.concat(known.slice(at));
}

/** Where a text stands in the order, or would. */
function placeOf(sorted: readonly string[], text: string): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((sorted[middle] ?? '') < text) low = middle + 1;
    else high = middle;
  }
  return low;
}
