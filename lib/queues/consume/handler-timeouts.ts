/** Shares the `timeout` of `@Consumes` handlers with the console, which does not call a handler stuck within it. */
import type { Clock, Timer } from '../../common/time/clock.js';
import { parseTimeouts } from '../../core/holders/report-formats.js';
import type { ServerAccess } from '../../core/server/server-access.js';
import { queueReports } from '../queue-reports.js';

/** A handler is stuck after this time if other messages wait for it, so a shorter timeout needs no report. */
export const STUCK_HANDLER_MS = 30_000;
const REPORT_DELAY_MS = 10_000;

/** No method rejects: queues work without these reports. */
export class HandlerTimeouts {
  /** The longest timeout of each queue that this process has consumed. */
  private readonly own = new Map<string, number>();
  private running = 0;
  private timer: Timer | undefined;
  private readonly open: ReturnType<typeof queueReports>;

  constructor(
    server: ServerAccess,
    private readonly clock: Clock,
  ) {
    this.open = queueReports(server, clock);
  }

  /** Reports the timeout if handlers are still running in a while. */
  async watch(queue: string, timeoutMs: number, handling: Promise<boolean>): Promise<void> {
    this.own.set(queue, Math.max(timeoutMs, this.own.get(queue) ?? 0));
    this.running++;
    this.timer ??= this.clock.setTimer(() => void this.publish(), REPORT_DELAY_MS, true);
    await handling;
    if (--this.running > 0) return;
    this.timer?.clear();
    this.timer = undefined;
  }

  /** The longest timeout that a consumer of the queue has reported, or 0. */
  async longestMs(queue: string): Promise<number> {
    const reports = (await (await this.open())?.read('timeouts', parseTimeouts)) ?? [];
    const entries = reports.flatMap(({ body }) => body).filter((entry) => entry.queue === queue);
    return Math.max(0, ...entries.map(({ timeoutMs }) => timeoutMs));
  }

  private async publish(): Promise<void> {
    this.timer = undefined;
    const entries = [...this.own].map(([queue, timeoutMs]) => ({ queue, timeoutMs }));
    await (await this.open())?.write('timeouts', entries, Math.ceil(Math.max(...this.own.values())));
  }
}
