import { randomBytes } from 'node:crypto';
import { Logger } from '@nestjs/common';
import { settledWithin } from '../../common/timeouts.js';
import type { GuardRunner } from '../../nest/invocation/guard-runner.js';
import { errorMessage } from '../../common/errors.js';
import type { JobEntry, JobOutcome, JobPlan, Order } from './job-entry.js';
import {
  firstAttemptId,
  nameOf,
  NOT_DUE,
  runId,
  SUPERSEDED,
  type JobState,
  type RunNote,
} from './job-state.js';
import type { KnownJob } from '../known-job.js';
import { describeError, truncate, type ErrorDescription } from '../../common/describe-error.js';
import { Ledger } from './ledger.js';
import type { OutputEntry } from './output-state.js';
import type { CronTicks } from '../cron-ticks.js';
import type { FiredTick } from '../job-timer.js';
import { currentRunScope, RunScope, runScopes } from '../run-scope.js';
import { Membership } from './membership.js';
import { ScheduleReconciler } from './schedule-reconciler.js';

/** Reports that could not be sent are kept for later, so many of them. */
const MOST_UNSENT = 200;

/** One run that is under way here. */
interface Running {
  readonly job: KnownJob;
  readonly scope: RunScope;
}

/** A run that may begin, and whether that is written down. */
interface Begun {
  readonly order: Order;
  readonly isNoted: boolean;
}

/** A run that has ended, and what follows. */
interface Ended {
  readonly run: RunNote;
  /** Whether it failed for good. */
  readonly isFinal: boolean;
  readonly retryInMs?: number;
}

/** What is known of a run before it begins. */
export interface RunCall {
  readonly job: KnownJob;
  readonly tickMs: number;
  /** The schedule that the tick was computed from. Default: the job's own. */
  readonly source?: JobPlan | undefined;
  /** Tells apart what runs several times for one tick. */
  readonly part?: string;
  /** Of how many shards it has which. */
  readonly shards?: readonly [of: number, mask: string];
  /** Whether the lock of its tick was granted. */
  readonly isClaimed?: true;
}

/** Who is told what became of a job for good. */
export interface RunListener {
  failed(job: KnownJob, run: RunNote, stack?: string): void;
  /** A run has ended, or waits for another one: something may be due by that. */
  changed(job: KnownJob): void;
}

/**
 * Writes down when runs begin and end. Before a run it looks whether the job is paused, in the same step; what cannot be
 * written does not keep a run from its work, and is written later.
 */
export class Recorder {
  /** This start of this process: the next one is another, also with the same host name and process id. */
  readonly replica: string;
  readonly ledger: Ledger;
  readonly membership: Membership;
  readonly schedules: ScheduleReconciler;
  readonly running = new Map<string, Running>();
  listener: RunListener | undefined;
  /** Runs do not wait for a server that was silent, until it answers again. */
  isAway = false;
  /** Whether the server responds, but rejects the records. */
  isRefused = false;
  /** What was asked for, and is begun here. */
  private readonly taken = new Set<string>();
  private readonly unsent: { readonly job: string; readonly entry: JobEntry | OutputEntry }[] = [];
  private readonly logger = new Logger('JobService');
  private readonly reports = new Set<Promise<void>>();

  /** @param version that of the application, where it is known */
  constructor(
    private readonly runner: GuardRunner,
    times: CronTicks,
    version?: string,
  ) {
    this.replica = `${runner.identity}~${randomBytes(5).toString('hex')}`;
    this.ledger = new Ledger(runner.server);
    this.membership = new Membership(this.ledger, this.replica, version);
    this.schedules = new ScheduleReconciler(this.ledger, this.membership, times);
  }

  /** Reads a job and records its schedule. After a failure, the next heartbeat does that. */
  async sync(job: KnownJob): Promise<void> {
    await this.attempt(job, async () => {
      await this.ledger.read(job.name);
      await this.schedules.reconcile(job);
    });
  }

