/** Drives a cluster through the random events of one seed, and keeps the model in step. */
import { SchedulerRegistry } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { LockError, type JobRecord, type JobService, type PendingJobRun } from 'nestjs-interlock';
import { Random } from '../simulator/random.js';
import type { CronSchedule, Schedule } from './calendar.js';
import { Cluster, type Instance } from './cluster.js';
import { NO_RESPONSES, TROUBLES, type Conditions } from './network.js';
import { labelOf, Observations, type Disturbance, type SimulationResult } from './observations.js';
import { violationsOf } from './oracle.js';
import { EVENTS, isOncePerTick, planOf, type EventName, type JobSpec, type Plan } from './plan.js';
import { ScheduleRules } from './schedule-rules.js';
import { Timeline } from './timeline.js';
import { Workload } from './workload.js';

const EVENTS_PER_SEED = 15;
const MAX_INSTANCES = 3;
/** The instance TTL and two heartbeats. */
const FAILOVER_MS = 17_000;
/** The time within which an admin action reaches all instances. */
const HEARTBEAT_MS = 3_400;
/** Claims are retried for 10 s. */
const CLAIM_RETRY_MS = 11_000;
/** Long enough to tell a standstill from a recovery. */
const RECOVERED_MS = 70_000;
/** The longest way of a message on a healthy network. */
const MAX_LATENCY_MS = 30;
/** The time for the last ticks to run or be reported. */
const DRAIN_MS = 150_000;
/** Short enough to see every record before it leaves the history. */
const HISTORY_POLL_MS = 4_000;

export async function simulate(seed: number, plan = planOf(seed)): Promise<SimulationResult> {
  await using cluster = new Cluster(seed, plan, plan.settings);
  const simulation = new Simulation(seed, plan, cluster);
  return await simulation.run().catch((error: unknown) => ({
    violations: [`an event threw ${String(error)}`],
    trace: [...simulation.seen.trace],
  }));
}

/** Each event returns false if it does not apply now. */
class Simulation implements Record<EventName, (job: ScheduleRules) => Promise<boolean | void>> {
  readonly seen = new Observations();
  private readonly random: Random;
  private readonly workload: Workload;
  private readonly jobs: readonly ScheduleRules[];
  private live: Instance[] = [];
  private started = 0;
  /** When an override was last removed. */
  private resetMs = 0;
  /** The process that took the latest admin action. */
  private lastActor = '';
  /** A process without jobs or listeners, like the CLI. */
  private console!: JobService;

  constructor(
    seed: number,
    private readonly plan: Plan,
    private readonly cluster: Cluster,
  ) {
    this.random = new Random(~seed);
    this.workload = new Workload(seed + 2 ** 30, this.seen);
    this.jobs = plan.jobs.map((spec) => new ScheduleRules(new Timeline(spec)));
  }

  async run(): Promise<SimulationResult> {
    const { seen, plan, jobs } = this;
    seen.note(JSON.stringify({ ...plan, phases: undefined, overrides: undefined }));
    this.console = (await this.cluster.start('console', () => [])).jobs;
    await this.pass(500);
    await this.deploy();
    for (const job of jobs) if (specOf(job).kind === 'stored') await this.define(job);
    for (const startMs of plan.phases) {
      if (startMs > Date.now()) await this.waitFor(startMs);
      for (let count = 0; count < EVENTS_PER_SEED / plan.phases.length; count++) {
        await this.pass(this.random.integer(1, this.random.pick([2_000, 20_000])));
        while ((await this[this.random.pick(plan.events ?? EVENTS)](this.pick(jobs))) === false);
        await this.settle();
      }
    }
    for (const job of jobs) if (job.timeline.isPaused) await this.togglePause(job);
    const judgedMs = Date.now();
    this.workload.isCalm = true;
    await this.pass(DRAIN_MS);
    const timelines = jobs.map(({ timeline }) => timeline);
    const violations = timelines.flatMap((timeline) => violationsOf(timeline, seen, judgedMs, Date.now()));
    if (this.cluster.documents) this.cluster.documents.onWrite = undefined;
    // the shutdown that follows is not part of the simulation
    return { violations, trace: [...seen.trace] };
  }

