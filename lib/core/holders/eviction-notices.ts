/** Tells an evicted holder, in any process, that an operator has released its lock. */
import { printable, quote } from '../../common/errors/errors.js';
import type { HeldLock } from '../lease/held-lock.js';
import { ReportCache, type ReportExchange } from './report-exchange.js';
import { clip, parseEvictions, type ReportedEviction } from './report-formats.js';

/** A holder notices its eviction at its next renewal, at the latest. */
const NOTICE_TTL_MS = 600_000;
const MAX_NOTICES = 100;
/** Covers the imprecision of a notice's age. */
const AGE_TOLERANCE_MS = 100;

type Notice = Omit<ReportedEviction, 'ageMs'> & { readonly atMs: number };

/** A notice is written before the eviction, so that it is there when the holder finds its lock gone. */
export class EvictionNotices {
  private notices: readonly Notice[] = [];
  private readonly received: ReportCache<readonly ReportedEviction[]>;
  private writing: Promise<unknown> | undefined;

  constructor(
    private readonly exchange: ReportExchange,
    private readonly warn: (message: string) => void,
  ) {
    this.received = new ReportCache(exchange, 'evictions', parseEvictions);
  }

  /**
   * Never rejects.
   *
   * @param key with its prefix
   * @param owner undefined for all holders
   */
  async announce(key: string, owner: string | undefined, by: string): Promise<void> {
    const notice = {
      key,
      ...(owner !== undefined && { owner }),
      by: clip(by),
      atMs: this.exchange.clock.now(),
    };
    this.notices = [...this.notices.slice(1 - MAX_NOTICES), notice];
    // The write in flight lacks this notice.
    if (this.writing) await this.writing;
    await (this.writing ??= this.write().finally(() => (this.writing = undefined)));
  }

  /**
   * Logs the operator that evicted the holder of a lock that is gone, or else calls `otherwise`.
   *
   * @returns a Promise if it must read the notices first
   */
  explain(hold: HeldLock, otherwise: () => void): Promise<void> | undefined {
    const log = (): void => {
      const by = this.operatorOf(hold);
      if (by === undefined) return otherwise();
      this.warn(
        `The lock ${quote(hold.name)} (fence ${hold.grant.fence}) was lost: an operator (${printable(by)}) released it. Its work may overlap with that of the next holder.`,
      );
    };
    if (this.exchange.isAvailable && this.operatorOf(hold) === undefined)
      return this.received.refresh(0).then(log);
    log();
    return undefined;
  }

  private operatorOf({ grant: { claim }, sinceMs }: HeldLock): string | undefined {
    const others = this.received.reports.flatMap(({ body, atMs }) =>
      body.map((eviction): Notice => ({ ...eviction, atMs: atMs - eviction.ageMs + AGE_TOLERANCE_MS })),
    );
    const applies = ({ key, owner, atMs }: Notice): boolean =>
      key === claim.key && (owner === undefined ? atMs >= sinceMs : owner === claim.owner);
    return [...others, ...this.notices].filter(applies).sort((a, b) => b.atMs - a.atMs)[0]?.by;
  }

  private write(): Promise<boolean> {
    const nowMs = this.exchange.clock.now();
    const evictions = this.notices.map(({ atMs, ...notice }) => ({
      ...notice,
      ageMs: Math.round(nowMs - atMs),
    }));
    return this.exchange.write('evictions', evictions, NOTICE_TTL_MS);
  }
}
