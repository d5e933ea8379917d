/** Replaces, pauses and removes one-off jobs at random, while their handler fails, hangs and loses its instances. */
import { JobHandler, Locked, type JobContext, type JobService } from 'nestjs-interlock';
import { Random } from '../../simulator/random.js';
import { providerWith } from '../../../jobs/support/provider-with.js';
import { timeOf } from '../calendar.js';
import { Cluster, type Instance } from '../cluster.js';
import { Observations, type SimulationResult } from '../observations.js';
import { AT_MOST_MS, DAY_START_MS, type JobOptions } from '../plan.js';
import { Workload } from '../workload.js';
import {
  CONCURRENCY,
  oneOffViolationsOf,
  phantomViolationsOf,
  slotViolationsOf,
  type OneOffJob,
} from './oracle.js';

const EVENTS = [
  ...(['move', 'move', 'move', 'move', 'changeData', 'repeat', 'togglePause', 'togglePause'] as const),
  ...(['remove', 'holdLock', 'deploy', 'exit', 'crash', 'outage', 'loseStart'] as const),
] as const;
const EVENTS_PER_SEED = 40;
/** Only a job's last version must run, so there are several jobs. */
const JOB_COUNT = 6;
/** In the past, during a run or a backoff, and well after both. */
const DELAYS_MS = [-5_000, 0, 1_000, 3_000, 30_000] as const;
const LATENCY_MS = 100;
/** A write is resent after at most 3 s. */
const RESEND_MS = 5_000;
const DRAIN_MS = 150_000;
const handler = 'work';
/** A recurring job of the same handler, whose every run hangs. */
const HOG = 'hog';

export async function simulateOneOffs(seed: number): Promise<SimulationResult> {
  await using cluster = new Cluster(seed, {
    store: seed % 4 === 3 ? 'documents' : 'memory',
    phases: [DAY_START_MS],
  });
  return await new Simulation(seed, cluster).run();
}

class Simulation implements Record<(typeof EVENTS)[number], (job: OneOffJob) => Promise<void>> {
  private readonly seen = new Observations();
  private readonly random: Random;
  private readonly workload: Workload;
  private readonly phantoms: string[] = [];
  private live: Instance[] = [];
  private started = 0;
  private lastData = 0;
  private console!: Instance;

  constructor(
    seed: number,
    private readonly cluster: Cluster,
  ) {
    this.random = new Random(~seed);
    this.workload = new Workload(seed + 2 ** 30, this.seen, 0.4);
  }

  async run(): Promise<SimulationResult> {
    const { seen, random } = this;
    const jobs = Array.from({ length: JOB_COUNT }, (_, nth) => this.jobOf(`job:${nth}`));
    seen.note(JSON.stringify(jobs.map(({ name, options }) => ({ name, ...options }))));
    // a process that schedules jobs reports their crashes while no instance with the handler is reachable
    this.console = await this.cluster.start('console', (one) => [this.workload.listenerOf(one)]);
    await this.deploy();
    await this.deploy();
    await this.act('schedule the hog', (service) => service.schedule(HOG, { handler, every: '7s' }));
    let job = this.pick(jobs);
    for (let count = 0; count < EVENTS_PER_SEED; count++) {
      await this.pass(random.integer(1, random.pick([1_000, 6_000])));
      // faults lie in the order of the events of one job
      if (random.chance(0.25)) job = this.pick(jobs);
      await this[random.pick(EVENTS)](job);
    }
    await this.pass(random.integer(1, 10_000));
    for (const one of jobs) if (one.pauses.at(-1)?.toMs === Infinity) await this.togglePause(one);
    this.workload.isCalm = true;
    await this.pass(DRAIN_MS);
    const violations = [
      ...jobs.flatMap((one) => [...oneOffViolationsOf(one, seen)]),
      ...slotViolationsOf(seen),
      ...this.phantoms,
    ];
    return { violations, trace: [...seen.trace] };
  }

  async move(job: OneOffJob): Promise<void> {
    // a time may be given again
    const isEarlierTime = job.versions.length > 0 && this.random.chance(0.15);
    await this.replace(
      job,
      isEarlierTime ? this.pick(job.versions).atMs : Date.now() + this.random.pick(DELAYS_MS),
    );
  }

  async changeData(job: OneOffJob): Promise<void> {
    await this.replace(job, job.versions.at(-1)?.atMs ?? Date.now());
  }

  async repeat(job: OneOffJob): Promise<void> {
    const { name, options, versions } = job;
    const { atMs: at, data, toMs } = versions.at(-1) ?? {};
    if (toMs !== Infinity) return this.move(job);
    await this.act(`schedule ${name} again`, (jobs) =>
      jobs.schedule(name, { handler, at, data, ...options }),
    );
  }

  async togglePause(job: OneOffJob): Promise<void> {
    const { name, pauses, versions } = job;
    if (versions.at(-1)?.toMs !== Infinity) return this.move(job);
    const action = pauses.at(-1)?.toMs === Infinity ? 'resume' : 'pause';
    await this.act(`${action} ${name}`, (jobs) => jobs[action](name));
    if (action === 'pause') pauses.push({ fromMs: Date.now(), toMs: Infinity });
    else endNow(pauses);
  }