  /** Starts any release, so this is also a rollback. */
  async deploy(): Promise<boolean> {
    if (this.live.length > MAX_INSTANCES) return false;
    const schedules = new Map(this.plan.jobs.map((spec) => [spec, this.random.pick(spec.schedules)]));
    const name = `instance-${++this.started}`;
    const declared = [...schedules].filter(([{ kind }]) => kind !== 'stored' && kind !== 'registered');
    this.seen.note(`deploy ${name} ${JSON.stringify(declared.map(([, schedule]) => schedule))}`);
    this.disturb(0);
    const instance = await this.cluster.start(name, (one) => this.workload.providersOf(one, schedules));
    this.live.push(instance);
    this.restore([instance]);
    for (const job of this.jobs) {
      const spec = specOf(job);
      if (spec.kind === 'registered') await this.define(job, instance);
      else if (spec.kind !== 'stored') job.onStart(name, schedules.get(spec) as Schedule);
    }
    return true;
  }

  async rollOut(): Promise<void> {
    this.seen.note('rollOut');
    for (const old of this.live.slice()) {
      await this.deploy();
      await this.settle();
      await this.pass(this.random.integer(1, 3_000));
      await this.stop(old);
      await this.settle();
    }
  }

  async exit(): Promise<boolean> {
    if (this.live.length === 1) return false;
    await this.stop(this.pick(this.live));
    return true;
  }

  async crash(): Promise<void> {
    const instance = this.pick(this.live);
    this.seen.note(`crash ${instance.name}`);
    instance.crash();
    this.workload.onCrash(instance);
    this.leave([instance]);
    this.disturb(0);
    if (this.live.length === 0) await this.stayDown(this.random.integer(1, 30_000));
  }

  async restart(): Promise<void> {
    this.seen.note('restart');
    await this.stop(...this.live);
    await this.stayDown(this.random.integer(1, 50_000));
  }

  outage(): Promise<void> {
    return this.cut('outage', this.live);
  }

  /** A new instance reaches the server just before the others do again. */
  async deployInOutage(): Promise<boolean> {
    if (this.live.length > 1) return false;
    await this.cut('outage', this.live.slice(), async () => {
      await this.deploy();
      await this.pass(4_000);
    });
    return true;
  }

  /** If the instances disagree, the model cannot tell whose schedule is in force afterwards. */
  async partition(): Promise<boolean> {
    if (this.live.length === 1 || this.plan.hasReleases) return false;
    await this.cut('partition', [this.pick(this.live)]);
    return true;
  }

  /** The server or the way to it is in trouble, and an instance may crash or shut down meanwhile. */
  async overload(): Promise<boolean> {
    const { random, seen, plan } = this;
    if (plan.hasReleases) return false;
    await this.pass(HEARTBEAT_MS);
    const instances = random.chance(0.7) ? this.live : [this.pick(this.live)];
    const names = instances.map(({ name }) => name);
    const disturbance = this.disturb(Infinity, names);
    seen.overloads.push(disturbance);
    // afterwards more ticks may be recorded at once than the history keeps
    const { documents } = this.cluster;
    let writes = 0;
    const sharded = this.jobs.filter((job) => specOf(job).kind === 'sharded');
    if (documents) documents.onWrite ??= () => void (++writes % 8 === 0 && this.readSkips(sharded));
    const trouble = plan.trouble ?? this.pick(Object.keys(TROUBLES) as (keyof typeof TROUBLES)[]);
    const conditions: Conditions = TROUBLES[trouble](random);
    seen.note(`overload for ${names.join(' ')} (${trouble})`);
    for (const { network } of instances) network.conditions = conditions;
    await this.pass(random.integer(1, 20_000));
    if (this.live.length > 1 && random.chance(0.7)) {
      await (random.chance(0.7) ? this.crash() : this.exit());
      seen.departures.push({ fromMs: disturbance.fromMs, toMs: Date.now() + CLAIM_RETRY_MS });
    }
    await this.pass(random.integer(5_000, 50_000));
    this.restore(instances);
    seen.note('the overload ends');
    await this.pass(CLAIM_RETRY_MS);
    disturbance.toMs = Date.now();
    return true;
  }

