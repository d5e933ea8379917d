/** One election group as seen by one instance: its candidate, known leader and listeners. */
import { forgetAbort, onceAborted } from '../common/async/abort.js';
import { errorMessage } from '../common/errors/errors.js';
import type { RootClock } from '../common/async/root-context.js';
import { detached } from '../core/context/scope-storage.js';
import { Candidate, type ElectionHost, type ElectionCallbacks } from './candidate.js';
import type { Leader, LeaderWatcher } from './leader-watcher.js';
import { leaderKey, parseLeaderOwner, type ResolvedElection } from './leadership-settings.js';
import type { Leadership, Term } from './term.js';
import { serializable } from '../common/json/serializable.js';
import { describeError } from '../common/errors/describe-error.js';
import { finishedWithin } from '../common/time/timeouts.js';
import { ElectedSupervisor, type ElectionListener, type SupervisorHost } from './elected-supervisor.js';
import { FailureResignations } from './failure-resignations.js';
import { StoppedTimerMonitor } from './stopped-timer-monitor.js';
import type { JobTracker, TermTicks } from '../nest/methods/job-tracker.js';
import { GroupWork } from '../runtime/group-work.js';

export type { ElectionListener };

export interface GroupHost extends ElectionHost, SupervisorHost {
  readonly rootClock: RootClock;
  /** The prefix of the leader lock's owner id. */
  readonly candidateName: string;
  readonly jobs: Pick<JobTracker, 'beginTerm'>;
  announce(event: { type: 'elected' | 'deposed'; group: string; term: bigint }): void;
}

/** Dispatches election results to the leader watcher, waiters and listeners. Has at most one candidate. */
export class ElectionGroup implements ElectionCallbacks {
  readonly work = new GroupWork();
  candidate: Candidate | undefined;
  /** Listeners are called concurrently, so one that fails or hangs does not delay the others. */
  private readonly onElected: ElectedSupervisor[] = [];
  private readonly onDeposed: ElectionListener[] = [];
  private readonly termWaiters = new Set<(term: Term) => void>();
  private readonly timers: StoppedTimerMonitor;
  private ticks: TermTicks | undefined;
  private readonly resignations: FailureResignations;

  constructor(
    readonly name: string,
    private readonly host: GroupHost,
    readonly election: ResolvedElection,
    private readonly watcher: LeaderWatcher,
  ) {
    this.resignations = new FailureResignations(host.clock, watcher);
    this.timers = new StoppedTimerMonitor(
      host,
      this.work,
      election.retryMs,
      () => void this.candidate?.resign(),
    );
  }

  /** Creates the candidate on first use; undefined for an observer. */
  ensureCandidate(): Candidate | undefined {
    const { name, host, election } = this;
    if (!this.candidate && election.candidate) {
      this.candidate = new Candidate(name, host, election, host.candidateName, this, () => this.work.isIdle);
    }
    return this.candidate;
  }

  /** Resolves with this instance's current or next term. Rejects with the reason of the first signal to abort. */
  whenElected(...signals: readonly AbortSignal[]): Promise<Term> {
    const current = this.candidate?.term;
    if (current) return Promise.resolve(current);
    return new Promise((resolve, reject) => {
      const onAbort = (): void => {
        end();
        reject(signals.find(({ aborted }) => aborted)?.reason as Error);
      };
      const onTerm = (term: Term): void => {
        end();
        resolve(term);
      };
      const end = (): void => {
        this.termWaiters.delete(onTerm);
        for (const signal of signals) forgetAbort(signal, onAbort);
      };
      this.termWaiters.add(onTerm);
      for (const signal of signals) onceAborted(signal, onAbort);
    });
  }

  /** @param catchesUp whether `@OnElected` is called at once during a term */
  listen(listener: ElectionListener, catchesUp = false): void {
    if (listener.when === 'deposed') return void this.onDeposed.push(listener);
    const supervisor = new ElectedSupervisor(listener, this.host, (failingMs) =>
      this.resignForFailure(failingMs),
    );
    const term = this.candidate?.term;
    this.work.hasUnscheduled = true;
    this.onElected.push(supervisor);
    if (term && catchesUp) detached(() => void term.run(() => supervisor.run(term)));
  }

  /**
   * Resigns for good when the group's own calls have ended, or the application's `drain` has. A group without guarded
   * methods refuses no work, and any job may be relying on `isLeader`, so it waits for the drain.
   */
  async leave(drain: Promise<void>): Promise<void> {
    await (this.work.hasMethods ? Promise.race([this.work.callsEnded(), drain]) : drain);
    await this.candidate?.close();
  }

  /** Call after the last term. */
  close(): void {
    this.resignations.stopWatching();
    for (const supervisor of this.onElected) supervisor.recover();
  }

  async elected(term: Term): Promise<void> {
    this.resignations.stopWatching();
    detached(() => {
      const { signal } = term;
      this.ticks = this.host.jobs.beginTerm?.({
        key: leaderKey(this.name),
        signal,
        isHeld: () => term.isRenewed,
      });
      if (this.work.hasTimers || this.work.withoutScheduler.size > 0) void this.timers.watch(term);
    });
    this.watcher.recordLocal(this.describe(term));
    this.host.announce({ type: 'elected', group: this.name, term: term.term });
    for (const notify of this.termWaiters) notify(term);
    await Promise.all(this.onElected.map((supervisor) => supervisor.run(term)));
  }

  async deposed(leadership: Leadership): Promise<void> {
    this.host.announce({ type: 'deposed', group: this.name, term: leadership.term });
    await Promise.all(this.onDeposed.map((listener) => this.callDeposed(listener, leadership)));
  }

  overran({ term }: Leadership): void {
    this.host.log.warn(
      `The leader work of "${this.name}" (term ${term}) has not stopped within stepDownTimeout (${this.election.stepDownMs} ms), so it can overlap the next leader. Stop the work when its signal aborts, or increase stepDownTimeout.`,
    );
  }

  async releasing(): Promise<void> {
    await this.ticks?.handOff();
  }

  released(): void {
    this.watcher.recordLocal(null);
  }

  failed(error: unknown): void {
    this.host.log.warn(
      `The leader election for "${this.name}" failed and will be retried: ${errorMessage(error)}`,
    );
  }

  private resignForFailure(failingMs: number): boolean {
    if (!detached(() => this.resignations.request(failingMs + this.election.stepDownMs))) return false;
    void this.candidate?.resign();
    return true;
  }

  private describe({ term }: Leadership): Leader {
    return serializable({ group: this.name, ...parseLeaderOwner(`${this.host.candidateName}~`), term });
  }

  private async callDeposed({ site, call }: ElectionListener, leadership: Leadership): Promise<void> {
    const { clock, log } = this.host;
    const { stepDownMs } = this.election;
    const when = `when this instance was deposed as the leader of "${this.name}" (term ${leadership.term})`;
    const calling = (async () => call(leadership))().catch((thrown: unknown) => {
      const { error, stack } = describeError(thrown);
      log.error(`${site} failed ${when}; the election continues. ${error}`, stack);
      this.host.emitFailure({ kind: 'deposed', site, error: thrown });
    });
    if (await finishedWithin(clock, stepDownMs, calling)) return;
    log.warn(
      `${site} did not return within stepDownTimeout (${stepDownMs} ms) ${when}, so it can overlap the next leader. Shorten it, or increase stepDownTimeout.`,
    );
  }
}
