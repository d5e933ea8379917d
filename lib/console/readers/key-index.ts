/** A cached, sorted index of lock keys for paging and search. */
import type { ServerLocks } from '../../core/server/server-locks.js';
import type { Clock } from '../../common/time/clock.js';
import { ScanThrottle } from './scan-throttle.js';
import { lockSearch } from './lock-search.js';
import type { ConsoleState } from '../state.js';

/** Bounds memory; paging through more keys is impractical anyway. */
const MAX_KEYS = 500_000;

/** The key prefixes of jobs, elections, shards and adopted handles. */
const INTERNAL_KEY = /^(tick|leader|shards|shard-map|adopted):/;
const TICK_PREFIX = 'tick:';

/** Narrows a search. */
export interface KeyFilter {
  /** A pattern that starts with the prefix of an internal lock overrides `internal`. */
  readonly hides?: 'ticks' | 'internal' | undefined;
  readonly isContended?: boolean;
  /** The readable keys of hashed ones, as far as they are known. */
  readonly names?: ReadonlyMap<string, string>;
  /** The number of matches to skip. */
  readonly offset?: number;
}

/** One page of keys, and the total number of matches. */
export interface KeyPage {
  readonly keys: readonly string[];
  readonly isLast: boolean;
  readonly count: number;
}

/**
 * Holds the keys with holders or waiters as of the last complete scan, so that a page request needs no scan. Larger
 * indexes are refreshed less often.
 */
export class KeyIndex {
  private sorted: readonly string[] = [];
  private contended: ReadonlySet<string> = new Set();
  private waitedFor = 0;
  private internal = 0;
  private scannedAtMs: number | undefined;
  private isTruncated = false;
  private readonly throttle: ScanThrottle;

  constructor(
    private readonly locks: Pick<ServerLocks, 'keys'>,
    private readonly clock: Clock,
  ) {
    this.throttle = new ScanThrottle(clock);
  }

  get counts(): ConsoleState['locks'] {
    const ageMs = this.scannedAtMs === undefined ? 0 : Math.round(this.clock.now() - this.scannedAtMs);
    const ticks = lowerBound(this.sorted, `${TICK_PREFIX}\uffff`) - lowerBound(this.sorted, TICK_PREFIX);
    const { sorted, contended, waitedFor, internal } = this;
    return {
      count: sorted.length,
      waitedFor,
      ageMs,
      ...(contended.size > 0 && { contended: contended.size }),
      ...(ticks > 0 && { ticks }),
      ...(internal > 0 && { internal }),
    };
  }

  get problem(): string | undefined {
    if (this.scannedAtMs === undefined) return 'The locks are being counted.';
    return this.isTruncated ? `There are more than ${MAX_KEYS} locks; the others are not listed.` : undefined;
  }

  get isDue(): boolean {
    return this.scannedAtMs === undefined || this.clock.now() - this.scannedAtMs >= this.throttle.intervalMs;
  }

  /** Scans the server. */
  async refresh(signal: AbortSignal): Promise<void> {
    const found = new Map<string, boolean>();
    const startMs = this.clock.now();
    const isComplete = await this.throttle.scan(this.locks.keys(''), signal, (page) => {
      for (const { key, isWaitedFor } of page)
        if (found.size < MAX_KEYS) found.set(key, isWaitedFor || found.get(key) === true);
    });
    if (!isComplete) return;
    this.sorted = merged(this.sorted, found);
    const own = this.sorted.filter((key) => !INTERNAL_KEY.test(key));
    this.contended = new Set(own.filter((key) => found.get(key)));
    this.waitedFor = [...found.values()].filter(Boolean).length;
    this.internal = found.size - own.length;
    this.isTruncated = found.size >= MAX_KEYS;
    this.scannedAtMs = startMs;
  }

  /**
   * Returns the matching keys after the cursor. Internal locks come last, because they have their own console sections.
   */
  page(
    pattern: string,
    after: string,
    size: number,
    { hides, isContended, names, offset = 0 }: KeyFilter = {},
  ): KeyPage {
    const { prefix, matches } = lockSearch(pattern, names);
    const { sorted, contended } = this;
    const hidesInternal = hides === 'internal' && !INTERNAL_KEY.test(pattern);
    const end = offset + size;
    const [internal, others]: [string[], string[]] = [[], []];
    let count = 0;
    let isLast = true;
    for (let at = lowerBound(sorted, prefix); at < sorted.length; at++) {
      const key = sorted[at] ?? '';
      if (!key.startsWith(prefix)) break;
      if (!matches(key) || (hides === 'ticks' && key.startsWith(TICK_PREFIX))) continue;
      if ((hidesInternal && INTERNAL_KEY.test(key)) || (isContended && !contended.has(key))) continue;
      count++;
      if (!isAfter(key, after)) continue;
      const some = INTERNAL_KEY.test(key) ? internal : others;
      if (some.length < end) some.push(key);
      else isLast = false;
    }
    const keys = [...others, ...internal];
    return { keys: keys.slice(offset, end), isLast: isLast && keys.length <= end, count };
  }

  has(key: string): boolean {
    return this.sorted[lowerBound(this.sorted, key)] === key;
  }

  startingWith(prefix: string, limit: number): readonly string[] {
    const from = lowerBound(this.sorted, prefix);
    const some = this.sorted.slice(from, from + limit);
    const end = some.findIndex((key) => !key.startsWith(prefix));
    return end < 0 ? some : some.slice(0, end);
  }
}

/** Compares keys in display order. */
function isAfter(key: string, after: string): boolean {
  if (after === '') return true;
  const isInternal = INTERNAL_KEY.test(key);
  return isInternal === INTERNAL_KEY.test(after) ? key > after : isInternal;
}

/** Sorts only the new keys, because a full sort would block the event loop for longer. */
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

/** Returns the index of the first element that is not less than `text`. */
function lowerBound(sorted: readonly string[], text: string): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((sorted[middle] ?? '') < text) low = middle + 1;
    else high = middle;
  }
  return low;
}
