import type { LockSnapshot } from '../../seam/lock-backend.js';
import type { Timer } from '../../seam/clock.js';
import type { GuardRunner } from '../../locks/guard-runner.js';
import { BackendError } from '../../seam/backend-error.js';
import { errorMessage, LockError } from '../../seam/errors.js';
import type { DueOrder, JobState, RunNote } from './job-state.js';
import type { KnownJob } from '../known-job.js';
import { wallNowMs } from '../wall-clock.js';
import { accountOf, GRACE_MS, type TickAccount } from './missed-ticks.js';
import { standingOf } from './predecessor.js';
import { retryAfter, type Recorder } from './recorder.js';
import { REPLICA_TTL_MS } from './replica-state.js';

/** How often a replica says that it lives, and looks for what is due. */
const LOOK_MS = REPLICA_TTL_MS / 3;
/** Of a replica that looks as it should, one look may be late. */
const LONGEST_SILENCE_MS = LOOK_MS * 1.5;
/** Each refusal is an error in the log of the server, so they come less and less often; some pass with a fail-over. */
const REFUSED_PAUSE = { firstMs: LOOK_MS, longestMs: 3_600_000 };
const SHORTEST_PAUSE_MS = 10;
const MOST_TOLD = 100;
/** Of so many ticks the lock is looked at. */
const MOST_LOOKS = 10;

/** What the watch needs of its surroundings. */
export interface WatchHost {
  readonly runner: GuardRunner;
  inspect(key: string): Promise<LockSnapshot | null>;
  /** A job failed for good, or a tick had no run. */
  tell(job: KnownJob, run: RunNote): void;
}

/**
 * Looks after the jobs of one process: says that it lives, and sees to it that what is due is run by somebody. All replicas
 * look, and each step is decided by the log of the job, so it is done once whoever dies meanwhile.
 */
export class Watch {
  private readonly jobs: ReadonlyMap<string, KnownJob>;
  private readonly logs: readonly string[];
  private readonly planned = new Set<string>();
  /** Since when jobs have a gap in their ticks that may have more. */
  private readonly gaps = new Map<string, number>();
  /** What went wrong, as far as it was told. */
  private readonly told = new Set<string>();
  private readonly parents: ReadonlySet<string>;
  private timer: Timer | undefined;
  private refusedPauseMs = REFUSED_PAUSE.firstMs;
  /** When the server last heard of this replica, and since when it has without a break. */
  private heardMs = -Infinity;
  private heardSinceMs = -Infinity;
  /** When it looks next, by the server's clock. */
  private nextMs = 0;
  private looking: Promise<void> | undefined;
  private isWanted = false;
  private isClosed = false;

  constructor(
    private readonly host: WatchHost,
    private readonly recorder: Recorder,
    jobs: readonly KnownJob[],
  ) {
    this.jobs = new Map(jobs.map((job) => [job.name, job]));
    const parents = jobs.flatMap(({ policy: { after } }) => (after === undefined ? [] : [after]));
    this.parents = new Set(parents);
    this.logs = [...new Set([...this.jobs.keys(), ...parents])];
  }

  /** A run of a job has ended here, or waits for another one. */
  notice({ name }: KnownJob): void {
    if (this.parents.has(name)) return void this.look();
    const { ledger } = this.recorder;
    const dueMs = Math.min(...ledger.job(name).seen.orders.map((order) => order.dueMs));
    if (dueMs < this.nextMs) this.lookIn(dueMs - ledger.nowMs);
  }

  /** Looks now, or once more when it is looking; never rejects. */
  look(): Promise<void> {
    this.isWanted = true;
    return (this.looking ??= this.lookAll().finally(() => {
      this.looking = undefined;
    }));
  }

  /** Says goodbye, when no run is left here. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.timer?.clear();
    await this.looking;
    const { ledger, replica, running } = this.recorder;
    if (running.size > 0 || this.recorder.isAway) return;
    await ledger.tell({ type: 'gone', replica }, []).catch(() => undefined);
  }

  private async lookAll(): Promise<void> {
    while (this.isWanted && !this.isClosed) {
      this.isWanted = false;
      this.timer?.clear();
      const pauseMs = await this.lookOnce().catch((error: unknown) => this.despair(error));
      this.lookIn(pauseMs);
    }
  }

  private lookIn(ms: number): void {
    if (this.isClosed) return;
    const pauseMs = Math.max(SHORTEST_PAUSE_MS, ms);
    this.timer?.clear();
    this.nextMs = this.recorder.ledger.nowMs + pauseMs;
    this.timer = this.host.runner.clock.setTimer(() => void this.look(), pauseMs, true);
  }

  /** A server that refuses will do so for a while: whoever looks after it has to change something. */
  private despair(error: unknown): number {
    this.recorder.isAway = true;
    this.warn('the jobs', error);
    if (isOutage(error)) return LOOK_MS;
    const pauseMs = this.refusedPauseMs;
    this.refusedPauseMs = Math.min(2 * pauseMs, REFUSED_PAUSE.longestMs);
    return pauseMs;
  }

