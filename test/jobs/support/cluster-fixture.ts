import { afterEach, beforeEach, jest } from '@jest/globals';
import { Logger, type Provider } from '@nestjs/common';
import { OnJobFailed, type JobRecord, type JobRun } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { Cluster, type ClusterSettings, type Instance } from '../../models/jobs/cluster.js';

const START_MS = Date.parse('2026-06-01T02:59:50Z');

/** Fresh instances for each test, starting at 02:59:50 UTC. Unlike in `JobFixture`, the scheduler's timers fire. */
export class ClusterFixture {
  cluster!: Cluster;
  /** Such as `invoices 03:00:00`. */
  ran: string[] = [];
  /** The calls of `@OnJobFailed`, each with its time. */
  alerts: (JobRecord & { readonly at: string })[] = [];
  logged: string[] = [];
  private started = 0;

  constructor(settings: ClusterSettings = {}) {
    beforeEach(() => {
      const cluster = new Cluster(0, { store: 'memory', phases: [START_MS] }, settings);
      Object.assign(this, { cluster, ran: [], alerts: [], logged: [], started: 0 });
      for (const level of ['warn', 'error'] as const)
        jest
          .spyOn(Logger.prototype, level)
          .mockImplementation((message: unknown) => void this.logged.push(String(message)));
    });
    afterEach(async () => {
      await this.cluster[Symbol.asyncDispose]();
      jest.restoreAllMocks();
    });
  }

  /** Such as `invoices timed-out at-most`. */
  get reported(): string[] {
    return this.alerts.map(({ job, outcome, reason }) => `${job} ${outcome} ${reason}`);
  }

  /** Starts an instance with these providers and a failure listener. */
  start(providersOf: (instance: Instance) => Provider[] = () => []): Promise<Instance> {
    const { alerts } = this;
    return this.cluster.start(`instance-${++this.started}`, (instance) => {
      class Alerts {
        @OnJobFailed()
        alert(record: JobRecord): void {
          if (instance.state !== 'crashed') alerts.push({ ...record, at: timeOf(new Date()) });
        }
      }
      return [...providersOf(instance), Alerts];
    });
  }

  note(run: JobRun | undefined): void {
    this.ran.push(`${run?.job} ${run && timeOf(run.tick)}`);
  }

  runsOf(job: string): string[] {
    return this.ran.filter((line) => line.startsWith(`${job} `)).map((line) => line.slice(job.length + 1));
  }

  /** @param time such as `03:00:00` */
  until(time: string): Promise<void> {
    return this.cluster.passUntil(at(time));
  }

  pass(ms: number): Promise<void> {
    return this.cluster.passUntil(Date.now() + ms);
  }
}

/** @param time such as `03:00:00` */
export function at(time: string): number {
  return Date.parse(`2026-06-01T${time}Z`);
}

export function timeOf(date: Date): string {
  return date.toISOString().slice(11, 19);
}

/** Work that ignores its signal and never ends. */
export function hang(): Promise<void> {
  return new Gate().opened;
}
