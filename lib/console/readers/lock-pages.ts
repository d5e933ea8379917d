/** Serves the console's paginated lock list. */
import type { ServerLocks } from '../../core/server-locks.js';
import type { Clock } from '../../common/clock.js';
import type { LockSnapshot } from '../../spi/lock-backend.js';
import type { KeyIndex } from './key-index.js';
import { ReadLimiter } from './read-limiter.js';
import type { LockPage, LockRow } from '../state.js';
import { grantTimeOf } from '../display-values.js';
import { evictOldest } from '../../common/evict-oldest.js';

const PAGE_SIZE = 50;
/** How long a page is cached for all viewers. */
const CACHE_TTL_MS = 2_000;
/** For backends that need one command per lock. */
const UNBATCHED_CACHE_TTL_MS = 6_000;
const MAX_PAGES = 20;
const MAX_HOLDERS = 50;

interface Page {
  readonly atMs: number;
  readonly result: Promise<LockPage>;
}

/** Inspects the locks of one index page. Reads are cached and rate-limited. */
export class LockPages {
  private readonly pages = new Map<string, Page>();
  private readonly limiter: ReadLimiter;

  constructor(
    private readonly locks: Pick<ServerLocks, 'inspectAll' | 'looksAtOnce'>,
    private readonly index: KeyIndex,
    private readonly clock: Clock,
    private readonly server: { readonly nowMs: number },
    private readonly groups: { nameOf(key: string, owner: string): string },
  ) {
    this.limiter = new ReadLimiter(clock);
  }

  /** @throws LockUnavailableError if the lock server cannot be read */
  page(pattern: string, after: string, hidesTicks: boolean): Promise<LockPage> {
    const name = JSON.stringify([pattern, after, hidesTicks]);
    const cached = this.pages.get(name);
    const nowMs = this.clock.now();
    if (cached && nowMs - cached.atMs < (this.locks.looksAtOnce ? CACHE_TTL_MS : UNBATCHED_CACHE_TTL_MS))
      return cached.result;
    const result = this.limiter.run(() => this.read(pattern, after, hidesTicks));
    this.pages.delete(name);
    this.pages.set(name, { atMs: nowMs, result });
    evictOldest(this.pages, MAX_PAGES);
    result.catch(() => this.pages.delete(name));
    return result;
  }

  /** Clears the cache after an admin action. */
  invalidate(): void {
    this.pages.clear();
  }

  private async read(pattern: string, after: string, hidesTicks: boolean): Promise<LockPage> {
    const { keys, isLast, count } = this.index.page(pattern, after, PAGE_SIZE, hidesTicks);
    const snapshots = await this.locks.inspectAll(keys);
    const { nowMs } = this.server;
    // omit locks that were released since the last scan
    const rows = snapshots.flatMap((snapshot) => (snapshot ? [this.rowOf(snapshot, nowMs)] : []));
    const last = keys.at(-1);
    return { rows, count, ...(!isLast && last !== undefined && { next: last }) };
  }

  private rowOf(snapshot: LockSnapshot, nowMs: number): LockRow {
    const nameOf = (owner: string): string => this.groups.nameOf(snapshot.key, owner);
    const { key, mode, of, holders, waiting, line } = snapshot;
    const many = holders.length > MAX_HOLDERS;
    const taken = holders.reduce((sum, { take }) => sum + take, 0);
    return {
      key,
      mode: mode === 'permits' ? `${taken} of ${of} permits` : many ? `${mode} by ${holders.length}` : mode,
      holders: holders.slice(0, MAX_HOLDERS).map(({ owner, fence, expiresInMs }) => {
        const sinceMs = grantTimeOf(fence, nowMs);
        return {
          replica: nameOf(owner),
          fence: String(fence),
          ...(sinceMs !== undefined && { sinceMs }),
          expiresMs: Math.round(nowMs + expiresInMs),
        };
      }),
      waiting,
      ...(line && line.length > 0 && { line: line.map(nameOf) }),
    };
  }
}