  /** An outage has its own line in the log; anything else is told once. */
  private warn(what: string, error: unknown): void {
    const message = `Could not monitor ${what}; retrying: ${errorMessage(error)}`;
    const isAway = isOutage(error);
    if (!isAway && this.told.has(message)) return;
    if (this.told.size >= MOST_TOLD) this.told.clear();
    this.told.add(message);
    this.host.runner.warn(message, isAway ? error : undefined);
  }

  /** How long nothing will be due. */
  private async lookOnce(): Promise<number> {
    const { ledger, replica } = this.recorder;
    const { version } = this.recorder;
    const isKnown = ledger.replicas.knows(replica, version);
    const facts = { jobs: [...this.jobs.keys()].sort(), ...(version !== undefined && { version }) };
    await ledger.tell({ type: 'alive', replica, ...(isKnown ? {} : facts) }, this.logs);
    this.refusedPauseMs = REFUSED_PAUSE.firstMs;
    this.noteHeard();
    await this.recorder.catchUp();
    let nextMs = ledger.nowMs + LOOK_MS;
    for (const job of this.jobs.values()) {
      if (this.host.runner.work.closing.aborted) break;
      try {
        await this.tend(job);
      } catch (error) {
        // one that cannot be reckoned with keeps none of the others
        this.warn(job.name, error);
      }
      for (const { dueMs } of ledger.job(job.name).seen.orders)
        if (dueMs > ledger.nowMs) nextMs = Math.min(nextMs, dueMs);
    }
    return nextMs - ledger.nowMs;
  }

  /** After an outage, or on a machine that slept, the others were not heard of either, and get time to say that they live. */
  private noteHeard(): void {
    const { nowMs } = this.recorder.ledger;
    if (nowMs - this.heardMs > LONGEST_SILENCE_MS) this.heardSinceMs = nowMs;
    this.heardMs = nowMs;
  }

  private async tend(job: KnownJob): Promise<void> {
    const state = await this.plan(job);
    for (const run of state.seen.runs) {
      if (run.outcome !== undefined) continue;
      const own = this.recorder.running.get(run.id);
      if (own && run.cancelledBy !== undefined && !own.scope.cancelling.signal.aborted)
        own.scope.cancelling.abort(
          new LockError(`${run.cancelledBy} cancelled this run of ${job.name}.`, { code: 'JOB_CANCELLED' }),
        );
      await (own ? this.recorder.flushLog(own.scope) : this.bury(job, run));
    }
    await this.account(job);
    const { ledger } = this.recorder;
    for (const order of ledger.job(job.name).seen.orders)
      if (order.dueMs <= ledger.nowMs) this.serve(job, order);
  }

  /** Once after the start, when the server has forgotten it, and when nobody knows the next tick. */
  private async plan(job: KnownJob): Promise<JobState> {
    const { ledger } = this.recorder;
    const state = ledger.job(job.name);
    const { plan: known, accountedMs, paused } = state.seen;
    const { plan } = job;
    const isKnown = known?.pattern === plan.pattern && known.timeZone === plan.timeZone;
    const nextMs = state.seen.nextMs ?? job.nextMs(isKnown ? accountedMs : ledger.nowMs);
    const isComplete = paused !== undefined || state.seen.nextMs === nextMs;
    if (known && (isKnown ? isComplete : this.planned.has(job.name))) return state;
    this.planned.add(job.name);
    return ledger.add(job.name, { type: 'plan', plan, ...(nextMs !== undefined && { nextMs }) });
  }

  /** A run whose replica was not heard of for too long; while its lock is held, it may work still. */
  private async bury(job: KnownJob, run: RunNote): Promise<void> {
    const { ledger, replica } = this.recorder;
    const { nowMs } = ledger;
    if (run.replica === replica || ledger.replicas.isLive(run.replica, nowMs)) return;
    if (nowMs - this.heardSinceMs < REPLICA_TTL_MS) return;
    if (nowMs - run.tickMs < (job.policy.repeatsForMs ?? 0)) return;
    const retryInMs = run.cancelledBy === undefined ? retryAfter(job, run) : undefined;
    if (retryInMs !== undefined && (await this.isHeld(job.keyOf(run)))) return;
    const state = await ledger.add(job.name, {
      type: 'died',
      id: run.id,
      by: replica,
      ...(retryInMs !== undefined && { retryInMs }),
    });
    const buried = state.run(run.id);
    if (retryInMs === undefined && buried?.outcome === 'died' && buried.foundBy === replica)
      this.host.tell(job, buried);
  }

