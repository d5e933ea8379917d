/**
 * Puts one incident around each tick of a job with the default options. No row may be processed twice for a tick, and
 * unless the incident leaves doubt whether the tick has run, each row must be processed without a report.
 */
import type { Provider } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly, Locked, OncePerTick, OnJobFailed, Sharded, ShardService } from 'nestjs-interlock';
import type { JobRecord, Shard } from 'nestjs-interlock';
import { Random } from '../../simulator/random.js';
import { timeOf } from '../calendar.js';
import { Cluster, type Instance } from '../cluster.js';
import { Observations, type SimulationResult } from '../observations.js';
import { DAY_START_MS } from '../plan.js';
import { VolatileServer } from './volatile-server.js';

const KINDS = ['cron', 'leader', 'locked', 'sharded', 'registered'] as const;
const INCIDENTS = [
  'restart',
  'crash',
  'partitionAndCrash',
  'rollBack',
  'failOver',
  'recount',
  'rename',
] as const;
const PATTERN = '0 */2 * * * *';
const PERIOD_MS = 120_000;
const TICKS_PER_SEED = 8;
const ROWS = [0, 1, 2, 3, 4, 5, 6, 7];

type Kind = (typeof KINDS)[number];
/** `doubtful`: the tick may be reported instead. Undefined: the incident does not apply to this seed. */
type Verdict = 'due' | 'doubtful' | undefined;

export async function simulateLateTicks(seed: number): Promise<SimulationResult> {
  await using cluster = new Cluster(seed, { store: 'memory', phases: [DAY_START_MS + 1_300] });
  return await new Simulation(seed, cluster).run();
}

class Simulation implements Record<(typeof INCIDENTS)[number], () => Promise<Verdict>> {
  private readonly seen = new Observations();
  private readonly random: Random;
  private readonly kind: Kind;
  private readonly isNamed: boolean;
  private readonly server: VolatileServer;
  private readonly processed: { readonly tickMs: number; readonly row: number }[] = [];
  private readonly release = { name: 'Main', shards: 4 };
  private readonly violations: string[] = [];
  private live: Instance[] = [];
  private started = 0;
  private tickMs = DAY_START_MS;

  constructor(
    seed: number,
    private readonly cluster: Cluster,
  ) {
    this.random = new Random(~seed);
    this.kind = KINDS[seed % KINDS.length] as Kind;
    this.isNamed = seed % 2 === 0;
    this.server = new VolatileServer(cluster, this.isNamed);
  }

  async run(): Promise<SimulationResult> {
    const verdicts = new Map<number, Verdict>();
    this.seen.note(`a ${this.kind} job, on ${this.isNamed ? 'a volatile' : 'a durable'} server`);
    await this.deploy();
    while (verdicts.size < TICKS_PER_SEED) {
      this.tickMs += PERIOD_MS;
      await this.until(-35_000);
      if (this.live.length === 1 && this.random.chance(0.5)) await this.deploy();
      await this.until(-20_000);
      while (!verdicts.get(this.tickMs)) {
        const incident = this.random.pick(INCIDENTS);
        verdicts.set(this.tickMs, await this[incident]());
        if (verdicts.get(this.tickMs)) this.seen.note(`the ${incident} is over`);
      }
    }
    await this.until(PERIOD_MS - 1_000);
    const violations = [...verdicts].flatMap(([tickMs, verdict]) =>
      [...this.check(tickMs, verdict)].map((problem) => `${timeOf(tickMs)} ${problem}`),
    );
    return { violations: [...this.violations, ...violations], trace: [...this.seen.trace] };
  }

  async restart(): Promise<Verdict> {
    await this.before();
    await this.stop(...this.live);
    await this.after(60_000);
    await this.deploy();
    if (this.random.chance(0.5)) await this.deploy();
    return 'due';
  }

  /** The oldest instance is usually the leader. */
  async crash(): Promise<Verdict> {
    await this.before();
    this.kill(this.live[0] as Instance);
    await this.after(30_000);
    if (this.live.length === 0) await this.deploy();
    return 'due';
  }

  /** The only instance still has its lock at the tick, but cannot record a run. */
  async partitionAndCrash(): Promise<Verdict> {
    const [instance] = this.live;
    if (!instance || this.live.length > 1) return undefined;
    await this.until(-this.random.integer(100, 2_000));
    instance.cut('hang');
    await this.until(this.random.integer(2_000, 8_000));
    this.kill(instance);
    await this.deploy();
    return 'due';
  }

  /** The server returns with a snapshot from before the tick. A new instance sees that only if the server is named. */
  async rollBack(): Promise<Verdict> {
    if (!this.isNamed && this.live.length === 1) return undefined;
    await this.before();
    this.server.save();
    await this.until(this.random.integer(4_000, 30_000));
    await this.stop(...(this.isNamed ? this.live : this.live.slice(0, 1)));
    this.server.rollBack();
    await this.until(35_000);
    if (this.live.length === 0) await this.deploy();
    return 'doubtful';
  }

