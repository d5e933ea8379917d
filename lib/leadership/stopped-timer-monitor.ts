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
 * Keeps a leader whose timers are stopped from starving its group. It acts only while another candidate is waiting, so
 * the group still has a leader if every instance stops its timers.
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
      if ((work.isIdle || sites.length > 0) && (await this.hasWaiters(term)) && term.isActive) {
        if (work.isIdle && !work.hasCalls) return this.resign();
        work.markReported(sites);
        for (const site of sites)
          host.log.warn(
            `${site} runs on no instance: its timer is stopped here, and this instance leads "${term.group}" for other work. Give the method a group of its own, or use JobService.pause to stop it everywhere.`,
          );
      }
      await pause(host.clock, this.everyMs, term.signal);
    }
  }

  private async hasWaiters({ group }: Term): Promise<boolean> {
    // the renewals report an outage
    const snapshot = await this.host.inspect(leaderKey(group)).catch(() => null);
    return snapshot !== null && snapshot.waiting > 0;
  }
}