  /** The event loops are blocked, so that timers fire late and together, and the server executes nothing for longer. */
  async stall(): Promise<void> {
    const { random, seen, live } = this;
    const blockedMs = random.integer(1_000, 9_000);
    const pausedMs = random.integer(1_500, 5_000);
    const endMs = Date.now() + blockedMs + pausedMs;
    const names = live.map(({ name }) => name);
    seen.note(`stall for ${blockedMs} ms, and of the server for another ${pausedMs} ms`);
    seen.overloads.push(this.disturb(blockedMs + pausedMs + CLAIM_RETRY_MS, names));
    const paused: Conditions = (message) => (message === 'request' ? Math.max(0, endMs - Date.now()) : 0);
    for (const { network } of live) network.conditions = paused;
    this.cluster.block(blockedMs);
    await this.pass(pausedMs);
    this.restore(live);
    await this.pass(random.pick([CLAIM_RETRY_MS, RECOVERED_MS]));
  }

  async togglePause({ timeline }: ScheduleRules): Promise<void> {
    const action = timeline.isPaused ? 'resume' : 'pause';
    if (action === 'resume')
      for (const { id, tick, cause, attempt, dueAt } of await this.pendingOf(timeline.spec.name))
        if (cause !== 'manual' && cause !== 'misfire' && dueAt.getTime() <= Date.now())
          // `resume` discards it, possibly with more others than the history keeps
          this.seen.addSkip({
            id,
            tick,
            cause,
            attempt,
            job: timeline.spec.name,
            startedAt: new Date(),
            error: 'overdue',
          });
    await this.act(`${action} ${timeline.spec.name}`, (jobs) => jobs[action](timeline.spec.name));
    timeline[action](Date.now(), this.lastActor);
  }

  async trigger({ timeline }: ScheduleRules): Promise<void> {
    const { name } = timeline.spec;
    const nowMs = Date.now();
    const id = await this.act(`trigger ${name}`, (jobs) => jobs.trigger(name));
    // otherwise it was merged with an earlier request
    if (id.includes(new Date(nowMs).toISOString())) timeline.triggers.add(nowMs);
  }

  async rerun({ timeline }: ScheduleRules): Promise<boolean> {
    const failed = this.seen.alerts.filter(({ job }) => job === timeline.spec.name).slice(-3);
    if (failed.length === 0) return false;
    const record = this.pick(failed);
    try {
      timeline.reruns.add(await this.act(`rerun ${labelOf(record)}`, (jobs) => jobs.rerun(record.id)));
    } catch (error) {
      if (!(error instanceof LockError) || !/^JOB_(RERUN_REFUSED|RUN_NOT_FOUND|NO_REPLICA)$/.test(error.code))
        throw error;
      this.seen.note('the rerun is refused');
    }
    return true;
  }

  async cancel({ timeline }: ScheduleRules): Promise<boolean> {
    const { name } = timeline.spec;
    const running = (await this.historyOf(name)).filter(({ outcome }) => outcome === 'running');
    const open = [...running, ...(await this.pendingOf(name))];
    if (open.length === 0) return false;
    const run = this.pick(open);
    await this.act(`cancel ${labelOf({ ...run, job: name })}`, (jobs) => jobs.cancel(run.id));
    timeline.cancelled.set(run.id, { fromMs: Date.now(), through: this.lastActor });
    return true;
  }

  async reschedule(job: ScheduleRules): Promise<boolean> {
    const { name, kind, schedules } = specOf(job);
    if (!isOncePerTick(kind) || 'atMs' in schedules[0]) return false;
    const schedule = job.override && this.random.chance(0.6) ? null : this.random.pick(this.plan.overrides);
    await this.act(`reschedule ${name} ${JSON.stringify(schedule)}`, (jobs) =>
      jobs.reschedule(name, schedule),
    );
    if (!schedule) this.resetMs = Date.now();
    job.onReschedule(schedule ?? undefined);
    return true;
  }

