/** Shares the limits and the order of queues with the console and the command line, which have no queue options. */
import { evictOldest } from '../common/collections/evict-oldest.js';
import type { Clock, Timer } from '../common/time/clock.js';
import { parseQueueRules, type ReportedQueueRules } from '../core/holders/report-formats.js';
import type { ServerAccess } from '../core/server/server-access.js';
import { queueReports } from './queue-reports.js';
import type { QueueRules } from './queue-store.js';

/** Bounds the size of a report, because queue names can be dynamic. */
const MAX_QUEUES = 200;
/** The queues that a process starts to use within this time share a write. */
const REPORT_DELAY_MS = 1_000;
const REFRESH_MS = 60_000;
const REPORT_TTL_MS = 900_000;

/** No method rejects: queues work without these reports. */
export class SharedRules {
  private readonly own = new Map<string, ReportedQueueRules>();
  private readonly open: ReturnType<typeof queueReports>;
  private timer: Timer | undefined;
  private isChanged = false;

  constructor(
    private readonly server: ServerAccess,
    private readonly clock: Clock,
  ) {
    this.open = queueReports(server, clock);
  }

  /** Reports the rules of a queue until {@link close}, unless they are the defaults or no other process can read them. */
  share({ name, newestFirst, maxLength, maxDead }: QueueRules): void {
    const limits = { ...(maxLength < Infinity && { maxLength }), ...(maxDead < Infinity && { maxDead }) };
    if ((!newestFirst && Object.keys(limits).length === 0) || this.server.kind === 'memory') return;
    this.own.set(name, { name, newestFirst, ...limits });
    evictOldest(this.own, MAX_QUEUES);
    if (!this.isChanged) this.publishAfter(REPORT_DELAY_MS);
    this.isChanged = true;
  }

  /** Overrides a queue's rules with the latest that another process has reported. */
  async apply<Rules extends QueueRules>(rules: Rules): Promise<Rules> {
    const reports = (await (await this.open())?.read('queue-rules', parseQueueRules)) ?? [];
    const entries = reports.toSorted((a, b) => b.atMs - a.atMs).flatMap(({ body }) => body);
    const {
      newestFirst,
      maxLength = Infinity,
      maxDead = Infinity,
    } = entries.find(({ name }) => name === rules.name) ?? rules;
    return { ...rules, newestFirst, maxLength, maxDead };
  }

  close(): void {
    this.timer?.clear();
  }

  private publishAfter(delayMs: number): void {
    this.timer?.clear();
    this.timer = this.clock.setTimer(() => void this.publish(), delayMs, true);
  }

  private async publish(): Promise<void> {
    this.isChanged = false;
    this.publishAfter(REFRESH_MS);
    await (await this.open())?.write('queue-rules', [...this.own.values()], REPORT_TTL_MS);
  }
}
