import type { Report } from '../report.js';

export interface Candidacy {
  readonly instance: string;
  /** Undefined on a follower. */
  readonly term: bigint | undefined;
}

/** Checks that a group has at most one leader, and that its terms increase. */
export class LeaderOracle {
  private readonly latest = new Map<string, { readonly leaders: string; readonly term: bigint }>();

  constructor(private readonly report: Report) {}

  /** @param candidates their states at one moment */
  observe(group: string, candidates: readonly Candidacy[]): void {
    const leading = candidates.filter(({ term }) => term !== undefined);
    const leaders = leading.map(({ instance, term }) => `${instance} in term ${String(term)}`).join(' and ');
    const [term, before] = [leading[0]?.term, this.latest.get(group)];
    if (term === undefined || leaders === before?.leaders) return;
    this.report.counts.terms++;
    this.report.note(group, `is led by ${leaders}`);
    if (leading.length > 1) this.report.violate('two-leaders', group, `is led by ${leaders}`);
    else if (before && term <= before.term)
      this.report.violate('fencing-token', group, `is led by ${leaders} after term ${before.term}`);
    this.latest.set(group, { leaders, term });
  }
}
