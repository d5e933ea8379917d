import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { commandsSent } from './command-count.js';
import {
  idOf,
  TTL_MS,
  type Contender,
  type Contestant,
  type LockInstance,
  type ServerName,
} from './contestants/contestant.js';
import { collectGarbage } from './garbage.js';
import { monotonicMs } from './monotonic.js';
import { Replica } from './replica.js';
import type { Servers } from './server.js';
import { sum } from './stats.js';

/** `--quick`: everything is done this much less often. */
const QUICK = 10;
const QUICK_PROCESSES = 2;
const QUICK_CALLERS = 50;
const QUICK_LIMIT_MS = 1_000;

/** So long a process works before it is timed. */
const WARM_UP_MS = 2_000;
/** Of each process. Before that the engine is still compiling the hand-off, on cores that the others need. */
const FEWEST_TURNS = 2_000;
/** For those who are slow: so many times the warm-up, and no more. */
const MOST_MEETINGS = 8;

/** Until the server has done what the last discipline left to it. */
const QUIET_MS = 50;

const CLOSE_LIMIT_MS = 2_000;

/** What the disciplines are run on: the servers, and the instances and processes of all contestants. */
export class Rig {
  private readonly instances = new Map<string, Promise<LockInstance>>();
  private readonly replicas = new Map<string, Replica>();
  private readonly admin: Redis;
  /** The contestants whose locks a process has handed to its partners. */
  private readonly met = new WeakMap<Replica, ReadonlySet<Contestant>>();
  private keys = 0;

  constructor(
    private readonly servers: Servers,
    readonly quick: boolean,
  ) {
    this.admin = new Redis(servers.urlOf('redis'));
  }

  /** How often, or for how long, something is done that is usually done so often. */
  size(times: number): number {
    return this.quick ? Math.ceil(times / QUICK) : times;
  }

  /** How many callers a herd has. */
  callers(usually: number): number {
    return this.quick ? Math.min(QUICK_CALLERS, Math.max(2, this.size(usually))) : usually;
  }

  /** How long is waited for those who may never come to an end; ours do, if slowly on a busy machine. */
  limitMs(usuallyMs: number, { name }: Contestant): number {
    return this.quick && !name.startsWith('interlock') ? QUICK_LIMIT_MS : usuallyMs;
  }

  /** A key that nobody used before. */
  freshKey(): string {
    return `bench:${(this.keys++).toString(36)}`;
  }