  /** The reason not to claim a tick. The cached schedule may be outdated, so a refusal is confirmed with the server. */
  async objection(job: KnownJob, tick: FiredTick): Promise<string | undefined> {
    if (this.schedules.isDue(job, tick)) return undefined;
    await this.sync(job);
    return this.schedules.isDue(job, tick) ? undefined : NOT_DUE;
  }

  /** Runs it, or says why not. */
  async run<T>(
    call: RunCall,
    work: () => Promise<T>,
  ): Promise<{ readonly result: T; readonly isNoted?: boolean } | { readonly why: string }> {
    const { job, tickMs } = call;
    const around = currentRunScope();
    // it is part of a run that was asked for, or of one of its own guards
    if (around?.job === job.name) return { result: await work() };
    const order: Order = { id: runId(job.name, tickMs, 1, call.part), tickMs, cause: 'cron', attempt: 1 };
    const { after } = job.policy;
    if (after !== undefined && job.isOncePerTick) return { why: await this.enqueue(call, order, after) };
    const begun = await this.begin(job, order, call);
    if ('why' in begun) return begun;
    const why = begun.isNoted && job.isOncePerTick ? await this.recheck(call, begun.order) : undefined;
    if (why !== undefined) {
      await this.writeOrKeep(job, {
        type: 'end',
        id: begun.order.id,
        replica: this.replica,
        outcome: 'skipped',
        error: why,
      });
      return { why };
    }
    return { result: await this.carryOut(job, begun, work), isNoted: begun.isNoted };
  }

  /** Runs what was asked for, unless another replica does; never rejects, because the record has what it throws. */
  async take(job: KnownJob, order: Order): Promise<void> {
    if (this.taken.has(order.id)) return;
    this.taken.add(order.id);
    try {
      const begun = await this.begin(job, { ...order, tickMs: order.rerunMs ?? order.tickMs });
      if ('order' in begun) await this.carryOut(job, begun, () => job.call());
    } catch (thrown) {
      // no scheduler is around this call to log it
      const { error, stack } = describeError(thrown);
      this.logger.error(`The run ${order.id} failed: ${error}`, stack);
    } finally {
      this.taken.delete(order.id);
    }
  }

  /** Skips a pending run. Returns its record if this replica was the first to do so. */
  async drop(job: KnownJob, { id }: Order, why: string): Promise<RunNote | undefined> {
    const run = (await this.write(job, { type: 'drop', id, why, replica: this.replica }))?.run(id);
    return run?.outcome === 'skipped' && run.replica === this.replica ? run : undefined;
  }

  /** Sends what could not be sent. */
  async catchUp(): Promise<void> {
    this.isAway = false;
    this.isRefused = false;
    while (this.unsent.length > 0) {
      const [first] = this.unsent;
      if (!first) return;
      await this.send(first.job, first.entry);
      if (this.unsent[0] === first) this.unsent.shift();
    }
  }

  /** Stores the new log lines of a run in progress. */
  async flushLog(scope: RunScope): Promise<void> {
    const { job, order, lines } = scope;
    if (lines.length === 0) return;
    await this.send(job, { type: 'output', id: order.id, lines });
    scope.lines = scope.lines.filter((line) => !lines.includes(line));
  }

  /** Resolves when all reports are written, or have had their time. */
  async flush(limitMs: number): Promise<void> {
    if (this.reports.size > 0)
      await settledWithin(this.runner.clock, limitMs, Promise.allSettled(this.reports));
  }

  /** Checks a claimed tick against the state that its first write returned. Returns the reason to skip it. */
  private async recheck(
    { job, tickMs, source = job.plan }: RunCall,
    { id }: Order,
  ): Promise<string | undefined> {
    await this.attempt(job, () => this.schedules.reconcile(job));
    if (!this.schedules.isDue(job, { tickMs, source })) return NOT_DUE;
    const { runs, orders } = this.ledger.job(job.name).seen;
    const isRerun = [...runs, ...orders].some(
      (run) => run.rerunMs !== undefined && firstAttemptId(run.id) === id,
    );
    return isRerun ? 'the tick has been rerun manually' : undefined;
  }

