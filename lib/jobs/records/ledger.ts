import type { ServerAccess } from '../../core/server-access.js';
import { canonicalKey } from '../../seam/key.js';
import { ascii } from './ascii.js';
import type { JobEntry } from './job-entry.js';
import { JobState } from './job-state.js';
import { JOURNAL_KINDS } from '../journal-kinds.js';
import { journalAt } from './journal-at.js';
import type { Answer, Journal, Mark, Page, Post } from './journal.js';
import { ReplicaState, type ReplicaEntry } from './replica-state.js';

/** No job is called so: names of logs have no space, and what they stand for is told apart by this. */
const REPLICAS = '~replicas';
/** Entries behind a base that are longer than this together are made a part of it. */
const LONG_TAIL = 4_000;

interface State {
  apply(atMs: number, entry: JobEntry | ReplicaEntry): void;
  readonly base: string;
}

/** One log as far as this process knows it. */
interface Known<S> {
  mark: Mark;
  state: S;
  /** How its entries begin: after the server has lost all, others stand there. */
  head: string;
  /** How many requests had been sent when it was heard of last. */
  heardNth: number;
}

/** Of the entries that show whether it is still the same log. */
const HEAD_LENGTH = 40;

/** What this process knows of the records, and how it adds to them. */
export class Ledger {
  private readonly jobs = new Map<string, Known<JobState>>();
  private readonly fleet = unheard(REPLICAS, new ReplicaState(undefined));
  private sent = 0;
  private opening: Promise<Journal> | undefined;
  /** The server's time when it last answered, and ours. */
  private heard = { serverMs: 0, clockMs: 0 };

  constructor(private readonly access: ServerAccess) {}

  /**
   * @throws LockConfigurationError when no records can be kept beside these locks
   * @throws LockUnavailableError when the server cannot be used
   */
  open(): Promise<Journal> {
    this.opening ??= this.access
      .link('Job records', JOURNAL_KINDS)
      .then((link) => journalAt(link, this.access.settings.prefix));
    this.opening.catch(() => (this.opening = undefined));
    return this.opening;
  }

  /** By the server's clock, as far as that is known. */
  get nowMs(): number {
    return this.heard.serverMs + this.access.settings.clock.now() - this.heard.clockMs;
  }

  /** Whether the server has answered, and told its time by that. */
  get hasHeard(): boolean {
    return this.heard.serverMs > 0;
  }

  get replicas(): ReplicaState {
    return this.fleet.state;
  }

  /** Every job that is known here. */
  get states(): readonly JobState[] {
    return [...this.jobs.values()].map(({ state }) => state);
  }

  job(name: string): JobState {
    return this.knownOf(name).state;
  }

  /** @throws LockUnavailableError; the entry may have been added all the same, and may be added again */
  async add(job: string, entry: JobEntry): Promise<JobState> {
    const known = this.knownOf(job);
    await this.exchange(`record ${entry.type} of the job ${job}`, postOf(known, entry), []);
    return known.state;
  }

  /** Tells that a replica lives, or is gone, and hears what is new about some jobs. */
  async tell(entry: ReplicaEntry, jobs: readonly string[]): Promise<void> {
    const marks = jobs.map((job) => this.knownOf(job).mark);
    await this.exchange('exchange replica heartbeats', postOf(this.fleet, entry), marks);
  }

  /** Hears all that there is; of jobs and replicas that nobody here has, too. */
  async readAll(): Promise<void> {
    await this.exchange('read the job records', undefined, 'all');
  }

  /** Hears what is new of the jobs and replicas that are known here, which costs the server less. */
  async readNews(): Promise<void> {
    const marks = [...this.jobs.values(), this.fleet].map(({ mark }) => mark);
    await this.exchange('read the job records', undefined, marks);
  }

  async read(job: string): Promise<JobState> {
    const known = this.knownOf(job);
    await this.exchange('read the job records', undefined, [known.mark, this.fleet.mark]);
    return known.state;
  }

  private async exchange(
    what: string,
    post: Post | undefined,
    wanted: readonly Mark[] | 'all',
  ): Promise<void> {
    const journal = await this.open();
    const nth = ++this.sent;
    this.learn(nth, await this.access.ask(what, () => journal.exchange(post, wanted)));
  }

  private learn(nth: number, { nowMs, pages }: Answer): void {
    this.heard = { serverMs: nowMs, clockMs: this.access.settings.clock.now() };
    for (const page of pages) {
      if (page.log === REPLICAS) this.follow(nth, this.fleet, page, (base) => new ReplicaState(base));
      else this.follow(nth, this.logOf(page.log), page, (base) => new JobState(base));
    }
  }

  /** Answers may overtake each other; an older one has nothing new. */
  private follow<S extends State>(
    nth: number,
    known: Known<S>,
    { log, no, base, tail }: Page,
    make: (base: string | undefined) => S,
  ): void {
    const { mark, head } = known;
    const isOld = no < mark.no || (no === mark.no && tail.length <= mark.length);
    const isOther = no === mark.no && !tail.startsWith(head.slice(0, tail.length));
    if (isOld && !isOther && nth <= known.heardNth) return;
    const isNext = no === mark.no && !isOther && !isOld;
    known.heardNth = this.sent;
    if (!isNext) {
      // the server leaves out a base that we know, so of another log with the same number we have to ask again
      if (base === undefined && no > 0) {
        Object.assign(known, unheard(log, known.state), { mark: { log, no: -1, length: 0 } });
        return;
      }
      known.state = make(base);
    }
    for (const line of (isNext ? tail.slice(mark.length) : tail).split('\n')) {
      const at = line.indexOf(' ');
      if (at > 0) known.state.apply(Number(line.slice(0, at)), JSON.parse(line.slice(at + 1)) as JobEntry);
    }
    known.mark = { log, no, length: tail.length };
    known.head = tail.slice(0, HEAD_LENGTH);
  }

  private knownOf(job: string): Known<JobState> {
    return this.logOf(canonicalKey('', job).slice(1));
  }

  private logOf(log: string): Known<JobState> {
    const known = this.jobs.get(log) ?? unheard(log, new JobState(undefined));
    this.jobs.set(log, known);
    return known;
  }
}

function postOf({ mark, state }: Known<State>, entry: JobEntry | ReplicaEntry): Post {
  const post = { log: mark.log, entry: ascii(entry), known: mark };
  return mark.length > LONG_TAIL ? { ...post, base: state.base } : post;
}

function unheard<S>(log: string, state: S): Known<S> {
  return { mark: { log, no: 0, length: 0 }, state, head: '', heardNth: 0 };
}