  async remove(job: OneOffJob): Promise<void> {
    const { name, pauses, versions, removals } = job;
    if (versions.at(-1)?.toMs !== Infinity) return this.move(job);
    await this.act(`remove ${name}`, (jobs) => jobs.remove(name));
    endNow(versions);
    endNow(pauses);
    removals.push(Date.now());
  }

  /** Makes the handler's guard skip the job for a while. */
  async holdLock({ name }: OneOffJob): Promise<void> {
    const lease = await this.cluster.finish(this.console.locks.tryAcquire(`guard:${name}`));
    if (!lease) return;
    this.seen.note(`hold the lock of ${name}`);
    this.console.setTimer(() => void lease.release(), this.random.integer(1_000, 15_000));
  }

  async deploy(): Promise<void> {
    if (this.live.length === 3) return;
    const name = `instance-${++this.started}`;
    this.seen.note(`deploy ${name}`);
    const guard = Locked('guard:<run.name>', { mode: 'shared', wait: 0, onBusy: 'skip' });
    const instance = await this.cluster.start(name, (one) => [
      this.workload.listenerOf(one),
      providerWith([JobHandler(handler, { concurrency: CONCURRENCY }), guard], (run: JobContext) =>
        this.workload.run(one, run, { hangs: run.name === HOG }),
      ),
    ]);
    this.live.push(instance);
  }

  async exit(): Promise<void> {
    await this.lose('exit', async (instance) => {
      this.workload.release(instance);
      await this.cluster.stop(instance);
    });
  }

  async crash(): Promise<void> {
    await this.lose('crash', async (instance) => {
      instance.crash();
      this.workload.onCrash(instance);
    });
  }

  async outage(): Promise<void> {
    await this.partition(this.pick(this.live));
  }

  /** Loses the response to the start of a job. The other instances rewrite its row during the partition that follows. */
  async loseStart(job: OneOffJob): Promise<void> {
    const { live } = this;
    const instance = this.pick(live);
    await this.replace(job, Date.now() + 1_000);
    await this.pass(999);
    // Its poll and its write each take one request, or two on a document server. The others come too late.
    const lostMs = Date.now() + this.random.pick([1.5, 1.5, 2.5]) * LATENCY_MS;
    for (const { network } of live)
      network.conditions = (message) => (message === 'request' ? 6 * LATENCY_MS : 0);
    instance.network.conditions = (message) =>
      message === 'request' ? LATENCY_MS : Date.now() > lostMs ? 'lost' : 0;
    await this.pass(5 * LATENCY_MS);
    for (const { network } of live) network.conditions = undefined;
    await this.partition(instance);
    await this.pass(RESEND_MS);
    const records = await this.cluster.finish(this.console.jobs.runs(job.name));
    this.phantoms.push(...phantomViolationsOf(records, instance.name, this.seen));
  }

  private async partition(instance: Instance): Promise<void> {
    const ms = this.random.integer(500, 25_000);
    this.seen.note(`partition of ${instance.name} for ${ms} ms`);
    this.seen.disturbances.push({
      fromMs: Date.now(),
      toMs: Date.now() + ms + 3_400,
      instances: [instance.name],
    });
    instance.cut('before');
    await this.pass(ms);
    instance.heal();
  }

  private async lose(title: string, end: (instance: Instance) => Promise<void>): Promise<void> {
    const instance = this.pick(this.live);
    this.seen.note(`${title} ${instance.name}`);
    this.live = this.live.filter((one) => one !== instance);
    await end(instance);
    if (this.live.length === 0) await this.deploy();
  }

  private async replace({ name, options, versions }: OneOffJob, atMs: number): Promise<void> {
    const data = ++this.lastData;
    const fromMs = Date.now();
    await this.act(`schedule ${name} at ${timeOf(atMs)} with data ${data}`, (jobs) =>
      jobs.schedule(name, { handler, at: atMs, data, ...options }),
    );
    endNow(versions);
    versions.push({ atMs, data, fromMs, toMs: Infinity });
  }

  private jobOf(name: string): OneOffJob {
    const { random } = this;
    const retry = { retry: { times: 2, backoff: 4_000 } };
    const options = {
      overlap: random.pick(['allow', 'skip', 'skip', 'queue'] as const),
      ...random.pick<JobOptions>([{}, { onCrash: 'retry' }, retry, retry]),
      ...(random.chance(0.3) && { atMost: AT_MOST_MS }),
    };
    return { name, options, versions: [], pauses: [], removals: [] };
  }

  private act(title: string, action: (jobs: JobService) => Promise<void>): Promise<void> {
    this.seen.note(title);
    return this.cluster.finish(action(this.console.jobs));
  }

  private pass(ms: number): Promise<void> {
    return this.cluster.passUntil(Date.now() + ms);
  }

  private pick<T>(values: readonly T[]): T {
    return this.random.pick(values as readonly [T, ...T[]]);
  }
}

function endNow(spans: readonly { toMs: number }[]): void {
  const last = spans.at(-1);
  if (last?.toMs === Infinity) last.toMs = Date.now();
}
