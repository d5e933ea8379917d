/** The election loop of one instance in one group. */
import { Backoff } from '../common/time/backoff.js';
import { LockConfigurationError, NotLeaderError } from '../common/errors/errors.js';
import type { HeldLease } from '../core/lease/lease.js';
import { pause } from '../common/time/timeouts.js';
import type { AwaitedRuns } from '../runtime/awaited-runs.js';
import { LeaderLockAcquirer, type AcquirerHost } from './leader-lock-acquirer.js';
import { leaderKey, type ResolvedElection } from './leadership-settings.js';
import { Term, type Leadership, type TermHost } from './term.js';

/** The lock service operations that an election needs. */
export interface ElectionHost extends TermHost, AcquirerHost {
  readonly awaitedRuns: AwaitedRuns;
}

/** Observes the elections of a group. No callback may throw. */
export interface ElectionCallbacks {
  /** Called synchronously with a new term. The returned Promise counts as work of the term. */
  elected(term: Term): Promise<void>;
  /**
   * Called once per `elected`, after the term and its work have ended or timed out, while the lock is still held.
   * Resolves within the step-down timeout.
   */
  deposed(leadership: Leadership): Promise<void>;
  /** The lock is about to be released while the term's work is still running. */
  overran(leadership: Leadership): void;
  /** The last step before the release. Resolves within a bounded time. */
  releasing(): Promise<void>;
  /** The leader lock has been released. */
  released(): void;
  /** An election attempt failed and will be retried. */
  failed(error: unknown): void;
}

const MAX_BACKOFF_MS = 5_000;
const FIRST_ELECTION_TIMEOUT_MS = 5_000;

/**
 * Campaigns in one group until closed, through outages of any length. States: waiting for the lock → leading → stepping
 * down → pausing → waiting again.
 *
 * An election is just a lock, and the term its fencing token: a separate protocol would have to be proven on every
 * backend.
 */
export class Candidate {
  private currentTerm: Term | undefined;
  private campaign: Promise<void> | undefined;
  /** Resolves when the current term has ended and its lock is released. */
  private leading: Promise<void> | undefined;
  private readonly retiring = new AbortController();
  /** Aborts when the first election has a result, or no longer matters. */
  private readonly decided = new AbortController();
  /** Whether the shutdown has ended a term. */
  hasResignedForShutdown = false;
  /** The term that has ended with the loss of its lock, until this instance leads again or waits behind a successor. */
  lostTerm: bigint | undefined;
  private firstWait: Promise<void> | undefined;
  private readonly acquirer: LeaderLockAcquirer;

  constructor(
    readonly group: string,
    private readonly host: ElectionHost,
    private readonly election: ResolvedElection,
    name: string,
    private readonly callbacks: ElectionCallbacks,
    isIdle: () => boolean,
  ) {
    this.acquirer = new LeaderLockAcquirer(group, host, election, name, isIdle, () => this.onDecided());
  }

  /** The current term; undefined on a follower. */
  get term(): Term | undefined {
    const { currentTerm } = this;
    return currentTerm?.isActive ? currentTerm : undefined;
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
   * Ends the current term, if any, and resolves when the lock is released. Resolves immediately for a caller inside the
   * term, because the release waits for that caller.
   */
  async resign(): Promise<boolean> {
    const { currentTerm } = this;
    if (!currentTerm?.isActive) return false;
    const { group, term } = currentTerm;
    currentTerm.end(
      new NotLeaderError(`This instance has resigned as the leader of "${group}" (term ${term}).`, { group }),
    );
    if (!currentTerm.enclosesCaller) await this.leading;
    return true;
  }

  /** Stops campaigning. A current term continues. */
  retire(): void {
    this.decided.abort();
    if (this.retiring.signal.aborted) return;
    const { group } = this;
    const message = `This instance is no longer a candidate in "${group}": the application is closing.`;
    this.retiring.abort(new NotLeaderError(message, { group }));
  }

  /** Stops campaigning, resigns, and waits for the release, unless a run that Nest waits for defers it. */
  async close(): Promise<void> {
    this.retire();
    this.hasResignedForShutdown ||= this.term !== undefined;
    await this.resign();
    await this.campaign;
  }

  private async run(): Promise<void> {
    const { clock } = this.host;
    const { signal } = this.retiring;
    const { retryMs } = this.election;
    const backoff = new Backoff({ initialMs: retryMs, maxMs: Math.max(retryMs, MAX_BACKOFF_MS) });
    while (!signal.aborted) {
      try {
        const lease = await this.acquirer.acquire(signal);
        this.leading = this.lead(lease);
        await this.leading;
        backoff.reset();
        // let other candidates go first, although this one is the first to know that the lock is free
        await pause(clock, retryMs, signal);
      } catch (error) {
        if (signal.aborted) return;
        // waiting cannot help
        if (error instanceof LockConfigurationError) this.decided.abort();
        this.callbacks.failed(error);
        await pause(clock, this.host.jitter(backoff.nextMs()), signal);
      }
    }
  }

  /** This instance has been elected, or has joined the wait queue. */
  private onDecided(): void {
    this.lostTerm = undefined;
    this.decided.abort();
  }

  private async lead(lease: HeldLease): Promise<void> {
    const term = new Term(this.group, lease, this.host, this.election);
    try {
      // granted just as the candidacy or lease ended; no listener has been notified
      if (this.retiring.signal.aborted || !term.isActive) return;
      this.currentTerm = term;
      this.onDecided();
      void term.run(() => this.callbacks.elected(term));
      await term.ended;
      if (!term.isRenewed) this.lostTerm = term.term;
      await this.stepDown(term);
    } finally {
      term.end(
        new NotLeaderError(`The term ${term.term} of "${this.group}" is over.`, { group: this.group }),
      );
      await this.host.awaitedRuns.runAfter(() => this.release(term), leaderKey(this.group));
    }
  }

  private async release(term: Term): Promise<void> {
    if (this.currentTerm !== term) return term.release();
    await this.callbacks.releasing();
    await term.release();
    this.currentTerm = undefined;
    this.callbacks.released();
  }

  /**
   * Waits for the term's work, then for the `deposed` listeners; each gets the whole timeout. If the lease is running
   * out, the listeners start after half of it, so that hung work cannot delay them until a successor leads.
   */
  private async stepDown(term: Term): Promise<void> {
    const { clock } = this.host;
    const { stepDownMs } = this.election;
    const endMs = clock.now() + stepDownMs;
    await term.drain(stepDownMs / 2);
    if (term.isRenewed) await term.drain(endMs - clock.now());
    await Promise.all([term.drain(endMs - clock.now()), this.callbacks.deposed(term)]);
    const keepsLock = term.isRenewed && this.host.awaitedRuns.has(leaderKey(this.group));
    if (term.isWorking && !keepsLock) this.callbacks.overran(term);
  }
}
