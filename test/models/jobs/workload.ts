/** The application under test: its jobs, and what they do. */
import type { Provider } from '@nestjs/common';
import { Cron, Interval } from '@nestjs/schedule';
import {
  JobHandler,
  LeaderOnly,
  Locked,
  OncePerTick,
  OnJobFailed,
  Sharded,
  type JobRecord,
  type JobRun,
  type Shard,
} from 'nestjs-interlock';
import { Random } from '../simulator/random.js';
import type { CronSchedule, Schedule } from './calendar.js';
import type { Instance } from './cluster.js';
import { labelOf, type Execution, type Observations } from './observations.js';
import { SHARDS, type JobSpec } from './plan.js';

/** Around a heartbeat, `shutdownTimeout` and the time between ticks. */
const DURATIONS_MS = [0, 0, 0, 0, 1_700, 4_300, 8_300, 21_300] as const;
const HANG_RATE = 0.04;
/** Long enough to be reported for the ticks that it blocks. */
const HANG_MS = 52_300;

interface RunOptions {
  readonly shards?: readonly Shard[] | undefined;
  readonly hangs?: boolean;
  readonly maxRunMs?: number | undefined;
  readonly minRunMs?: number | undefined;
}

export class Workload {
  /** Makes further runs succeed at once, so that backlogs clear. */
  isCalm = false;
  private readonly random: Random;
  /** Ends each run that hangs. */
  private readonly hung = new Map<() => void, Instance>();

  constructor(
    seed: number,
    private readonly seen: Observations,
    private readonly failureRate = 0.2,
  ) {
    this.random = new Random(seed);
  }

  /** The providers of one instance. A registered job has none. */
  providersOf(instance: Instance, jobs: ReadonlyMap<JobSpec, Schedule>): Provider[] {
    const declared = [...jobs].filter(([{ kind }]) => kind !== 'registered');
    return [
      this.listenerOf(instance),
      ...declared.map(([spec, schedule]) => this.providerOf(instance, spec, schedule)),
    ];
  }

  listenerOf(instance: Instance): Provider {
    const { seen } = this;
    class Alerts {
      @OnJobFailed()
      alert(record: JobRecord): void {
        if (instance.state !== 'crashed') seen.addAlert(record);
      }
    }
    return Alerts;
  }

  /** The body of every job. It stops at its signal, unless it hangs. */
  async run(
    instance: Instance,
    run: JobRun,
    { shards, hangs, maxRunMs, minRunMs = 0 }: RunOptions = {},
  ): Promise<void> {
    if (instance.state === 'crashed') return;
    const { signal, ...details } = run;
    const execution: Execution = {
      ...details,
      ...(shards && { shards: shards.map(({ index }) => index) }),
      instance: instance.name,
      fromMs: Date.now(),
      toMs: Infinity,
      ending: 'running',
      ...(signal.aborted && { abortedMs: Date.now() }),
    };
    const durationMs = this.isCalm
      ? 0
      : Math.min(Math.max(minRunMs, this.random.pick(DURATIONS_MS)), maxRunMs ?? Infinity);
    const fails = !this.isCalm && this.random.chance(this.failureRate);
    const isHung =
      !this.isCalm &&
      maxRunMs === undefined &&
      instance.state === 'live' &&
      (hangs === true || this.random.chance(HANG_RATE));
    this.seen.executions.push(execution);
    this.seen.note(`${labelOf(execution)} starts on ${instance.name}${isHung ? ' and hangs' : ''}`);
    signal.addEventListener('abort', () => {
      if (String(signal.reason).includes('atMost')) execution.limitMs = Date.now();
      execution.abortedMs = Date.now();
      execution.abortReason = String(signal.reason);
    });
    if (isHung) await this.hang(instance);
    else if (durationMs > 0 && !signal.aborted)
      await new Promise<void>((resolve) => {
        instance.setTimer(resolve, durationMs);
        signal.addEventListener('abort', () => resolve());
      });
    const isStopped = signal.aborted && String(signal.reason).includes('shutdownTimeout');
    this.end(execution, isStopped ? 'stopped' : fails || isHung || signal.aborted ? 'threw' : 'returned');
    if (execution.ending !== 'returned') throw new Error(signal.aborted ? 'aborted' : 'planned failure');
  }

  /** Call before an instance shuts down. A run that outlived it would overlap the next one. */
  release(instance: Instance): void {
    for (const [end, owner] of this.hung) if (owner === instance) end();
  }

  onCrash({ name }: Instance): void {
    for (const execution of this.seen.executions)
      if (execution.instance === name) this.end(execution, 'crashed');
  }

  private hang(instance: Instance): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        this.hung.delete(end);
        resolve();
      };
      this.hung.set(end, instance);
      instance.setTimer(end, HANG_MS);
    });
  }

  private end(execution: Execution, ending: Execution['ending']): void {
    if (execution.ending !== 'running') return;
    Object.assign(execution, { ending, toMs: Date.now() });
    this.seen.note(`${labelOf(execution)} ${ending}`);
  }

  private providerOf(instance: Instance, spec: JobSpec, schedule: Schedule): Provider {
    const work = (shards?: readonly Shard[]): Promise<void> =>
      this.run(instance, instance.jobs.current as JobRun, {
        shards: spec.kind === 'sharded' ? shards : undefined,
        maxRunMs: spec.maxRunMs,
        minRunMs: spec.minRunMs,
      });
    class Job {
      async run(shards?: readonly Shard[]): Promise<void> {
        await work(shards);
      }
    }
    // the other decorators have no option for the job's name
    Object.defineProperty(Job, 'name', { value: spec.name.replace('.run', '') });
    const method = Object.getOwnPropertyDescriptor(Job.prototype, 'run');
    const decorated = Reflect.decorate(decoratorsOf(spec, schedule), Job.prototype, 'run', method);
    Object.defineProperty(Job.prototype, 'run', decorated);
    return Job;
  }
}

function decoratorsOf({ name, kind, options }: JobSpec, schedule: Schedule): MethodDecorator[] {
  if (kind === 'stored') return [JobHandler(name)];
  const { cron, timeZone } = schedule as CronSchedule;
  const timer = 'everyMs' in schedule ? Interval(name, schedule.everyMs) : Cron(cron, { name, timeZone });
  if (kind === 'leader') return [timer, LeaderOnly()];
  if (kind === 'locked') return [timer, Locked(name)];
  if (kind === 'sharded') return [timer, Sharded({ group: name, shards: SHARDS }) as MethodDecorator];
  return [timer, OncePerTick(options)];
}
