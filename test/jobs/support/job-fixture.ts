import { afterEach, beforeEach, jest } from '@jest/globals';
import { Inject, Logger, type Provider } from '@nestjs/common';
import { Cron, type CronOptions } from '@nestjs/schedule';
import {
  JobService,
  OncePerTick,
  OnJobFailed,
  type JobRecord,
  type OncePerTickOptions,
} from 'nestjs-interlock';
import { JobApps } from './job-apps.js';

interface JobOptions extends OncePerTickOptions {
  readonly timer?: CronOptions;
  readonly work?: (jobs: JobService) => unknown;
}

/** Fresh replicas for each test, starting at 02:59:50 UTC, with their runs, alerts and log lines. */
export class JobFixture {
  apps!: JobApps;
  /** Such as `invoices 03:00:00`. */
  ran: string[] = [];
  alerts: JobRecord[] = [];
  logged: string[] = [];

  constructor() {
    beforeEach(() => {
      Object.assign(this, { apps: new JobApps('2026-06-01T02:59:50Z'), ran: [], alerts: [], logged: [] });
      for (const level of ['warn', 'error'] as const)
        jest
          .spyOn(Logger.prototype, level)
          .mockImplementation((...parts: unknown[]) => void this.logged.push(parts.join('\n')));
    });
    afterEach(async () => {
      await this.apps[Symbol.asyncDispose]();
      jest.restoreAllMocks();
    });
  }

  readonly handler = (run: { job: string; tick: Date } | undefined): void => {
    this.ran.push(`${run?.job} ${run?.tick.toISOString().slice(11, 19)}`);
  };

  /** A provider with one decorated job and its failure listener. */
  job(
    name: string,
    pattern: string,
    { timer = { timeZone: 'UTC' }, work, ...options }: JobOptions = {},
  ): Provider {
    const { handler, alerts } = this;
    class Jobs {
      constructor(@Inject(JobService) private readonly jobs: JobService) {}

      @Cron(pattern, { name, ...timer })
      @OncePerTick({ job: name, ...options })
      async run(): Promise<void> {
        handler(this.jobs.current);
        await work?.(this.jobs);
      }

      @OnJobFailed(name)
      alert(record: JobRecord): void {
        alerts.push(record);
      }
    }
    return Jobs;
  }

  /** @param time such as `03:00:00` */
  until(time: string): Promise<void> {
    return this.apps.passUntil(`2026-06-01T${time}Z`);
  }
}
