import { Injectable, type Provider } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  currentLease,
  JobService,
  LeaderOnly,
  LeaderService,
  OncePerTick,
  OnJobFailed,
  type JobRecord,
} from 'nestjs-interlock';
import type { Instance, ModuleParts, Role } from '../instance.js';
import { LeaderOracle } from '../oracles/leader-oracle.js';
import { TICK_MS, TickOracle } from '../oracles/tick-oracle.js';
import type { Violation } from '../report.js';
import type { RunContext } from '../run-context.js';
import type { Workload } from './workload.js';

const PATTERN = `*/${TICK_MS / 1_000} * * * * *`;
/** The history keeps the last 20 runs of a job. */
const HISTORY_INTERVAL_MS = 4 * TICK_MS;

/** The victims that share a `@OncePerTick` job and a `@LeaderOnly` job. */
interface Team {
  readonly group: string;
  readonly once: TickOracle;
  readonly led: TickOracle;
  readonly members: Map<string, LeaderService>;
}

/**
 * Scheduled jobs on half of the victims, in teams of four. The rival has none, because it would win most ticks and
 * keep every leadership.
 */
export class TickWorkload implements Workload {
  private readonly teams = new Map<string, Team>();
  private readonly leaderOracle: LeaderOracle;
  private readonly period = { fromMs: Infinity, toMs: 0 };
  private historyDueMs = 0;

  constructor(private readonly context: RunContext) {
    this.leaderOracle = new LeaderOracle(context.report);
  }

  partsOf(role: Role): ModuleParts | undefined {
    const team = this.teamOf(role);
    return team && { imports: [ScheduleModule.forRoot()], providers: [this.jobsOf(role.name, team)] };
  }

  async run(victim: Instance): Promise<void> {
    const team = this.teamOf(victim);
    if (!team) return;
    const { context } = this;
    const { group, members } = team;
    const leaders = victim.app.get(LeaderService);
    const choices = context.choices(`${victim.name} ticks`);
    members.set(victim.name, leaders);
    this.period.fromMs = Math.min(this.period.fromMs, Date.now() + TICK_MS);
    while (await context.pause(choices.ms(5_000, 60_000))) {
      if (leaders.isLeader(group)) context.report.note(`${group}-led`, `${victim.name} resigns`);
      await leaders.resign(group).catch((error: unknown) => context.failed(victim, group, error));
    }
    this.period.toMs ||= Date.now();
  }

  inspect(rival: Instance): void {
    for (const { group, members } of this.teams.values()) {
      const terms = [...members].map(([instance, leaders]) => ({ instance, term: leaders.term(group) }));
      this.leaderOracle.observe(`${group}-led`, terms);
    }
    const { report, features } = this.context;
    if (features.isRedlock || report.now() < this.historyDueMs) return;
    this.historyDueMs = report.now() + HISTORY_INTERVAL_MS;
    for (const team of this.teams.values()) void this.readHistory(rival, team);
  }

  onWarning(line: string): void {
    for (const { group, once, led } of this.teams.values()) {
      if (line.startsWith(`${group}-once `)) once.warn(line);
      else if (line.startsWith(`${group}.leading `)) led.warn(line);
    }
  }

  outstanding(): Violation[] {
    // Without a history, missed ticks are not reported.
    if (this.context.features.isRedlock) return [];
    const { fromMs, toMs } = this.period;
    return [...this.teams.values()].flatMap(({ once, led }) => [
      ...once.outstanding(fromMs, toMs),
      ...led.outstanding(fromMs, toMs),
    ]);
  }

  /** Superseded ticks are not reported, so only the history shows them. */
  private async readHistory(rival: Instance, { group, led }: Team): Promise<void> {
    try {
      for (const record of await rival.app.get(JobService).runs(`${group}.leading`, { limit: 30 }))
        led.read(record);
    } catch (error) {
      this.context.failed(rival, `${group}-led`, error);
    }
  }

  private teamOf({ index }: Role): Team | undefined {
    if (index % 4 !== 1 && index % 4 !== 2) return undefined;
    const { report } = this.context;
    const group = `team-${Math.floor(index / 8)}`;
    const team = this.teams.get(group) ?? {
      group,
      once: new TickOracle(report, `${group}-once`),
      led: new TickOracle(report, `${group}-led`),
      members: new Map(),
    };
    this.teams.set(group, team);
    return team;
  }

  private jobsOf(instance: string, { group, once, led }: Team): Provider {
    const { report } = this.context;

    @Injectable()
    class Jobs {
      constructor(private readonly jobs: JobService) {}

      @Cron(PATTERN)
      @OncePerTick({ job: `${group}-once` })
      async claimed(): Promise<void> {
        report.counts.ticks++;
        // Without a history there is no `jobs.current`, but the key of the claim ends with the tick.
        const tick = this.jobs.current?.tick ?? new Date(currentLease()!.key.split('-once:')[1]!);
        once.run({ instance, tickMs: tick.getTime() });
      }

      @Cron(PATTERN)
      @LeaderOnly(group)
      async leading(): Promise<void> {
        report.counts.ticks++;
        // Without a history, the manual lets a new leader repeat a tick.
        const tick = this.jobs.current?.tick;
        if (tick) led.run({ instance, tickMs: tick.getTime(), term: currentLease()!.fence });
      }

      @OnJobFailed()
      failed({ job, tick, missedTicks = 1, outcome, reason }: JobRecord): void {
        (job === `${group}-once` ? once : led).fail(
          tick.getTime(),
          missedTicks,
          `${outcome}, ${String(reason)}`,
        );
      }
    }
    // A `@LeaderOnly` job is named after its class, and the teams must not share one.
    return Object.defineProperty(Jobs, 'name', { value: group });
  }
}
