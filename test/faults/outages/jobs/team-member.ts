/** The jobs of one instance. They use only the public API, and tell their oracles through events. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  currentLease,
  JobHandler,
  JobService,
  LeaderOnly,
  LockUnavailableError,
  OncePerTick,
  OnJobFailed,
  type JobContext,
  type JobRecord,
} from 'nestjs-interlock';
import type { Choices } from '../choices.js';
import type { Instance, ModuleParts } from '../instance.js';
import { jobNamesOf, TICK_MS, type JobEvent } from './job-event.js';

const PATTERN = `*/${TICK_MS / 1_000} * * * * *`;
const PROBE_INTERVAL_MS = 1_000;

export class TeamMember {
  /** @param hasHistory whether the backend has job records, which stored jobs need too */
  constructor(
    private readonly team: string,
    private readonly hasHistory: boolean,
    private readonly choices: Choices,
    private readonly emit: (event: JobEvent) => void,
  ) {}

  get parts(): ModuleParts {
    const providers = [this.scheduledJobs(), ...(this.hasHistory ? [this.handler()] : [])];
    return { imports: [ScheduleModule.forRoot()], providers };
  }

  /** Defines the recurring stored jobs, as an application does at each start. */
  async define({ app }: Instance): Promise<void> {
    if (!this.hasHistory) return;
    const { stored, skipping } = jobNamesOf(this.team);
    const options = { handler: this.team, cron: PATTERN };
    await app.get(JobService).schedule(stored, options);
    await app.get(JobService).schedule(skipping, { ...options, overlap: 'skip' });
  }

  /** Schedules one-off jobs while `pause` resolves with true. */
  async scheduleOneOffs({ app, name }: Instance, pause: (ms: number) => Promise<boolean>): Promise<void> {
    const { team, choices } = this;
    for (let serial = 0; this.hasHistory && (await pause(choices.ms(500, 5_000))); serial++) {
      const job = `${jobNamesOf(team).oneOffPrefix}${name}-${serial}`;
      const tickMs = Date.now() + choices.ms(100, 8_000);
      if (await succeeds(app.get(JobService).schedule(job, { handler: team, at: tickMs })))
        this.emit({ type: 'scheduled', job, tickMs });
    }
  }

  /** Tells the oracle when this instance can reach its jobs, while `isOpen`. */
  async probe({ app }: Instance, isOpen = () => true): Promise<void> {
    while (this.hasHistory && isOpen()) {
      const isReachable = await succeeds(app.get(JobService).runs(jobNamesOf(this.team).stored));
      this.emit({ type: 'probed', isReachable });
      await sleep(PROBE_INTERVAL_MS);
    }
  }

  private scheduledJobs() {
    const { team, emit } = this;
    const { once, led } = jobNamesOf(team);

    @Injectable()
    class Jobs {
      constructor(private readonly jobs: JobService) {}

      @Cron(PATTERN)
      @OncePerTick({ job: once })
      async claimed(): Promise<void> {
        // Without a history there is no `jobs.current`, but the key of the claim ends with the tick.
        const tick = this.jobs.current?.tick ?? new Date(currentLease()!.key.split('-once:')[1]!);
        emit({ type: 'started', job: once, tickMs: tick.getTime() });
      }

      @Cron(PATTERN)
      @LeaderOnly(team)
      async leading(): Promise<void> {
        // Without a history, the manual lets a new leader repeat a tick.
        const tickMs = this.jobs.current?.tick.getTime();
        if (tickMs) emit({ type: 'started', job: led, tickMs, term: String(currentLease()!.fence) });
      }

      @OnJobFailed()
      failed({ job, tick, missedTicks: count = 1, outcome, reason, startedAt }: JobRecord): void {
        const times = { tickMs: tick.getTime(), recordedMs: startedAt.getTime() };
        emit({ type: 'failed', job, count, outcome, ...times, ...(reason && { reason }) });
      }
    }
    // A `@LeaderOnly` job is named after its class, and the teams must not share one.
    return Object.defineProperty(Jobs, 'name', { value: team });
  }

  private handler() {
    const { team, emit, choices } = this;

    @Injectable()
    class Handler {
      @JobHandler(team)
      async run({ name: job, tick }: JobContext): Promise<void> {
        emit({ type: 'started', job, tickMs: tick.getTime() });
        await sleep(choices.ms(20, 1.25 * TICK_MS));
        emit({ type: 'ended', job, tickMs: tick.getTime() });
      }
    }
    return Handler;
  }
}

/** Only an outage may fail a call. */
export async function succeeds(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (error instanceof LockUnavailableError) return false;
    throw error;
  }
}
