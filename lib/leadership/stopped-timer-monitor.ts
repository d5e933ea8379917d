import type { Clock } from '../common/time/clock.js';
import { pause } from '../common/time/timeouts.js';
import type { LogSink } from '../nest/logging/log-sink.js';
import type { GroupWork } from '../runtime/group-work.js';
import type { LockSnapshot } from '../spi/lock-backend.js';
import { leaderKey } from './leadership-settings.js';
import type { Term } from './term.js';

export interface MonitorHost {
  readonly clock: Clock;
  readonly log: Pick<LogSink, 'warn'>;
  inspect(key: string): Promise<LockSnapshot | null>;
}

/**
 * Keeps a leader whose timers are stopped or missing from starving its group. It acts only while another candidate is
 * waiting, so the group still has a leader if every instance stops its timers.
 */
export class StoppedTimerMonitor {
  constructor(
    private readonly host: MonitorHost,
    private readonly work: GroupWork,
    private readonly everyMs: number,
    private readonly resign: () => void,
  ) {}

  /** Resigns if the leader has no work left, and warns if it has some. Resolves at the end of the term. */
  async watch(term: Term): Promise<void> {
    const { host, work } = this;
    while (term.isActive) {
      const sites = work.unreportedStops();
      const mayStarve = work.isIdle || sites.length > 0 || work.withoutScheduler.size > 0;
      if (mayStarve && (await this.hasWaiters(term)) && term.isActive) {
        if (work.isIdle && !work.hasCalls) return this.resign();
        work.markReported(sites);
        for (const site of sites)
          host.log.warn(
            `${site} runs on no instance: its timer is stopped here, and this instance leads "${term.group}" for other work. Give the method a group of its own, or use JobService.pause to stop it everywhere.`,
          );
        this.warnOfMissingScheduler(term);
      }
      await pause(host.clock, this.everyMs, term.signal);
    }
  }

  private warnOfMissingScheduler({ group }: Term): void {
    const sites = this.work.withoutScheduler;
    if (sites.size === 0) return;
    this.host.log.warn(
      `No instance runs ${[...sites].join(', ')} on schedule: this one leads "${group}" but has no scheduler for them, while another candidate waits. Set leadership: { candidate: false } on instances without a scheduler, or give the methods a group of their own. A call of isLeader() or a LeaderGuard makes an instance a candidate; whoLeads() does not.`,
    );
    sites.clear();
  }

  private async hasWaiters({ group }: Term): Promise<boolean> {
    // the renewals report an outage
    const snapshot = await this.host.inspect(leaderKey(group)).catch(() => null);
    return snapshot !== null && snapshot.waiting > 0;
  }
}
