import type { HolderSnapshot, LockSnapshot } from '../../spi/lock-backend.js';
import { Company } from '../shared/company.js';
import { holdersOf } from '../shared/standing.js';
import type { KeyValue } from './client/messages.js';
import { lineOf, type Entry } from './entry.js';
import type { Lines } from './lines.js';
import type { Stakes } from './stakes.js';

/** So many entries are read at a time. */
const PAGE = 500;

/** Looks at locks from outside, whoever has them. */
export class Overview {
  constructor(
    private readonly lines: Lines,
    private readonly stakes: Stakes,
  ) {}

  async inspect(key: string): Promise<LockSnapshot | null> {
    return this.snapshot(key, await this.lines.all(key));
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined, void> {
    const { client, names } = this.lines;
    const range = names.startingWith(prefix);
    for (let from = range.key; ;) {
      const { kvs, more } = await client.call('KV/Range', { ...range, key: from, limit: PAGE });
      const byKey = new Map<string | undefined, KeyValue[]>();
      for (const one of kvs) {
        const key = names.keyOf(one.key);
        const others = byKey.get(key);
        if (others) others.push(one);
        else byKey.set(key, [one]);
      }
      const keys = [...byKey.keys()];
      // the rest of the last line may be on the next page
      const cut = more ? keys.pop() : undefined;
      for (const key of keys) {
        const line = lineOf(byKey.get(key) ?? []);
        if (key !== undefined) yield (await this.snapshot(key, line)) ?? undefined;
      }
      if (cut === undefined) return;
      from = names.lineOf(cut).key;
      if (keys.length > 0) continue;
      // longer than a page
      yield (await this.inspect(cut)) ?? undefined;
      from = names.lineOf(cut).rangeEnd;
    }
  }

  /**
   * Returns the evicted owners. Their leases are left to them: a waiter that had just become the holder
   * queues again with the same lease, and a delayed revocation would end that lock.
   */
  async evict(key: string): Promise<string[]> {
    const holders = holdersOf(await this.lines.all(key));
    const removed = await Promise.all(holders.map((entry) => this.lines.remove(entry)));
    return holders.filter((_, nth) => removed[nth]).map(({ owner }) => owner);
  }

  private async snapshot(key: string, line: readonly Entry[]): Promise<LockSnapshot | null> {
    const [first] = line;
    if (!first) return null;
    const entries = holdersOf(line);
    const holders = await Promise.all(entries.map((entry) => this.holder(entry)));
    const { mode = first.mode, of } = Company.of(entries);
    return { key, mode, of, holders, waiting: line.length - entries.length };
  }

  private async holder(entry: Entry): Promise<HolderSnapshot> {
    const { owner, take, created, ttlMs, timed } = entry;
    const holder = { owner, take, fence: created };
    if (!timed) return { ...holder, expiresInMs: ttlMs };
    const expiresInMs = await this.stakes.leftMs(entry);
    return { ...holder, expiresInMs, ...(timed === 'lingering' && { state: timed }) };
  }
}
