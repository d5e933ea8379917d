import { JobService, LeaderService, LockUnavailableError } from 'nestjs-interlock';
import type { Instance, ModuleParts, Role } from '../instance.js';
import { stamped, TICK_MS, type JobEvent } from '../jobs/job-event.js';
import { TeamMember } from '../jobs/team-member.js';
import { HISTORY_INTERVAL_MS, TeamOracle } from '../jobs/team-oracle.js';
import { LeaderOracle } from '../oracles/leader-oracle.js';
import type { Violation } from '../report.js';
import type { RunContext } from '../run-context.js';
import type { Workload } from './workload.js';

/** The victims that share a `@OncePerTick` job, a `@LeaderOnly` job and a handler of stored jobs. */
interface Team {
  readonly group: string;
  readonly oracle: TeamOracle;
  readonly candidates: Map<string, LeaderService>;
}

/**
 * Jobs on half of the victims, in teams of four. The rival has none, because it would win most ticks and keep every
 * leadership.
 */
export class JobWorkload implements Workload {
  private readonly teams = new Map<string, Team>();
  private readonly members = new Map<string, TeamMember>();
  private readonly leaderOracle: LeaderOracle;
  private readonly period = { fromMs: 0, toMs: 0 };
  private historyDueMs = 0;

  constructor(private readonly context: RunContext) {
    this.leaderOracle = new LeaderOracle(context.report);
  }

  partsOf(role: Role): ModuleParts | undefined {
    const team = this.teamOf(role);
    if (!team) return undefined;
    const { context } = this;
    // Any instance may report a stored job, also one of another team.
    const ownerOf = (event: JobEvent): Team | undefined =>
      'job' in event ? this.teams.get(/^team-\d+/.exec(event.job)![0]) : team;
    const member = new TeamMember(
      team.group,
      !context.features.isRedlock,
      context.choices(`${role.name} jobs`),
      (event) => ownerOf(event)?.oracle.observe(stamped(role.name, event)),
    );
    this.members.set(role.name, member);
    return member.parts;
  }

  async prepare(victim: Instance): Promise<void> {
    await this.members.get(victim.name)?.define(victim);
    this.period.fromMs = Date.now() + TICK_MS;
  }

  async run(victim: Instance): Promise<void> {
    const [team, member] = [this.teamOf(victim), this.members.get(victim.name)];
    if (!team || !member) return;
    void member.probe(victim);
    await Promise.all([
      this.lead(victim, team),
      member.scheduleOneOffs(victim, (ms) => this.context.pause(ms)),
    ]);
  }

  inspect(rival: Instance): void {
    const { context } = this;
    for (const { group, candidates } of this.teams.values()) {
      const terms = [...candidates].map(([instance, leaders]) => ({ instance, term: leaders.term(group) }));
      this.leaderOracle.observe(`${group}.leading`, terms);
    }
    if (context.features.isRedlock || context.report.now() < this.historyDueMs) return;
    this.historyDueMs = context.report.now() + HISTORY_INTERVAL_MS;
    for (const { group, oracle } of this.teams.values()) {
      const read = (): Promise<void> => oracle.readHistories(rival.app.get(JobService));
      // This poll needs several round trips, so it is the first call to be late. One late poll must not void the run,
      // because that would excuse every missed time limit.
      read()
        .catch((error: unknown) => {
          if (!(error instanceof LockUnavailableError)) throw error;
          return read();
        })
        .catch((error: unknown) => context.failed(rival, group, error));
    }
  }

  onWarning(line: string): void {
    for (const { oracle } of this.teams.values()) oracle.warn(line);
  }

  outstanding(): Violation[] {
    // Without a history, missed ticks are not reported.
    if (this.context.features.isRedlock) return [];
    const { fromMs, toMs } = this.period;
    return [...this.teams.values()].flatMap(({ oracle }) => oracle.outstanding(fromMs, toMs));
  }

  private async lead(victim: Instance, { group, candidates }: Team): Promise<void> {
    const { context } = this;
    const leaders = victim.app.get(LeaderService);
    const choices = context.choices(`${victim.name} ticks`);
    candidates.set(victim.name, leaders);
    while (await context.pause(choices.ms(5_000, 60_000))) {
      if (leaders.isLeader(group)) context.report.note(`${group}.leading`, `${victim.name} resigns`);
      await leaders.resign(group).catch((error: unknown) => context.failed(victim, group, error));
    }
    this.period.toMs ||= Date.now();
  }

  private teamOf({ index }: Role): Team | undefined {
    if (index % 4 !== 1 && index % 4 !== 2) return undefined;
    const group = `team-${Math.floor(index / 8)}`;
    const oracle = () => new TeamOracle(this.context.report, group);
    return this.teams.getOrInsertComputed(group, () => ({ group, oracle: oracle(), candidates: new Map() }));
  }
}
