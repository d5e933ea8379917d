import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { commandsSent } from '../meters/command-count.js';
import {
  idOf,
  TTL_MS,
  type Library,
  type LockLibrary,
  type LockInstance,
  type ServerName,
} from '../libraries/library.js';
import { collectGarbage } from '../meters/garbage.js';
import { monotonicMs } from '../meters/monotonic.js';
import { Replica } from './replica.js';
import type { Servers } from './servers.js';
import { sum } from '../meters/stats.js';

/** The factor by which `--quick` shrinks workloads. */
const QUICK = 10;
const QUICK_PROCESSES = 2;
const QUICK_CALLERS = 50;
const QUICK_LIMIT_MS = 1_000;

const WARM_UP_MS = 2_000;
/** Per process. With fewer, the JIT compiler is still using cores during the measurement. */
const MIN_WARM_UP_HANDOFFS = 2_000;
/** Limits the warm-up of slow libraries. */
const MAX_WARM_UP_ROUNDS = 8;

/** Lets the server finish the previous scenario's work. */
const QUIET_MS = 50;

const CLOSE_LIMIT_MS = 2_000;

/** Provides scenarios with servers, clients and worker processes. */
export class Rig {
  private readonly instances = new Map<string, Promise<LockInstance>>();
  private readonly replicas = new Map<string, Replica>();
  private readonly admin: Redis;
  /** The libraries whose handoff each worker has warmed up. */
  private readonly met = new WeakMap<Replica, ReadonlySet<LockLibrary>>();
  private keys = 0;

  constructor(
    private readonly servers: Servers,
    readonly quick: boolean,
  ) {
    this.admin = new Redis(servers.urlOf('redis'));
  }

  /** Scales a count or duration for `--quick`. */
  size(times: number): number {
    return this.quick ? Math.ceil(times / QUICK) : times;
  }

  /** Scales a number of contending callers for `--quick`. */
  callers(usually: number): number {
    return this.quick ? Math.min(QUICK_CALLERS, Math.max(2, this.size(usually))) : usually;
  }

  /** Shortens the timeout under `--quick` for other libraries, which may never finish. */
  limitMs(usuallyMs: number, { name }: LockLibrary): number {
    return this.quick && !name.startsWith('interlock') ? QUICK_LIMIT_MS : usuallyMs;
  }

  urlOf(server: ServerName): string {
    return this.servers.urlOf(server);
  }

  freshKey(): string {
    return `bench:${(this.keys++).toString(36)}`;
  }

  /** Returns this process's client of a library. */
  instance(library: LockLibrary): Promise<LockInstance> {
    const id = idOf(library);
    let instance = this.instances.get(id);
    if (!instance) {
      const url = this.servers.urlOf(library.server);
      instance = library.load().then((open) => open(url, TTL_MS));
      this.instances.set(id, instance);
    }
    return instance;
  }

  /** Counts the commands that this process sends to the server, until the result is called. */
  countCalls(): () => number {
    const before = commandsSent();
    return () => commandsSent() - before;
  }

  /**
   * Returns a worker reserved for this library and its baseline. `--quick` shares workers, because starting one takes
   * longer than the measurement.
   */
  replica(library: Omit<Library<unknown>, 'load'>, number = 0): Replica {
    const { server, start, leaksTimers } = library;
    if (this.quick && !leaksTimers && !start) return this.replicaAt(`all ${server} ${number}`, server);
    return this.replicaAt(`${idOf(library)} ${number}`, server, false, start);
  }

  /** Returns such a worker after its warm-up. */
  async warmReplica(library: LockLibrary, number = 0): Promise<Replica> {
    return this.warm(this.replica(library, number), library);
  }

  /** Returns two workers that have also warmed up their handoff. */
  async warmPair(library: LockLibrary): Promise<readonly [Replica, Replica]> {
    const one = await this.warmReplica(library, 0);
    const other = await this.warmReplica(library, 1);
    const pair = [one, other] as const;
    await this.warmHandoff(pair, library);
    return pair;
  }

  /** Returns a warm worker for this library alone, kept off the server's core. */
  pinnedReplica(library: LockLibrary): Promise<Replica> {
    if (this.quick) return this.warmReplica(library);
    const { server, start } = library;
    return this.warm(this.replicaAt(`${idOf(library)} alone`, server, true, start), library);
  }

