/** Shares the limits and the order of queues with the console and the command line, which have no queue options. */
import { evictOldest } from '../common/collections/evict-oldest.js';
import type { Clock, Timer } from '../common/time/clock.js';
import type { ReportExchange } from '../core/holders/report-exchange.js';
import { parseQueueRules, type ReportedQueueRules } from '../core/holders/report-formats.js';
import type { ServerAccess } from '../core/server/server-access.js';
import { queueReports } from './queue-reports.js';
import type { QueueRules } from './queue-store.js';

/** Bounds the size of a report, because queue names can be dynamic. */
const MAX_QUEUES = 200;
/** The queues that a process starts to use within this time share a write. */
const REPORT_DELAY_MS = 1_000;
const REFRESH_MS = 60_000;
/** One write may fail. The report of an instance that has crashed counts for this long. */
const REPORT_TTL_MS = 150_000;

/** No method rejects: queues work without these reports. */
export class SharedRules {
  private readonly own = new Map<string, ReportedQueueRules>();
  private readonly open: ReturnType<typeof queueReports>;
  private timer: Timer | undefined;
  /** Set once it has written. */
  private exchange: ReportExchange | undefined;
  private isChanged = false;
  private isClosed = false;

  constructor(
    server: ServerAccess,
    private readonly clock: Clock,
  ) {
    this.open = queueReports(server, clock);
  }

  /** Reports the rules of a queue until {@link close}, unless they are the defaults. */
  share({ name, newestFirst, maxLength, maxDead }: QueueRules): void {
    const limits = { ...(maxLength < Infinity && { maxLength }), ...(maxDead < Infinity && { maxDead }) };
    if (this.isClosed || (!newestFirst && Object.keys(limits).length === 0)) return;
    this.own.set(name, { name, newestFirst, ...limits });
    evictOldest(this.own, MAX_QUEUES);
    if (!this.isChanged) this.publishAfter(REPORT_DELAY_MS);
    this.isChanged = true;
  }

  /** Adds the rules that other processes have reported for a queue. Where they differ, the lowest limit applies. */
  async apply<Rules extends QueueRules>(rules: Rules): Promise<Rules> {
    const reports = (await (await this.open())?.read('queue-rules', parseQueueRules)) ?? [];
    const entries = reports.flatMap(({ body }) => body).filter(({ name }) => name === rules.name);
    return {
      ...rules,
      newestFirst: entries.some(({ newestFirst }) => newestFirst),
      maxLength: Math.min(...entries.map(({ maxLength = Infinity }) => maxLength)),
      maxDead: Math.min(...entries.map(({ maxDead = Infinity }) => maxDead)),
    };
  }

  /** Withdraws the report, because the next deployment may have other rules. The shutdown does not wait for that. */
  close(): void {
    this.isClosed = true;
    this.timer?.clear();
    void this.exchange?.write('queue-rules', [], REPORT_DELAY_MS);
  }

  private publishAfter(delayMs: number): void {
    this.timer?.clear();
    this.timer = this.clock.setTimer(() => void this.publish(), delayMs, true);
  }

  private async publish(): Promise<void> {
    this.isChanged = false;
    this.publishAfter(REFRESH_MS);
    this.exchange ??= await this.open();
    if (!this.isClosed) await this.exchange?.write('queue-rules', [...this.own.values()], REPORT_TTL_MS);
  }
}
