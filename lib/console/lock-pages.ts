import type { ServerLocks } from '../core/server-locks.js';
import type { Clock } from '../common/clock.js';
import type { LockSnapshot } from '../spi/lock-backend.js';
import type { KeyIndex } from './key-index.js';
import { ReadLimiter } from './read-limiter.js';
import type { LockPage, LockRow } from './state.js';
import { sinceOf } from './text.js';

const PAGE = 50;
/** A page is read anew when it is older than that, however many look at it. */
const FRESH_MS = 2_000;
/** Where each lock of it is a command of its own. */
const FRESH_ONE_BY_ONE_MS = 6_000;
const MOST_PAGES = 20;
const MOST_HOLDERS = 50;

interface Page {
  readonly atMs: number;
  readonly answer: Promise<LockPage>;
}

/** The locks in pages, each with what the server says of it now. */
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

  /** @throws LockUnavailableError when the lock server did not say */
  page(pattern: string, after: string, hidesTicks: boolean): Promise<LockPage> {
    const name = JSON.stringify([pattern, after, hidesTicks]);
    const known = this.pages.get(name);
    const nowMs = this.clock.now();
    if (known && nowMs - known.atMs < (this.locks.looksAtOnce ? FRESH_MS : FRESH_ONE_BY_ONE_MS))
      return known.answer;
    const answer = this.limiter.run(() => this.read(pattern, after, hidesTicks));
    this.pages.delete(name);
    for (const oldest of this.pages.size >= MOST_PAGES ? this.pages.keys() : []) {
      this.pages.delete(oldest);
      break;
    }
    this.pages.set(name, { atMs: nowMs, answer });
    answer.catch(() => this.pages.delete(name));
    return answer;
  }

  /** Something was changed here. */
  forget(): void {
    this.pages.clear();
  }

  private async read(pattern: string, after: string, hidesTicks: boolean): Promise<LockPage> {
    const { keys, isLast, count } = this.index.page(pattern, after, PAGE, hidesTicks);
    const snapshots = await this.locks.inspectAll(keys);
    const { nowMs } = this.server;
    // what has come free since the index was made is left out
    const rows = snapshots.flatMap((snapshot) => (snapshot ? [this.rowOf(snapshot, nowMs)] : []));
    const last = keys.at(-1);
    return { rows, count, ...(!isLast && last !== undefined && { next: last }) };
  }

  private rowOf(snapshot: LockSnapshot, nowMs: number): LockRow {
    const nameOf = (owner: string): string => this.groups.nameOf(snapshot.key, owner);
    const { key, mode, of, holders, waiting, line } = snapshot;
    const many = holders.length > MOST_HOLDERS;
    const taken = holders.reduce((sum, { take }) => sum + take, 0);
    return {
      key,
      mode: mode === 'permits' ? `${taken} of ${of} permits` : many ? `${mode} by ${holders.length}` : mode,
      holders: holders.slice(0, MOST_HOLDERS).map(({ owner, fence, expiresInMs }) => {
        const sinceMs = sinceOf(fence, nowMs);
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