  /**
   * Returns workers shared by all libraries on a server, since there are too many for each to have its own. A library
   * that leaks timers gets its own, because they are replaced after each sample.
   */
  sharedReplicas(library: LockLibrary, processes: number): Replica[] {
    const { server, leaksTimers = false } = library;
    const owner = leaksTimers ? idOf(library) : `all ${server}`;
    const length = this.quick ? QUICK_PROCESSES : processes;
    return Array.from({ length }, (_, number) => this.replicaAt(`${owner} ${number}`, server));
  }

  /** Returns such workers after their warm-up. */
  warmSharedReplicas(library: LockLibrary, processes: number): Promise<Replica[]> {
    return Promise.all(this.sharedReplicas(library, processes).map((one) => this.warm(one, library)));
  }

  /** A server's CPU time so far, as the operating system counts it. */
  cpuMsOf(server: ServerName): number {
    return this.servers.cpuMsOf(server);
  }

  /** Runs `work` while some nodes are paused. */
  whileFrozen<Result>(server: ServerName, many: number, work: () => Promise<Result>): Promise<Result> {
    return this.servers.whileFrozen(server, many, work);
  }

  /** Runs `work` with a new worker. */
  async inFreshReplica<Result>(
    work: (replica: Replica) => Promise<Result>,
    server: ServerName = 'redis',
  ): Promise<Result> {
    const replica = new Replica(this.servers.urlOf(server));
    try {
      return await work(replica);
    } finally {
      await replica.kill();
    }
  }

  /** Kills a worker; a new one starts on demand. */
  async replace(replica: Replica): Promise<void> {
    for (const [name, known] of this.replicas) if (known === replica) this.replicas.delete(name);
    await replica.kill();
  }

  /** Call after a failure, which leaves workers in an unknown state. */
  async replaceAll(): Promise<void> {
    await Promise.all([...this.replicas.values()].map((replica) => this.replace(replica)));
  }

  /** Call after each contended sample. */
  async replaceIfLeaking(
    { leaksTimers = false }: LockLibrary,
    ...replicas: readonly Replica[]
  ): Promise<void> {
    if (leaksTimers) await Promise.all(replicas.map((replica) => this.replace(replica)));
  }

  /** The total time of that many uncontended baseline cycles in the worker. */
  idealMs(bare: LockLibrary, replica: Replica, times: number): Promise<number> {
    return replica.run('cycles', { library: idOf(bare), key: this.freshKey(), times });
  }

  /** Processor time of Redis so far, in ms. */
  async serverCpuMs(): Promise<number> {
    const info = await this.admin.info('cpu');
    const seconds = (name: string): number => Number(new RegExp(`^${name}:(\\S+)`, 'm').exec(info)?.[1]);
    return 1000 * (seconds('used_cpu_user') + seconds('used_cpu_sys'));
  }

  /** Removes the state of the previous scenario. */
  async reset(): Promise<void> {
    await this.admin.flushall();
    await sleep(QUIET_MS);
    collectGarbage();
  }

  /** Clients that do not close in time end with this process. */
  async close(): Promise<void> {
    await Promise.all([...this.replicas.values()].map((replica) => replica.kill()));
    const closed = [...this.instances.values()].map(async (instance) => (await instance).close());
    await Promise.race([Promise.allSettled(closed), sleep(CLOSE_LIMIT_MS)]);
    this.admin.disconnect();
  }

  /** Warms up a library in a worker, once. */
  async warm(replica: Replica, library: LockLibrary): Promise<Replica> {
    await replica.run('warmUp', { library: idOf(library), forMs: this.size(WARM_UP_MS) });
    return replica;
  }

  /** Warms up the handoff between workers, once. */
  async warmHandoff(replicas: readonly Replica[], library: LockLibrary, callers = 1): Promise<void> {
    const { met } = this;
    if (replicas.every((one) => met.get(one)?.has(library))) return;
    for (const one of replicas) met.set(one, new Set(met.get(one)).add(library));
    const terms = { library: idOf(library), callers, forMs: this.size(WARM_UP_MS) };
    let turns = 0;
    for (let left = this.quick ? 1 : MAX_WARM_UP_ROUNDS; left > 0 && turns < MIN_WARM_UP_HANDOFFS; left--) {
      const meeting = { ...terms, key: this.freshKey(), startAtMs: monotonicMs() };
      const all = await Promise.all(replicas.map((one) => one.run('compete', meeting)));
      turns += sum(all.map(({ acquisitions }) => acquisitions)) / replicas.length;
    }
  }

  private replicaAt(name: string, server: ServerName, apart = false, start?: LockLibrary['start']): Replica {
    let replica = this.replicas.get(name);
    if (!replica) {
      replica = new Replica(this.servers.urlOf(server), apart, start);
      this.replicas.set(name, replica);
    }
    return replica;
  }
}