  private async isHeld(key: string): Promise<boolean> {
    const holders = (await this.host.inspect(key))?.holders ?? [];
    return holders.some(({ state }) => state !== 'lingering');
  }

  /** Ticks that nobody ran. */
  private async account(job: KnownJob): Promise<void> {
    const { ledger, replica } = this.recorder;
    const state = ledger.job(job.name);
    const { plan, accountedMs, paused } = state.seen;
    // whoever has another pattern, as in a deployment, does not know which ticks there were
    if (!job.isOncePerTick || paused || plan?.pattern !== job.plan.pattern) return;
    // jobs are fired by the clocks of the replicas, which may be behind that of the server
    const found = accountOf(job, state, Math.min(ledger.nowMs, wallNowMs()));
    const isStopped = found && job.isStopped();
    if (!found || isStopped === undefined || this.isGrowing(job, found)) return;
    const { toMs, nextMs, more } = found;
    // whoever has stopped its timer does not want it
    const missed = isStopped ? [] : await this.withoutRun(job, found.missed);
    if (!missed) return;
    const runs = job.policy.misfire === 'skip' ? [] : missed.slice(job.policy.misfire === 'last' ? -1 : 0);
    const left = missed.slice(0, missed.length - runs.length);
    const firstMs = more > 0 ? state.seen.nextMs : left[0];
    const after = await ledger.add(job.name, {
      type: 'missed',
      fromMs: accountedMs,
      toMs,
      ...(nextMs !== undefined && { nextMs }),
      runs,
      lost: left.length === 0 ? 0 : left.length + more,
      ...(firstMs !== undefined && { firstMs }),
      latestMs: left.at(-1) ?? 0,
      by: replica,
    });
    const note = after.seen.runs.find(
      ({ tickMs, outcome }) => outcome === 'missed' && tickMs === left.at(-1),
    );
    if (note?.foundBy === replica) this.host.tell(job, note);
  }

  /** A gap that may have more ticks is looked at as a whole, unless it has no end. */
  private isGrowing({ name }: KnownJob, { missed, isOpen }: TickAccount): boolean {
    const { nowMs } = this.recorder.ledger;
    const sinceMs = this.gaps.get(name) ?? nowMs;
    const isGrowing = isOpen && missed.length > 0 && nowMs - sinceMs < GRACE_MS;
    if (isGrowing) this.gaps.set(name, sinceMs);
    else this.gaps.delete(name);
    return isGrowing;
  }

  /**
   * A replica of another release may have run a tick, or one that cannot write that down: its lock tells for a while.
   * Undefined while a lock is held, by a run that goes on, or by a claim whose answer was lost, which is being cleaned up.
   */
  private async withoutRun(job: KnownJob, ticks: readonly number[]): Promise<readonly number[] | undefined> {
    const missed = ticks.slice(0, -MOST_LOOKS);
    for (const tickMs of ticks.slice(-MOST_LOOKS)) {
      const lock = await this.host.inspect(job.keyOf({ tickMs, cause: 'cron', attempt: 1 }));
      if (lock?.holders.some(({ state }) => state !== 'lingering')) return undefined;
      if (!lock) missed.push(tickMs);
    }
    return missed;
  }

  /** Somebody asked for a run: begins it here, unless another replica does. */
  private serve(job: KnownJob, order: DueOrder): void {
    const { runner } = this.host;
    const { ledger } = this.recorder;
    if (!job.isMine() || (ledger.job(job.name).seen.paused && order.cause !== 'manual')) return;
    if (job.refusal !== undefined)
      return void this.recorder.drop(job, order, `It cannot be triggered: ${job.refusal}.`);
    const { after } = job.policy;
    const standing =
      order.cause === 'after' && after !== undefined ? standingOf(ledger.job(after), order.tickMs) : 'done';
    if (standing === 'open') return;
    if (standing === 'done') return void runner.work.run(() => this.recorder.take(job, order));
    const why = `It depends on ${after}, which did not complete.`;
    void this.recorder.drop(job, order, why);
  }
}

/** Whether the server was not reached, or did not answer, so that it said nothing. */
function isOutage(error: unknown): boolean {
  const { cause } = Object(error) as Partial<Error>;
  return cause instanceof BackendError && (cause.certainty === 'unknown' || cause.said === undefined);
}
