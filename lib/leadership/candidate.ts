import { LockConfigurationError, NotLeaderError } from '../common/errors.js';
import type { HeldLease } from '../core/lease/lease.js';
import { pause, settledWithin } from '../common/timeouts.js';
import { Contest, type ContestHost } from './contest.js';
import type { Election } from './leadership-settings.js';
import { Term, type Leadership, type TermHost } from './term.js';

/** What an election needs of the lock service. */
export interface ElectionHost extends TermHost, ContestHost {}

/** Whoever wants to know how the elections of a group go. None of these may throw. */
export interface Voters {
  /** Called at once with a new term; what it returns belongs to the work of the term. */
  elected(term: Term): Promise<void>;
  /** Called once for each `elected`, when the term is over and its work is done; the lock is kept meanwhile. */
  deposed(leadership: Leadership): Promise<void>;
  /** The lock has been given back. */
  gone(): void;
  /** Something went wrong, and the campaign goes on. */
  failed(error: unknown): void;
}

const LONGEST_BACKOFF_MS = 5_000;
const FIRST_ELECTION_TIMEOUT_MS = 5_000;

/**
 * Stands for election in one group, again and again, until it is closed: waits for the lock, leads, steps down, gives
 * the lock back. Its contest lasts through outages without end. An election is no more
 * than a lock, and its term the fence: a protocol of its own would have to be proven anew on every backend.
 */
export class Candidate {
  private reign: Term | undefined;
  private campaign: Promise<void> | undefined;
  /** Resolves when the present term has been wound up. */
  private stepping: Promise<void> | undefined;
  private readonly retiring = new AbortController();
  /** Aborts when the first election has a result, or no longer matters. */
  private readonly decided = new AbortController();
  private firstWait: Promise<void> | undefined;
  private readonly contest: Contest;

  constructor(
    readonly group: string,
    private readonly host: ElectionHost,
    private readonly election: Election,
    name: string,
    private readonly voters: Voters,
  ) {
    this.contest = new Contest(group, host, election, name, () => this.decided.abort());
  }

  /** The term, while this replica leads. */
  get term(): Term | undefined {
    const { reign } = this;
    return reign?.holds ? reign : undefined;
  }

  get isStarted(): boolean {
    return this.campaign !== undefined;
  }

  /** Whether this instance does not know yet if it is the leader or a follower. */
  get isUndecided(): boolean {
    return !this.decided.signal.aborted;
  }

  /** Waits for the result of the first election. All callers share one timeout, so an outage delays them only once. */
  firstElection(): Promise<void> {
    return (this.firstWait ??= pause(this.host.clock, FIRST_ELECTION_TIMEOUT_MS, this.decided.signal));
  }

  start(): void {
    this.campaign ??= this.run();
  }

  /**
   * Ends the term, if there is one. Resolves when the lock has been given back; for a caller who is part of the work of
   * the term at once, because that work comes first.
   */
  async resign(): Promise<boolean> {
    const { reign } = this;
    if (!reign?.holds) return false;
    const { group, term } = reign;
    reign.end(
      new NotLeaderError(`This replica has resigned as the leader of "${group}" (term ${term}).`, { group }),
    );
    if (!reign.isAroundCaller) await this.stepping;
    return true;
  }

  /** No further elections; a term goes on. */
  retire(): void {
    this.decided.abort();
    if (this.retiring.signal.aborted) return;
    const { group } = this;
    const message = `This replica is no longer a candidate in "${group}": the application is closing.`;
    this.retiring.abort(new NotLeaderError(message, { group }));
  }

  /** The end, with the lock given back. */
  async close(): Promise<void> {
    this.retire();
    await this.resign();
    await this.campaign;
  }

  private async run(): Promise<void> {
    const { clock } = this.host;
    const { signal } = this.retiring;
    let backoffMs = this.election.retryMs;
    while (!signal.aborted) {
      try {
        const lease = await this.contest.win(signal);
        this.stepping = this.lead(lease);
        await this.stepping;
        backoffMs = this.election.retryMs;
        // whoever else stands there comes first, though we are the first to hear that the lock is free
        await pause(clock, this.election.retryMs, signal);
      } catch (error) {
        if (signal.aborted) return;
        // waiting cannot help
        if (error instanceof LockConfigurationError) this.decided.abort();
        this.voters.failed(error);
        await pause(clock, this.host.spread(backoffMs), signal);
        backoffMs = Math.max(backoffMs, Math.min(LONGEST_BACKOFF_MS, backoffMs * 2));
      }
    }
  }

  private async lead(lease: HeldLease): Promise<void> {
    const term = new Term(this.group, lease, this.host, this.election);
    try {
      // granted in the very moment of the end: nobody has heard of it
      if (this.retiring.signal.aborted || !term.holds) return;
      this.reign = term;
      this.decided.abort();
      void term.run(() => this.voters.elected(term));
      await term.over;
      await this.windUp(term);
    } finally {
      term.end(
        new NotLeaderError(`The term ${term.term} of "${this.group}" is over.`, { group: this.group }),
      );
      await term.giveBack();
      if (this.reign === term) {
        this.reign = undefined;
        this.voters.gone();
      }
    }
  }

  /** The work of the term first, then those who are told of its end; each has half of the time at least. */
  private async windUp(term: Term): Promise<void> {
    const { clock } = this.host;
    const { stepDownMs } = this.election;
    const endMs = clock.now() + stepDownMs;
    await term.settle(stepDownMs / 2);
    await settledWithin(clock, Math.max(0, endMs - clock.now()), this.voters.deposed(term));
  }
}
