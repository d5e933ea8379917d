/** Decides when this process's reports are written. */
import { HISTORY_MS, type ContentionHistory } from './contention-history.js';
import type { ReportExchange } from './report-exchange.js';
import type { ActivityReport, ReportedHold } from './report-formats.js';

/** Limits how often an instance writes its report, however many locks change. */
const MIN_INTERVAL_MS = 1_000;
/** Less than half of `WAITS_VALID_MS`, so that one write may fail. */
const WAITS_REFRESH_MS = 4_000;
const HOLDS_REFRESH_MS = 300_000;
/** Outlasts most leases, because a holder that has crashed or is paused is the one that operators look for. */
const ACTIVITY_TTL_MS = 900_000;
const RETRY_MS = 5_000;
/** How far the published counts of waits and timeouts may lag. */
const HISTORY_DELAY_MS = 10_000;
const WANTED_TTL_MS = 15_000;
const MAX_WANTED = 200;

/** Each `publish` method resolves with the time until it has to be called again. */
export class ReportPublisher {
  /** The holds in the last report, by owner. */
  private holds: ReadonlyMap<string, ReportedHold> = new Map();
  private wasTruncated = false;
  /** Describes the waits in the last report; empty if it had none. */
  private waits = '';
  /** Whether the server may have a report with waits: also while one is being written, or its successor has failed. */
  private mayShowWaits = false;
  private writtenAtMs = 0;
  private notBeforeMs = -Infinity;
  private historyDueAtMs = Infinity;
  private wantedAtMs = -Infinity;

  constructor(private readonly exchange: ReportExchange) {}

  /** Writes the report if it has changed, or if the last one needs a refresh. */
  async publishActivity(report: ActivityReport, nowMs: number): Promise<number> {
    const waits = waitsIn(report);
    const refreshMs = refreshIntervalMs(report, waits);
    const neededAtMs = this.hasChanged(report, waits) ? nowMs : this.writtenAtMs + refreshMs;
    const dueAtMs = Math.max(neededAtMs, this.notBeforeMs);
    if (dueAtMs > nowMs) return dueAtMs - nowMs;

    this.mayShowWaits ||= waits !== '';
    if (await this.exchange.write('holders', report, ACTIVITY_TTL_MS)) {
      this.onWritten(report, waits, nowMs);
      return refreshMs;
    }
    this.notBeforeMs = nowMs + RETRY_MS;
    // Readers ignore old waits, so their end needs no second attempt.
    if (waits === '') this.waits = '';
    return RETRY_MS;
  }

  /** Asks the instances that cannot report all their holds for those of these keys. The request expires unless repeated. */
  async requestHolds(keys: readonly string[], nowMs: number): Promise<void> {
    if (keys.length === 0 || nowMs - this.wantedAtMs < WAITS_REFRESH_MS) return;
    this.wantedAtMs = nowMs;
    const wanted = keys.slice(-MAX_WANTED).map((key) => ({ key }));
    await this.exchange.write('wanted', wanted, WANTED_TTL_MS);
  }

  /** Withdraws reported waits, which would otherwise count for some more seconds. Never rejects. */
  withdrawWaits(): Promise<unknown> | undefined {
    if (!this.mayShowWaits) return undefined;
    return this.exchange.write('holders', { holds: [], waits: [], stuck: [] }, MIN_INTERVAL_MS);
  }

  /** Returns the time until the change is due to be written. */
  onHistoryChange(nowMs: number): number {
    this.historyDueAtMs = Math.min(this.historyDueAtMs, nowMs + HISTORY_DELAY_MS);
    return this.historyDueAtMs - nowMs;
  }

  /** A failed write is made up for by the next change. */
  async publishHistory(history: ContentionHistory, nowMs: number): Promise<number> {
    if (this.historyDueAtMs > nowMs) return this.historyDueAtMs - nowMs;
    this.historyDueAtMs = Infinity;
    await this.exchange.write('contention', history.report(nowMs), HISTORY_MS);
    return Infinity;
  }

  /** A release alone is no change: readers match each reported hold with a holder on the server. */
  private hasChanged({ holds, isTruncated = false }: ActivityReport, waits: string): boolean {
    return (
      waits !== this.waits ||
      isTruncated !== this.wasTruncated ||
      holds.some((hold) => !this.isPublished(hold))
    );
  }

  private onWritten({ holds, isTruncated = false }: ActivityReport, waits: string, nowMs: number): void {
    this.holds = new Map(holds.map((hold) => [hold.owner, hold]));
    this.wasTruncated = isTruncated;
    this.waits = waits;
    this.mayShowWaits = waits !== '';
    this.writtenAtMs = nowMs;
    this.notBeforeMs = nowMs + MIN_INTERVAL_MS;
  }

  private isPublished({ owner, site, ttlMs, atMostMs }: ReportedHold): boolean {
    const last = this.holds.get(owner);
    return last !== undefined && last.site === site && last.ttlMs === ttlMs && last.atMostMs === atMostMs;
  }
}

/** An empty report needs no refresh. */
function refreshIntervalMs({ holds }: ActivityReport, waits: string): number {
  if (waits !== '') return WAITS_REFRESH_MS;
  return holds.length > 0 ? HOLDS_REFRESH_MS : Infinity;
}

/** A fingerprint of the report's waits; empty if it has none. */
function waitsIn({ holds, waits, stuck }: ActivityReport): string {
  return [
    ...waits.map(({ key, callers }) => `${key} ${callers}`),
    ...stuck.map(({ owner, timeouts }) => `${owner} ${timeouts}`),
    ...holds.flatMap(({ owner, waitsFor }) => waitsFor.map(({ key }) => `${owner} ${key}`)),
  ].join();
}