  /** Calls `register`, `schedule` or `setTime` again. */
  async change(job: ScheduleRules): Promise<boolean> {
    const { name, kind, schedules } = specOf(job);
    if (kind === 'registered' || kind === 'stored') return this.define(job).then(() => true);
    if (kind !== 'cron' || schedules.length === 1) return false;
    const instance = this.pick(this.live);
    const others = schedules.filter((one) => one !== job.declared.get(instance.name));
    const schedule = this.pick(others) as CronSchedule;
    this.seen.note(`setTime ${name} on ${instance.name} ${JSON.stringify(schedule)}`);
    instance.app
      .get(SchedulerRegistry)
      .getCronJob(name)
      .setTime(new CronTime(schedule.cron, schedule.timeZone));
    job.onChange(instance.name, schedule);
    // the change is recorded in the background
    await this.cluster.passUntil(Date.now());
    return true;
  }

  /** Removes a job, and later creates it anew. */
  async remove(job: ScheduleRules): Promise<boolean> {
    const { name, kind, schedules } = specOf(job);
    if ((kind !== 'registered' && kind !== 'stored') || 'atMs' in schedules[0]) return false;
    await this.act(`remove ${name}`, (jobs) => jobs.remove(name));
    job.onRemove();
    await this.pass(this.random.integer(HEARTBEAT_MS, 25_000));
    const schedule = this.random.pick(schedules);
    for (const instance of kind === 'stored' ? [this.pick(this.live)] : this.live)
      await this.define(job, instance, schedule);
    return true;
  }

  private async define(
    job: ScheduleRules,
    instance = this.pick(this.live),
    schedule = this.random.pick(specOf(job).schedules),
  ): Promise<void> {
    const { name, kind, options } = specOf(job);
    const { jobs } = instance;
    const call = kind === 'stored' ? 'schedule' : 'register';
    this.seen.note(`${call} ${name} on ${instance.name} ${JSON.stringify(schedule)}`);
    if (kind === 'stored') {
      const time =
        'cron' in schedule
          ? schedule
          : 'atMs' in schedule
            ? { at: schedule.atMs }
            : { every: schedule.everyMs };
      await this.cluster.finish(jobs.schedule(name, { handler: name, ...time, ...options }));
      return job.onSchedule(schedule);
    }
    const settings = { ...(schedule as CronSchedule), ...options };
    await this.cluster.finish(
      jobs.register(name, settings, (run) => this.workload.run(instance, run, specOf(job))),
    );
    job.onChange(instance.name, schedule);
  }

  /** Runs an admin action on any process. */
  private async act<T>(title: string, action: (jobs: JobService) => Promise<T>): Promise<T> {
    await this.readSkips();
    const instance = this.random.chance(0.3) ? undefined : this.pick(this.live);
    this.lastActor = instance?.name ?? 'console';
    this.seen.note(`${title} through ${this.lastActor}`);
    return this.cluster.finish(action(instance?.jobs ?? this.console));
  }

  private async stop(...instances: readonly Instance[]): Promise<void> {
    // only an instance knows the schedule that replaces an override
    if (instances.length === this.live.length && Date.now() - this.resetMs < HEARTBEAT_MS)
      await this.pass(HEARTBEAT_MS);
    this.seen.note(`exit ${instances.map(({ name }) => name).join(' ')}`);
    this.leave(instances);
    for (const instance of instances) this.workload.release(instance);
    const disturbance = this.disturb(0);
    await this.cluster.stop(...instances);
    await this.pass(1);
    disturbance.toMs = Date.now();
  }

  private leave(instances: readonly Instance[]): void {
    this.live = this.live.filter((one) => !instances.includes(one));
    for (const job of this.jobs) job.onExit(...instances.map(({ name }) => name));
  }

  private async stayDown(ms: number): Promise<void> {
    this.disturb(ms);
    await this.pass(ms, Infinity);
    await this.deploy();
  }

