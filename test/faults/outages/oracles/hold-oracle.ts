import type { Stamped } from '../jobs/job-event.js';
import type { Report } from '../report.js';

/** A process has found its lease valid at `fromMs` or earlier, and again at `toMs` or later. */
export interface HoldEvent {
  readonly type: 'held';
  readonly key: string;
  readonly fence: string;
  readonly fromMs: number;
  readonly toMs: number;
}

/** A paused process tells of its hold after the holds of the others. */
const MAX_HOLDS = 1_000;

/** Checks the exclusion and the fencing tokens of holders in different processes, whose events arrive in any order. */
export class HoldOracle {
  private readonly holds = new Map<string, Stamped<HoldEvent>[]>();

  constructor(private readonly report: Report) {}

  observe(hold: Stamped<HoldEvent>): void {
    const { key, instance, fence } = hold;
    const known = this.holds.get(key) ?? [];
    const others = known.filter((one) => one.instance !== instance || one.fromMs !== hold.fromMs);
    if (others.length === known.length) {
      this.report.counts.grants++;
      this.report.note(key, `${instance} acquired it, token ${fence}`);
    }
    for (const other of others) {
      const [first, second] = other.toMs < hold.toMs ? [other, hold] : [hold, other];
      if (second.fromMs < first.toMs && first.fromMs < second.toMs)
        this.report.violate('two-holders', key, `is held by ${first.instance} and ${second.instance}`);
      else if (first.toMs < second.fromMs && BigInt(second.fence) <= BigInt(first.fence))
        this.report.violate(
          'fencing-token',
          key,
          `gave ${second.instance} ${second.fence} after ${first.fence}`,
        );
    }
    this.holds.set(key, [...others.slice(-MAX_HOLDS), hold]);
  }
}
