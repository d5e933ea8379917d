/** Nest applications that share a memory server and a manual clock, which also drives `Date` and the scheduler. */
import type { INestApplication, Provider, Type } from '@nestjs/common';
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { JobService, LockModule, LockService } from 'nestjs-interlock';
import { faulty, ManualClock, type FaultyBackend } from 'nestjs-interlock/testing';
import { memory, MemoryServer } from '../../../lib/backends/memory/index.js';
import type { Clock, Timer } from '../../../lib/common/time/clock.js';
import type { MemoryLink } from '../../../lib/spi/server-link.js';
import { Random } from '../simulator/random.js';
import { WallClock } from '../../support/wall-clock.js';
import { partitionable } from '../../jobs/support/partitionable.js';
import { SimulatedDocuments } from '../../jobs/support/simulated-documents.js';
import { Network, type Message } from './network.js';
import type { Plan } from './plan.js';

const STEP_MS = 50;
/** The number of times that pending callbacks run before an operation is taken to wait for a timer. */
const SETTLING_ROUNDS = 10;
const MAX_OPERATION_MS = 60_000;

/** One process. After a crash, it neither reaches the server nor gets its timers. */
export class Instance implements Clock {
  app!: INestApplication;
  state: 'live' | 'closing' | 'crashed' = 'live';
  isCut = false;
  private readonly overdue: (() => void)[] = [];

  constructor(
    readonly name: string,
    private readonly clock: ManualClock,
    private readonly backend: FaultyBackend,
    readonly network: Network,
  ) {}

  get jobs(): JobService {
    return this.app.get(JobService);
  }

  get locks(): LockService {
    return this.app.get(LockService);
  }

  now(): number {
    return this.clock.now();
  }

  setTimer(callback: () => void, delayMs: number): Timer {
    return this.clock.setTimer(
      () => (this.state === 'crashed' ? this.overdue.push(callback) : callback()),
      delayMs,
    );
  }

  /** Carries a message of the document server. */
  travel(message: Message): Promise<void> | undefined {
    return this.network.travel(message, 'records');
  }

  /** @param fault whether lock requests are refused or get no response */
  cut(fault: 'before' | 'hang'): void {
    this.isCut = true;
    this.backend.plan = () => fault;
  }

  heal(): void {
    this.isCut = false;
    this.backend.plan = [];
  }

  crash(): void {
    this.state = 'crashed';
    this.cut('hang');
    const registry = this.app.get(SchedulerRegistry);
    for (const timer of registry.getCronJobs().values()) void timer.stop();
    for (const name of registry.getIntervals()) registry.deleteInterval(name);
  }

  /** Also releases the resources of a crashed instance. */
  close(): Promise<void> {
    this.state = 'closing';
    this.heal();
    for (const callback of this.overdue.splice(0)) callback();
    return this.app.close();
  }
}

/** The configuration of every instance. */
export interface ClusterSettings {
  /** Imports `ScheduleModule` before `LockModule`, so that its timers start first. */
  readonly isSchedulerFirst?: boolean;
  /** Modules that are imported between those two. */
  readonly importedBetween?: readonly Type[];
  readonly shutdownTimeout?: string;
  readonly leadership?: { readonly address: string };
  readonly failoverTime?: string;
  readonly records?: boolean;
}

export class Cluster implements AsyncDisposable {
  private readonly clock: ManualClock;
  readonly server: MemoryServer;
  readonly documents: SimulatedDocuments | undefined;
  private readonly wall: WallClock;
  private readonly open = new Set<Instance>();
  private readonly realTimers = { setTimeout, setInterval, clearTimeout, clearInterval };
  private readonly realRandom = Math.random;
  private readonly seededRandom: () => number;

  constructor(
    seed: number,
    { store, phases: [startMs] }: Pick<Plan, 'store' | 'phases'>,
    private readonly settings: ClusterSettings = {},
  ) {
    const clock = new ManualClock(startMs);
    const now = (): number => Math.floor(clock.now());
    this.clock = clock;
    this.server = new MemoryServer({ clock });
    this.documents = store === 'documents' ? new SimulatedDocuments(now) : undefined;
    this.wall = Object.defineProperty(new WallClock(startMs), 'nowMs', { get: now });
    const random = new Random(seed);
    Math.random = this.seededRandom = () => random.next();
    Object.assign(globalThis, timersOn(clock));
  }

  async start(name: string, providersOf: (instance: Instance) => Provider[]): Promise<Instance> {
    const { server, documents } = this;
    const network = new Network(this.clock);
    const backend = faulty(network.connect(memory({ server })));
    const instance = new Instance(name, this.clock, backend, network);
    const { link, traits } = backend;
    Object.assign(backend, {
      link: () =>
        documents?.link(instance) ?? { ...partitionable(link?.() as MemoryLink, instance), network },
      traits: documents ? { ...traits, name: 'etcd' } : traits,
    });
    // Nest takes ids from `uid`, whose shared buffer is refilled at times that depend on earlier simulations
    Math.random = this.realRandom;
    const { isSchedulerFirst, importedBetween = [], ...settings } = this.settings;
    const imports = [
      LockModule.forRoot({ backend, clock: instance, identity: name, ...settings }),
      ...importedBetween,
      ScheduleModule.forRoot(),
    ];
    const module = await Test.createTestingModule({
      imports: isSchedulerFirst ? imports.toReversed() : imports,
      providers: providersOf(instance),
    }).compile();
    instance.app = module.createNestApplication({ logger: false });
    Math.random = this.seededRandom;
    await instance.app.init();
    this.open.add(instance);
    // loads the code of admin actions, which takes real time
    await instance.jobs.list();
    await this.clock.settle();
    return instance;
  }

  async stop(...instances: readonly Instance[]): Promise<void> {
    for (const instance of instances) this.open.delete(instance);
    await this.finish(Promise.all(instances.map((instance) => instance.close())));
  }

  passUntil(ms: number): Promise<void> {
    return this.clock.jumpTo(Math.max(ms, this.clock.now()));
  }

  /** Blocks the event loop of every instance. The timers that become due fire afterwards, in the order of their times. */
  block(ms: number): void {
    this.clock.skip(ms);
  }

  /** Awaits an operation, and advances the clock if it waits for a timer. */
  async finish<T>(operation: Promise<T>): Promise<T> {
    const progress = { isSettled: false };
    void Promise.allSettled([operation]).then(() => (progress.isSettled = true));
    for (let round = 0; round < SETTLING_ROUNDS && !progress.isSettled; round++) await this.clock.settle();
    for (let waitedMs = 0; !progress.isSettled; waitedMs += STEP_MS) {
      if (waitedMs > MAX_OPERATION_MS) throw new Error(`An operation did not end within ${waitedMs} ms.`);
      await this.clock.advance(STEP_MS);
    }
    return operation;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.stop(...this.open);
    } finally {
      Object.assign(globalThis, this.realTimers);
      Math.random = this.realRandom;
      this.wall[Symbol.dispose]();
    }
  }
}

/** The global timer functions, as far as `cron` and `@nestjs/schedule` use them. */
function timersOn(clock: ManualClock): object {
  const clear = (timer: Timer | undefined): void => timer?.clear();
  const setInterval = (callback: () => void, periodMs: number): Timer => {
    const repeat = (): void => {
      timer = clock.setTimer(repeat, periodMs);
      callback();
    };
    let timer = clock.setTimer(repeat, periodMs);
    return { clear: () => timer.clear() };
  };
  return { setTimeout: clock.setTimer.bind(clock), setInterval, clearTimeout: clear, clearInterval: clear };
}