  /** The instance that this process has of a contestant. */
  instance(contestant: Contestant): Promise<LockInstance> {
    const id = idOf(contestant);
    let instance = this.instances.get(id);
    if (!instance) {
      const url = this.servers.urlOf(contestant.server);
      instance = contestant.load().then((open) => open(url, TTL_MS));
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
   * The first, or another, process in which this contestant alone, and what it is compared with, runs. `--quick` has
   * them share it, as the crowd does: to start one takes longer than what is measured then.
   */
  replica(contestant: Contender<unknown>, number = 0): Replica {
    const { server, start, litters } = contestant;
    if (this.quick && !litters && !start) return this.replicaAt(`all ${server} ${number}`, server);
    return this.replicaAt(`${idOf(contestant)} ${number}`, server, false, start);
  }

  /** The same, when it has been up for a while. */
  async warmReplica(contestant: Contestant, number = 0): Promise<Replica> {
    return this.warm(this.replica(contestant, number), contestant);
  }

  /** Two such processes, which have handed a lock to each other for a while as well. */
  async warmPair(contestant: Contestant): Promise<readonly [Replica, Replica]> {
    const one = await this.warmReplica(contestant, 0);
    const other = await this.warmReplica(contestant, 1);
    const pair = [one, other] as const;
    await this.meet(pair, contestant);
    return pair;
  }

  /** A process for this contestant alone, and not on the core of the server, when it has been up for a while. */
  soloist(contestant: Contestant): Promise<Replica> {
    if (this.quick) return this.warmReplica(contestant);
    const { server, start } = contestant;
    return this.warm(this.replicaAt(`${idOf(contestant)} alone`, server, true, start), contestant);
  }

  /**
   * So many processes, for all contestants on a server to run in: there are too many for each to have its own. Those who litter
   * have their own all the same, because theirs are replaced all the time.
   */
  crowd(contestant: Contestant, processes: number): Replica[] {
    const { server, litters = false } = contestant;
    const owner = litters ? idOf(contestant) : `all ${server}`;
    const length = this.quick ? QUICK_PROCESSES : processes;
    return Array.from({ length }, (_, number) => this.replicaAt(`${owner} ${number}`, server));
  }

  /** The same, when they have been up for a while. */
  warmCrowd(contestant: Contestant, processes: number): Promise<Replica[]> {
    return Promise.all(this.crowd(contestant, processes).map((one) => this.warm(one, contestant)));
  }

  /** Processor time of a server so far, in ms, as the system counts it. */
  cpuMsOf(server: ServerName): number {
    return this.servers.cpuMsOf(server);
  }

  /** Does something while so many of several alike servers stand still. */
  whileFrozen<Result>(server: ServerName, many: number, work: () => Promise<Result>): Promise<Result> {
    return this.servers.whileFrozen(server, many, work);
  }

  /** Does something in a process of its own. */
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

  /** Ends a process with all that is left in it; the next one who wants it gets another. */
  async replace(replica: Replica): Promise<void> {
    for (const [name, known] of this.replicas) if (known === replica) this.replicas.delete(name);
    await replica.kill();
  }

  /** Nobody knows what somebody who failed left behind in them. */
  async replaceAll(): Promise<void> {
    await Promise.all([...this.replicas.values()].map((replica) => this.replace(replica)));
  }

  /** After each turn in which somebody waited. */
  async tidy({ litters = false }: Contestant, ...replicas: readonly Replica[]): Promise<void> {
    if (litters) await Promise.all(replicas.map((replica) => this.replace(replica)));
  }

  /** What so many cycles take in that process, all of their time: it counts on the other side too. */
  idealMs(bare: Contestant, replica: Replica, times: number): Promise<number> {
    return replica.ask('cycles', { contestant: idOf(bare), key: this.freshKey(), times });
  }

  /** Processor time of Redis so far, in ms. */
  async serverCpuMs(): Promise<number> {
    const info = await this.admin.info('cpu');
    const seconds = (name: string): number => Number(new RegExp(`^${name}:(\\S+)`, 'm').exec(info)?.[1]);
    return 1000 * (seconds('used_cpu_user') + seconds('used_cpu_sys'));
  }

  /** Before each discipline: nothing of the last one is left. */
  async quiet(): Promise<void> {
    await this.admin.flushall();
    await sleep(QUIET_MS);
    collectGarbage();
  }

  /** What somebody cannot close in time ends with this process. */
  async close(): Promise<void> {
    await Promise.all([...this.replicas.values()].map((replica) => replica.kill()));
    const closed = [...this.instances.values()].map(async (instance) => (await instance).close());
    await Promise.race([Promise.allSettled(closed), sleep(CLOSE_LIMIT_MS)]);
    this.admin.disconnect();
  }

  /** Lets a process work with the locks of a contestant for a while, unless it has. */
  async warm(replica: Replica, contestant: Contestant): Promise<Replica> {
    await replica.ask('warmUp', { contestant: idOf(contestant), forMs: this.size(WARM_UP_MS) });
    return replica;
  }

  /** Lets processes hand a lock to each other for a while, unless they have. */
  async meet(replicas: readonly Replica[], contestant: Contestant, callers = 1): Promise<void> {
    const { met } = this;
    if (replicas.every((one) => met.get(one)?.has(contestant))) return;
    for (const one of replicas) met.set(one, new Set(met.get(one)).add(contestant));
    const terms = { contestant: idOf(contestant), callers, forMs: this.size(WARM_UP_MS) };
    let turns = 0;
    for (let left = this.quick ? 1 : MOST_MEETINGS; left > 0 && turns < FEWEST_TURNS; left--) {
      const meeting = { ...terms, key: this.freshKey(), startAtMs: monotonicMs() };
      const all = await Promise.all(replicas.map((one) => one.ask('compete', meeting)));
      turns += sum(all.map(({ acquisitions }) => acquisitions)) / replicas.length;
    }
  }

  private replicaAt(name: string, server: ServerName, apart = false, start?: Contestant['start']): Replica {
    let replica = this.replicas.get(name);
    if (!replica) {
      replica = new Replica(this.servers.urlOf(server), apart, start);
      this.replicas.set(name, replica);
    }
    return replica;
  }
}
