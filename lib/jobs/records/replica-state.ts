import { ascii } from './ascii.js';

/** A replica that is not heard of for so long is taken for dead; it tells every third of that that it lives. */
export const REPLICA_TTL_MS = 10_000;
/** So long it is known that there was one. */
const REMEMBERED_MS = 60_000;

/** What is written into the log of the replicas, as JSON; as for jobs, what is not known is passed over. */
export type ReplicaEntry =
  /** It lives. With the jobs that it has the first time, and when it is not known any more. */
  | {
      readonly type: 'alive';
      readonly replica: string;
      readonly jobs?: readonly string[];
      /** That of its application, beside the jobs. */
      readonly version?: string;
      /** When it first joined, in case it has been forgotten since. */
      readonly sinceMs?: number;
    }
  | { readonly type: 'gone'; readonly replica: string };

interface Replica {
  readonly seenMs: number;
  /** Those who have the same jobs share the list of them. */
  readonly set: number;
  /** When it was heard of first; an older release forgets that, and the version. */
  readonly sinceMs?: number;
  readonly version?: string;
}

/** A replica, for people. */
export interface ReplicaNote {
  readonly replica: string;
  readonly seenMs: number;
  readonly sinceMs?: number;
  readonly version?: string;
}

interface Facts {
  replicas: Record<string, Replica>;
  sets: (readonly string[])[];
}

/** Which processes live, by what they say and by the server's time. */
export class ReplicaState {
  private readonly facts: Facts;
  private readonly indexes = new WeakMap<readonly string[], ReadonlySet<string>>();

  constructor(base: string | undefined) {
    this.facts = base === undefined ? { replicas: {}, sets: [] } : (JSON.parse(base) as Facts);
  }

  get base(): string {
    return ascii(this.facts);
  }

  isLive(replica: string, nowMs: number): boolean {
    const seenMs = this.facts.replicas[replica]?.seenMs ?? -Infinity;
    return nowMs - seenMs <= REPLICA_TTL_MS;
  }

  /** Else it has to say once more which jobs it has. */
  knows(replica: string, version?: string): boolean {
    const known = this.facts.replicas[replica];
    return known !== undefined && known.version === version;
  }

  /** All that are remembered. */
  get all(): readonly ReplicaNote[] {
    return Object.entries(this.facts.replicas).map(([replica, note]) => ({ replica, ...note }));
  }

  /** The live replicas that have a job, in the order in which they joined. */
  with(job: string, nowMs: number): readonly string[] {
    const { replicas, sets } = this.facts;
    return Object.entries(replicas)
      .filter(([name, { set }]) => this.isLive(name, nowMs) && this.indexOf(sets[set] ?? []).has(job))
      .sort(([, a], [, b]) => (a.sinceMs ?? 0) - (b.sinceMs ?? 0))
      .map(([name]) => name);
  }

  apply(atMs: number, entry: ReplicaEntry): void {
    const { facts } = this;
    const { replica } = entry;
    if (entry.type === 'gone') delete facts.replicas[replica];
    if (entry.type !== 'alive') return;
    const known = facts.replicas[replica];
    const set = entry.jobs ? this.setOf(entry.jobs) : known?.set;
    // forgotten meanwhile: it will say it again
    if (set === undefined) return;
    const { version = known?.version } = entry;
    facts.replicas[replica] = {
      ...(known ?? { sinceMs: entry.sinceMs ?? atMs }),
      seenMs: atMs,
      set,
      ...(version !== undefined && { version }),
    };
    if (entry.jobs) this.forget(atMs);
  }

  private indexOf(jobs: readonly string[]): ReadonlySet<string> {
    const index = this.indexes.get(jobs) ?? new Set(jobs);
    this.indexes.set(jobs, index);
    return index;
  }

  private setOf(jobs: readonly string[]): number {
    const { sets } = this.facts;
    const text = jobs.join('\n');
    const at = sets.findIndex((set) => set.join('\n') === text);
    return at < 0 ? sets.push(jobs) - 1 : at;
  }

  /** Whenever one comes, those that have long gone. */
  private forget(nowMs: number): void {
    const { facts } = this;
    const living = Object.entries(facts.replicas).filter(([, { seenMs }]) => nowMs - seenMs <= REMEMBERED_MS);
    const used = [...new Set(living.map(([, { set }]) => set))];
    facts.sets = used.map((set) => facts.sets[set] ?? []);
    facts.replicas = Object.fromEntries(
      living.map(([name, replica]) => [name, { ...replica, set: used.indexOf(replica.set) }]),
    );
  }
}