  /** Reaches the next phase of a night, usually with downtime, because an hour of heartbeats takes seconds. */
  private async waitFor(startMs: number): Promise<void> {
    if (this.random.chance(0.1)) return this.pass(startMs - Date.now());
    await this.stop(...this.live);
    await this.stayDown(Math.max(0, startMs - Date.now()) + this.random.integer(1, 45_000));
    await this.settle();
  }

  /** An instance that is cut off can follow only the admin actions that it has heard of, so they get time to spread. */
  private async cut(
    title: string,
    instances: readonly Instance[],
    beforeEnd?: () => Promise<void>,
  ): Promise<void> {
    await this.pass(HEARTBEAT_MS);
    const ms = this.random.integer(...(this.plan.cutMs ?? ([500, 45_000] as const)));
    this.seen.cuts.push({ fromMs: Date.now(), toMs: Date.now() + ms });
    const fault = this.random.pick(['before', 'hang', 'one-sided'] as const);
    const names = instances.map(({ name }) => name);
    this.seen.note(`${title} of ${names.join(' ')} for ${ms} ms (${fault})`);
    const disturbance = this.disturb(ms + HEARTBEAT_MS, names);
    if (fault === 'one-sided') this.seen.oneSided.push(disturbance);
    for (const instance of instances)
      if (fault === 'one-sided') instance.network.conditions = NO_RESPONSES;
      else instance.cut(fault);
    await this.pass(ms);
    await beforeEnd?.();
    if (beforeEnd) disturbance.toMs = Date.now() + HEARTBEAT_MS;
    for (const instance of instances) instance.heal();
    this.restore(instances);
    await this.pass(CLAIM_RETRY_MS);
  }

  private restore(instances: readonly Instance[]): void {
    const healthy: Conditions = () => this.random.integer(1, MAX_LATENCY_MS);
    for (const { network } of instances) network.conditions = this.plan.hasLatency && healthy;
  }

  private disturb(ms: number, instances: readonly string[] = []): Disturbance {
    const disturbance = { fromMs: Date.now(), toMs: Date.now() + ms, instances };
    if (!this.plan.isHealthy) this.seen.disturbances.push(disturbance);
    return disturbance;
  }

  /** Waits until one schedule is certainly in force. */
  private async settle(): Promise<void> {
    if (!this.jobs.some(({ isUnsettled }) => isUnsettled)) return;
    await this.pass(FAILOVER_MS);
    for (const job of this.jobs) job.settle();
  }

  /** Ends away from a whole second, so that no event coincides with a cron tick. */
  private async pass(ms: number, pollMs = HISTORY_POLL_MS): Promise<void> {
    const wantedMs = Date.now() + ms;
    const endMs = (wantedMs + 100) % 1_000 < 200 ? wantedMs + 200 : wantedMs;
    while (Date.now() < endMs) {
      await this.cluster.passUntil(Math.min(endMs, Date.now() + pollMs));
      await this.readSkips();
    }
  }

  private async readSkips(jobs = this.jobs): Promise<void> {
    for (const { timeline } of jobs)
      for (const record of timeline.candidates.length > 0 ? await this.historyOf(timeline.spec.name) : [])
        if (record.outcome === 'skipped') this.seen.addSkip(record);
        else if (record.reason === 'interrupted') this.seen.interrupted.set(record.id, record);
        else if (record.outcome === 'missed' || record.outcome === 'died')
          this.seen.found.set(record.id, record);
  }

  private async historyOf(job: string): Promise<JobRecord[]> {
    return [...(await this.console.runs(job, { limit: 100 }))].reverse();
  }

  private async pendingOf(name: string): Promise<readonly PendingJobRun[]> {
    const infos = [...(await this.console.list()), ...(await this.console.schedules()).jobs];
    return infos.find(({ job }) => job === name)?.pending ?? [];
  }

  private pick<T>(values: readonly T[]): T {
    return this.random.pick(values as readonly [T, ...T[]]);
  }
}

function specOf(job: ScheduleRules): JobSpec {
  return job.timeline.spec;
}
