import { LeaderService } from 'nestjs-interlock';
import type { Instance } from '../instance.js';
import { LeaderOracle } from '../oracles/leader-oracle.js';
import type { Violation } from '../report.js';
import type { RunContext } from '../run-context.js';
import type { Workload } from './workload.js';

interface Candidate {
  readonly instance: Instance;
  readonly leaders: LeaderService;
}

/** Every fourth victim competes with the rival in an election, and both resign at random. */
export class ElectionWorkload implements Workload {
  private readonly oracle: LeaderOracle;
  private readonly groups = new Map<string, readonly Candidate[]>();

  constructor(private readonly context: RunContext) {
    this.oracle = new LeaderOracle(context.report);
  }

  async run(victim: Instance, rival: Instance): Promise<void> {
    if (victim.index % 4 !== 0) return;
    const group = `${victim.name}-group`;
    const choices = this.context.choices(group);
    const [own, other] = [candidateOf(victim), candidateOf(rival)];
    this.groups.set(group, [own, other]);
    while (await this.context.pause(choices.ms(1_000, 10_000))) {
      const { instance, leaders } = choices.pick([own, other, other]);
      await leaders.resign(group).catch((error: unknown) => this.context.failed(instance, group, error));
    }
  }

  inspect(): void {
    for (const [group, candidates] of this.groups) {
      const terms = candidates.map(({ instance, leaders }) => ({
        instance: instance.name,
        term: leaders.term(group),
      }));
      this.oracle.observe(group, terms);
    }
  }

  outstanding(): Violation[] {
    return [...this.groups]
      .filter(([group, candidates]) => !candidates.some(({ leaders }) => leaders.isLeader(group)))
      .map(([subject]) => ({ kind: 'no-leader', subject, detail: 'has no leader' }));
  }
}

function candidateOf(instance: Instance): Candidate {
  return { instance, leaders: instance.app.get(LeaderService) };
}