  /** Queues a tick until its dependency is done. Returns the reason why it does not run now. */
  private async enqueue(call: RunCall, tick: Order, after: string): Promise<string> {
    const { job } = call;
    const order = { ...tick, cause: 'after' } as const;
    const nextMs = this.schedules.timeline(job)(order.tickMs);
    const state = await this.write(
      job,
      { type: 'order', order, ...(nextMs !== undefined && { nextMs }) },
      true,
    );
    if (!state) {
      const error = `it depends on ${after}, whose status could not be read from the lock server`;
      const { nowMs } = this.ledger;
      const result = {
        replica: this.replica,
        outcome: 'skipped',
        error,
        beganMs: nowMs,
        endedMs: nowMs,
      } as const;
      await this.writeOrKeep(job, { type: 'late', order, ...result });
      this.listener?.failed(job, { ...order, ...result });
      return error;
    }
    for (const run of state.seen.runs)
      if (run.error === SUPERSEDED && run.endedMs === state.order(order.id)?.dueMs)
        this.listener?.failed(job, { ...run, error: `${SUPERSEDED} It was still waiting for ${after}.` });
    const why = await this.recheck(call, order);
    if (why !== undefined) await this.drop(job, order, why);
    this.listener?.changed(job);
    return why ?? (state.seen.paused ? 'the job is paused' : `it is waiting for ${after}`);
  }

  private async begin(
    job: KnownJob,
    order: Order,
    { shards, isClaimed }: Pick<RunCall, 'shards' | 'isClaimed'> = {},
  ): Promise<{ readonly why: string } | Begun> {
    const nextMs = this.schedules.timeline(job)(order.tickMs);
    const state = await this.write(
      job,
      {
        type: 'begin',
        order,
        replica: this.replica,
        ...(nextMs !== undefined && { nextMs }),
        ...(shards && { shards }),
        ...(isClaimed && { isClaimed }),
      },
      isClaimed,
    );
    const own = state?.seen.runs.findLast(
      ({ id, tickMs, replica, outcome }) =>
        outcome === undefined &&
        replica === this.replica &&
        (id === order.id || (isClaimed && tickMs === order.tickMs)),
    );
    if (own) return { order: orderOf(own), isNoted: true };
    const { paused } = (state ?? this.ledger.job(job.name)).seen;
    if (paused && order.cause !== 'manual') return { why: `${paused.by} has paused the job` };
    const run = state?.run(order.id);
    if (run) return { why: `it has been run by ${nameOf(run.replica)}` };
    // what was asked for waits until somebody knows who runs it
    return order.cause === 'cron' ? { order, isNoted: false } : { why: 'the run is no longer requested' };
  }

  private async carryOut<T>(job: KnownJob, { order, isNoted }: Begun, work: () => Promise<T>): Promise<T> {
    const scope = new RunScope(job.name, order);
    const beganMs = this.ledger.nowMs;
    const end = (came: JobOutcome, { error, stack }: Partial<ErrorDescription> = {}): void => {
      scope.isOpen = false;
      this.running.delete(order.id);
      const note = this.noteOf({ job, scope }, beganMs, came, error);
      const output: OutputEntry = {
        type: 'output',
        id: order.id,
        lines: scope.lines,
        ...(stack !== undefined && { stack }),
      };
      const sending = this.report(job, note, isNoted, output).finally(() => this.reports.delete(sending));
      // nobody waits for it but the end of the application
      this.reports.add(sending);
    };
    this.running.set(order.id, { job, scope });
    try {
      const result = await runScopes.run(scope, work);
      if (scope.leftOut === undefined) end('done');
      else end('skipped', { error: truncate(scope.leftOut) });
      return result;
    } catch (error) {
      end('failed', describeError(error));
      throw error;
    }
  }

