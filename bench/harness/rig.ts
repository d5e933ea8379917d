import { Redis } from 'ioredis';
import { idOf, type LockLibrary, type ServerName } from '../libraries/library.js';
import { monotonicMs } from '../meters/monotonic.js';
import { Replica } from './replica.js';
import type { Servers } from './servers.js';
import { sum } from '../meters/stats.js';

/** The factor by which `--quick` shrinks workloads. */
const QUICK = 10;
const QUICK_PROCESSES = 2;

const WARM_UP_MS = 1_000;
/** Per process. With fewer, the JIT compiler is still using cores during the measurement. */
const MIN_WARM_UP_HANDOFFS = 2_000;
/** Limits the warm-up of slow libraries. */
const MAX_WARM_UP_ROUNDS = 3;

/** Provides scenarios with servers and worker processes. */
export class Rig {
  private readonly replicas = new Map<string, Replica>();
  private readonly admins = new Map<ServerName, Redis>();
  /** The libraries whose handoff each worker has warmed up. */
  private readonly met = new WeakMap<Replica, ReadonlySet<LockLibrary>>();
  private keys = 0;

  constructor(
    private readonly servers: Servers,
    readonly quick: boolean,
  ) {}

  /** Scales a count or duration for `--quick`. */
  size(times: number): number {
    return this.quick ? Math.ceil(times / QUICK) : times;
  }

  urlOf(server: ServerName): string {
    return this.servers.urlOf(server);
  }

  freshKey(): string {
    return `bench:${(this.keys++).toString(36)}`;
  }

  /** Returns a worker reserved for this library. */
  replica(library: Pick<LockLibrary, 'name' | 'server'>, number = 0): Replica {
    return this.replicaAt(`${idOf(library)} ${number}`, library.server);
  }

  /** Returns two workers that have also warmed up their handoff. */
  async warmPair(library: LockLibrary): Promise<readonly [Replica, Replica]> {
    const pair = [this.replica(library, 0), this.replica(library, 1)] as const;
    await Promise.all(pair.map((one) => this.warm(one, library)));
    await this.warmHandoff(pair, library);
    return pair;
  }

  /** Returns a worker for this library alone, kept off the server's core. */
  pinnedReplica(library: LockLibrary): Replica {
    return this.replicaAt(`${idOf(library)} alone`, library.server, true);
  }

  /** Returns workers shared by all libraries on a server, since there are too many for each to have its own. */
  sharedReplicas({ server }: LockLibrary, processes: number): Replica[] {
    const length = this.quick ? QUICK_PROCESSES : processes;
    return Array.from({ length }, (_, number) => this.replicaAt(`all ${server} ${number}`, server));
  }

  /** Returns such workers after their warm-up. */
  warmSharedReplicas(library: LockLibrary, processes: number): Promise<Replica[]> {
    return Promise.all(this.sharedReplicas(library, processes).map((one) => this.warm(one, library)));
  }

  /** A server's CPU time so far, as the operating system counts it. */
  cpuMsOf(server: ServerName): number {
    return this.servers.cpuMsOf(server);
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

  /** The CPU time of a Redis primary so far, in ms. Its own count is finer than that of `cpuMsOf`. */
  async redisCpuMs(server: ServerName): Promise<number> {
    const admin = this.admins.get(server) ?? new Redis(this.urlOf(server));
    this.admins.set(server, admin);
    const info = await admin.info('cpu');
    const seconds = (name: string): number => Number(new RegExp(`^${name}:(\\S+)`, 'm').exec(info)?.[1]);
    return 1000 * (seconds('used_cpu_user') + seconds('used_cpu_sys'));
  }

  async close(): Promise<void> {
    await this.replaceAll();
    for (const admin of this.admins.values()) admin.disconnect();
  }

  /** Warms up a library in a worker, once. */
  async warm(replica: Replica, library: LockLibrary): Promise<Replica> {
    await replica.run('warmUp', { library: idOf(library), forMs: this.size(WARM_UP_MS) });
    return replica;
  }

  /** Warms up the handoff between workers, once. */
  private async warmHandoff(replicas: readonly Replica[], library: LockLibrary): Promise<void> {
    const { met } = this;
    if (replicas.every((one) => met.get(one)?.has(library))) return;
    for (const one of replicas) met.set(one, new Set(met.get(one)).add(library));
    const terms = { library: idOf(library), forMs: this.size(WARM_UP_MS) };
    let turns = 0;
    for (let left = this.quick ? 1 : MAX_WARM_UP_ROUNDS; left > 0 && turns < MIN_WARM_UP_HANDOFFS; left--) {
      const meeting = { ...terms, key: this.freshKey(), startAtMs: monotonicMs() };
      const all = await Promise.all(replicas.map((one) => one.run('compete', meeting)));
      turns += sum(all.map(({ acquisitions }) => acquisitions)) / replicas.length;
    }
  }

  private replicaAt(name: string, server: ServerName, apart = false): Replica {
    let replica = this.replicas.get(name);
    if (!replica) {
      replica = new Replica(this.servers.urlOf(server), apart);
      this.replicas.set(name, replica);
    }
    return replica;
  }
}