  /** A failover loses the record of the tick before the other instance has read it, and the first one does not return. */
  async failOver(): Promise<Verdict> {
    const [first, second] = this.live;
    if (!first || !second || this.kind === 'sharded') return undefined;
    await this.until(-10);
    this.server.save();
    await this.until(10);
    this.kill(first);
    second.cut('before');
    this.server.rollBack();
    await this.until(this.random.integer(6_000, 30_000));
    second.heal();
    return 'doubtful';
  }

  async recount(): Promise<Verdict> {
    if (this.kind !== 'sharded') return undefined;
    this.release.shards = 12 - this.release.shards;
    // The shards of a crashed owner may be left when the last instance with their count exits.
    const hasCrash = this.live.length > 1 && this.random.chance(0.6);
    if (hasCrash) await this.until(-4_000).then(() => this.kill(this.live[0] as Instance));
    await this.rollOut();
    return hasCrash ? 'doubtful' : 'due';
  }

  /** The old leader may run the tick under the old name. */
  async rename(): Promise<Verdict> {
    if (this.kind !== 'leader') return undefined;
    this.release.name = `Main${this.started}`;
    await this.rollOut();
    return 'doubtful';
  }

  private *check(tickMs: number, verdict: Verdict): Generator<string> {
    const counts = ROWS.map(
      (row) => this.processed.filter((one) => one.tickMs === tickMs && one.row === row).length,
    );
    const isReported = this.seen.alerts.some(({ tick }) => tick.getTime() === tickMs);
    if (counts.some((count) => count > 1)) yield 'ran twice';
    if (verdict === 'due' && counts.includes(0)) yield 'did not run late';
    else if (verdict === 'due' && isReported) yield 'ran and was reported';
    else if (counts.includes(0) && !isReported) yield 'was lost';
  }

  private async rollOut(): Promise<void> {
    const old = this.live.slice();
    await this.before();
    await this.deploy();
    await this.until(this.random.integer(-3_000, 20_000));
    if (this.kind === 'sharded') this.checkOwners();
    await this.stop(...old);
  }

  private checkOwners(): void {
    const owned = this.live.flatMap(({ app }) => app.get(ShardService).owned('main'));
    const isShared = (row: number): boolean => owned.filter(({ index, of }) => row % of === index).length > 1;
    if (ROWS.some(isShared)) this.violations.push(`${timeOf(Date.now())} a row has two owners`);
  }

  private async deploy(): Promise<void> {
    const name = `instance-${++this.started}`;
    this.seen.note(`deploy ${name} ${JSON.stringify(this.release)}`);
    const instance = await this.cluster.start(name, (one) => this.providersOf(one));
    this.live.push(instance);
    if (this.kind !== 'registered') return;
    const schedule = { cron: PATTERN, timeZone: 'UTC' };
    await this.cluster.finish(instance.jobs.register('main', schedule, async () => this.work(instance)));
  }

  private providersOf(instance: Instance): Provider[] {
    const { seen, kind, release } = this;
    const work = (shards?: readonly Shard[]): void =>
      this.work(instance, kind === 'sharded' ? shards : undefined);
    class Alerts {
      @OnJobFailed()
      alert(record: JobRecord): void {
        if (instance.state !== 'crashed') seen.addAlert(record);
      }
    }
    if (kind === 'registered') return [Alerts];
    const guards = {
      cron: () => OncePerTick(),
      leader: () => LeaderOnly(),
      locked: () => Locked('main'),
      sharded: () => Sharded({ group: 'main', shards: release.shards }) as MethodDecorator,
    };
    class Job {
      async run(shards?: readonly Shard[]): Promise<void> {
        work(shards);
      }
    }
    Object.defineProperty(Job, 'name', { value: release.name });
    const method = Object.getOwnPropertyDescriptor(Job.prototype, 'run');
    const decorators = [Cron(PATTERN, { timeZone: 'UTC' }), guards[kind]()];
    Object.defineProperty(Job.prototype, 'run', Reflect.decorate(decorators, Job.prototype, 'run', method));
    return [Alerts, Job];
  }

  private work({ name, state, jobs }: Instance, shards?: readonly Shard[]): void {
    if (state === 'crashed') return;
    const tickMs = Number(jobs.current?.tick);
    const rows = ROWS.filter((row) => shards?.some(({ index, of }) => row % of === index) ?? true);
    this.seen.note(`${timeOf(tickMs)} processes ${rows.join()} on ${name}`);
    this.processed.push(...rows.map((row) => ({ tickMs, row })));
  }

  private async stop(...instances: readonly Instance[]): Promise<void> {
    this.seen.note(`exit ${instances.map(({ name }) => name).join(' ')}`);
    this.live = this.live.filter((one) => !instances.includes(one));
    await this.cluster.stop(...instances);
  }

  private kill(instance: Instance): void {
    this.seen.note(`crash ${instance.name}`);
    this.live = this.live.filter((one) => one !== instance);
    instance.crash();
  }

  private before(): Promise<void> {
    return this.until(-this.random.integer(100, 12_000));
  }

  private after(maxMs: number): Promise<void> {
    return this.until(this.random.integer(100, maxMs));
  }

  /** @param offsetMs from the current tick */
  private until(offsetMs: number): Promise<void> {
    return this.cluster.passUntil(this.tickMs + offsetMs);
  }
}
