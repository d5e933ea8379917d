import type { ServerAccess } from '../../core/server-access.js';
import { LockError, quote } from '../../common/errors.js';
import { canonicalKey } from '../../common/key.js';
import { ascii } from './ascii.js';
import { ControlState, type ControlEntry } from './control-state.js';
import type { JobEntry } from './job-entry.js';
import { JobState } from './job-state.js';
import { JOURNAL_KINDS } from '../journal-kinds.js';
import { journalAt } from './journal-at.js';
import { UNLISTED, type Answer, type Journal, type Mark, type Page, type Post } from './journal.js';
import { OutputState, type OutputEntry } from './output-state.js';
import { ReplicaState, type ReplicaEntry } from './replica-state.js';

/** No job is called so: names of logs have no space, and what they stand for is told apart by this. */
const REPLICAS = '~replicas';
/** Entries behind a base that are longer than this together are made a part of it. */
const LONG_TAIL = 4_000;
/** The base of an output log is large, so it is rewritten less often. */
const LONG_OUTPUT_TAIL = 24_000;
const OUTPUT = `${UNLISTED}output:`;
const CONTROL = `${UNLISTED}control:`;
const MAX_CLEAR_ATTEMPTS = 5;

type Entry = JobEntry | ReplicaEntry | OutputEntry | ControlEntry;

interface State {
  apply(atMs: number, entry: Entry): void;
  readonly base: string;
}

type StateClass<S> = new (base: string | undefined) => S;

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
  private readonly outputs = new Map<string, Known<OutputState>>();
  private readonly controls = new Map<string, Known<ControlState>>();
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
    await this.exchange(`record ${entry.type} of the job ${job}`, postOf(known, entry), [
      this.controlOf(job).mark,
    ]);
    return this.job(job);
  }

  control(job: string): ControlState['seen'] {
    return this.controlOf(job).state.seen;
  }

  async addControl(job: string, entry: ControlEntry): Promise<void> {
    await this.exchange(`${entry.type} the job ${job}`, postOf(this.controlOf(job), entry), [
      this.knownOf(job).mark,
    ]);
  }

  async addOutput(job: string, entry: OutputEntry): Promise<void> {
    await this.exchange(
      `record the output of the job ${job}`,
      postOf(this.outputOf(job), entry, LONG_OUTPUT_TAIL),
      [],
    );
  }

  async readOutput(job: string): Promise<OutputState> {
    const known = this.outputOf(job);
    await this.exchange('read the job records', undefined, [known.mark]);
    return known.state;
  }

  /** Deletes a job's history by compacting its logs to an empty base, which every release follows. */
  async clear(job: string): Promise<void> {
    await this.readOutput(job);
    for (const known of [this.outputOf(job), this.knownOf(job)]) {
      for (let attempt = 1; known.mark.no !== 0 || known.mark.length > 0; attempt++) {
        const { mark } = known;
        const post = { log: mark.log, entry: ascii({ type: 'cleared' }), known: mark, base: '{}' };
        const { pages } = await this.exchange(`delete the records of the job ${job}`, post, []);
        if (pages[0]?.base === post.base) break;
        if (attempt === MAX_CLEAR_ATTEMPTS)
          throw new LockError(
            `The records of ${quote(job)} were not deleted, because replicas keep writing them; try again.`,
            { code: 'JOB_IN_USE' },
          );
      }
    }
  }

  /** Frees the cached state of a job. */
  forget(job: string): void {
    const log = logName(job);
    this.jobs.delete(log);
    this.outputs.delete(OUTPUT + log);
    this.controls.delete(CONTROL + log);
  }

  /** Tells that a replica lives, or is gone, and hears what is new about some jobs. */
  async tell(entry: ReplicaEntry, jobs: readonly string[]): Promise<void> {
    const marks = jobs.flatMap((job) => [this.knownOf(job).mark, this.controlOf(job).mark]);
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
    const marks = (): Mark[] => [this.knownOf(job).mark, this.controlOf(job).mark];
    await this.exchange('read the job records', undefined, [...marks(), this.fleet.mark]);
    const state = this.job(job);
    // names may come from requests, so unknown ones are not cached
    if (marks().every(({ no, length }) => no === 0 && length === 0)) this.forget(job);
    return state;
  }

  private async exchange(
    what: string,
    post: Post | undefined,
    wanted: readonly Mark[] | 'all',
  ): Promise<Answer> {
    const journal = await this.open();
    const nth = ++this.sent;
    const answer = await this.access.ask(what, () => journal.exchange(post, wanted));
    this.learn(nth, answer);
    return answer;
  }

  private learn(nth: number, { nowMs, pages }: Answer): void {
    this.heard = { serverMs: nowMs, clockMs: this.access.settings.clock.now() };
    for (const page of pages) {
      const { log } = page;
      if (log === REPLICAS) this.follow(nth, this.fleet, page, ReplicaState);
      else if (log.startsWith(OUTPUT))
        this.follow(nth, logIn(this.outputs, log, OutputState), page, OutputState);
      else if (log.startsWith(CONTROL))
        this.follow(nth, logIn(this.controls, log, ControlState), page, ControlState);
      else this.follow(nth, logIn(this.jobs, log, JobState), page, JobState);
    }
  }

  /** Answers may overtake each other; an older one has nothing new. */
  private follow<S extends State>(
    nth: number,
    known: Known<S>,
    { log, no, base, tail }: Page,
    type: StateClass<S>,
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
      known.state = new type(base);
    }
    for (const line of (isNext ? tail.slice(mark.length) : tail).split('\n')) {
      const at = line.indexOf(' ');
      if (at > 0) known.state.apply(Number(line.slice(0, at)), JSON.parse(line.slice(at + 1)) as JobEntry);
    }
    known.mark = { log, no, length: tail.length };
    known.head = tail.slice(0, HEAD_LENGTH);
  }

  private knownOf(job: string): Known<JobState> {
    return logIn(this.jobs, logName(job), JobState);
  }

  private outputOf(job: string): Known<OutputState> {
    return logIn(this.outputs, OUTPUT + logName(job), OutputState);
  }

  private controlOf(job: string): Known<ControlState> {
    return logIn(this.controls, CONTROL + logName(job), ControlState);
  }
}

function logName(job: string): string {
  return canonicalKey('', job).slice(1);
}

function logIn<S>(logs: Map<string, Known<S>>, log: string, type: StateClass<S>): Known<S> {
  const known = logs.get(log) ?? unheard(log, new type(undefined));
  logs.set(log, known);
  return known;
}

function postOf({ mark, state }: Known<State>, entry: Entry, maxTail = LONG_TAIL): Post {
  const post = { log: mark.log, entry: ascii(entry), known: mark };
  return mark.length > maxTail ? { ...post, base: state.base } : post;
}

function unheard<S>(log: string, state: S): Known<S> {
  return { mark: { log, no: 0, length: 0 }, state, head: '', heardNth: 0 };
}