  private noteOf({ job, scope }: Running, beganMs: number, came: JobOutcome, why?: string): Ended {
    const endedMs = this.ledger.nowMs;
    const { atMostMs = Infinity } = job.policy;
    const outcome = came !== 'skipped' && endedMs - beganMs >= atMostMs ? 'timed-out' : came;
    const isFailure = outcome === 'failed' || outcome === 'timed-out';
    const isRepeated = isFailure && !scope.cancelling.signal.aborted;
    const retryInMs = isRepeated ? retryAfter(job, scope.order) : undefined;
    return {
      run: {
        ...scope.order,
        replica: this.replica,
        beganMs,
        endedMs,
        outcome: outcome as Exclude<JobOutcome, 'running'>,
        ...(why !== undefined && { error: why }),
      },
      isFinal: isFailure && retryInMs === undefined,
      ...(retryInMs !== undefined && { retryInMs }),
    };
  }

  private async report(
    job: KnownJob,
    { run, isFinal, retryInMs }: Ended,
    isNoted: boolean,
    output: OutputEntry,
  ): Promise<void> {
    const { replica, outcome = 'done', error, beganMs, endedMs = beganMs, ...order } = run;
    const came = {
      replica,
      outcome,
      ...(error !== undefined && { error }),
      ...(retryInMs !== undefined && { retryInMs }),
    };
    const entry: JobEntry = isNoted
      ? { type: 'end', id: order.id, ...came }
      : { type: 'late', order, beganMs, endedMs, ...came };
    const hasOutput = output.lines.length > 0 || output.stack !== undefined;
    await Promise.all([hasOutput && this.writeOrKeep(job, output), this.writeOrKeep(job, entry)]);
    if (isFinal) this.listener?.failed(job, run, output.stack);
    this.listener?.changed(job);
  }

  /** A full buffer discards output before outcomes. */
  private async writeOrKeep(job: KnownJob, entry: JobEntry | OutputEntry): Promise<void> {
    if (await this.write(job, entry)) return;
    const { unsent } = this;
    unsent.push({ job: job.name, entry });
    if (unsent.length <= MOST_UNSENT) return;
    const index = unsent.findIndex((one) => one.entry.type === 'output');
    unsent.splice(Math.max(0, index), 1);
  }

  private async send(job: string, entry: JobEntry | OutputEntry): Promise<JobState> {
    if (entry.type !== 'output') return this.ledger.add(job, entry);
    await this.ledger.addOutput(job, entry);
    return this.ledger.job(job);
  }

  /** What the log comes to by that; undefined when the server does not say. */
  private write(
    job: KnownJob,
    entry: JobEntry | OutputEntry,
    isClaimed = false,
  ): Promise<JobState | undefined> {
    return this.attempt(job, () => this.send(job.name, entry), isClaimed);
  }

  /** @param isClaimed whether the server has just granted a lock, which suggests that an outage is over */
  private async attempt<T>(
    job: KnownJob,
    request: () => Promise<T>,
    isClaimed = false,
  ): Promise<T | undefined> {
    const wasAway = this.isAway;
    if (wasAway && (!isClaimed || this.isRefused)) return undefined;
    try {
      const result = await request();
      if (wasAway) this.isAway = false;
      return result;
    } catch (error) {
      if (wasAway) return undefined;
      this.isAway = true;
      this.runner.warn(
        `Could not write the job record of ${job.name}; jobs keep running and the record will be written later: ${errorMessage(error)}`,
        error,
      );
      return undefined;
    }
  }
}

/** How long after its end the next attempt begins; undefined when there is none. */
export function retryAfter({ policy: { retry } }: KnownJob, { attempt }: Order): number | undefined {
  return retry && attempt <= retry.times ? retry.backoffMs : undefined;
}

function orderOf({ id, tickMs, cause, attempt, by }: Order): Order {
  return { id, tickMs, cause, attempt, ...(by !== undefined && { by }) };
}
