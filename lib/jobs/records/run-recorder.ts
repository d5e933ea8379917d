/** Records the start and outcome of this process's job runs. */
import { randomBytes } from 'node:crypto';
import { errorMessage } from '../../common/errors.js';
import { settledWithin } from '../../common/timeouts.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import { isOneOff } from '../definitions/job-plan.js';
import type { RunRequest } from '../definitions/run-request.js';
import { isCrashLooping } from '../rules/crash-rule.js';
import type { LogLine } from '../run-log.js';
import type { RunScope } from '../run-scope.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import type { FiredTick } from '../schedule/trigger.js';
import { BlockedTicks } from './blocked-ticks.js';
import { DeclinedTicks } from './declined-ticks.js';
import { hasNextAttempt, postFailure } from './dropped-retries.js';
import { isOutage } from './is-outage.js';
import { JobLogClient } from './job-log-client.js';
import { LocalShardRuns } from './local-shard-runs.js';
import { Membership } from './membership.js';
import { RecordClaims, UNCONFIRMED } from './record-claims.js';
import {
  isFinalFailure,
  storedEndingOf,
  type Refusal,
  type RunAlert,
  type RunEnding,
  type RunJournal,
  type RunStart,
  type StartedRun,
} from './run-journal.js';
import { ScheduleReconciler } from './schedule-reconciler.js';
import { StartQueue } from './start-queue.js';
import type { JobEntry } from './state/job-entry.js';
import type { StoredRun } from './state/job-data.js';
import type { JobState } from './state/job-state.js';
import { firstAttemptId, replicaName, runId } from './state/run-id.js';
import type { OutputEntry } from './state/output-state.js';
import {
  dateOf,
  explain,
  NOT_DUE,
  SHARDS_HAVE_RUN,
  SUPERSEDED,
  type Explanation,
} from './state/run-reasons.js';
import { startedShards, storedShards } from './state/shard-progress.js';

/** The number of entries buffered while writes fail. */
const MAX_UNSENT = 200;

interface UnsentEntry {
  readonly job: string;
  readonly entry: JobEntry | OutputEntry;
  /** Called once it has been written or discarded. Never rejects. */
  readonly onSettled: ((isWritten: boolean) => Promise<void>) | undefined;
}

/** Receives final failures and state changes of runs. */
export interface RunListener {
  failed(job: string, run: StoredRun, stack?: string): void;
  /** A run has ended or was queued, so another may be due. */
  changed(job: JobDefinition): void;
  /** The schedule in force may have changed. */
  reconciled(job: JobDefinition): void;
}

/**
 * Wraps each run in a `begin` and an `end` entry. The first write also returns whether the job is paused. If it fails,
 * a tick that no other instance could repeat runs anyway, and its outcome is buffered and written later. Any other
 * waits in {@link RecordClaims}.
 */
export class RunRecorder implements RunJournal {
  readonly isRecorded = true;
  /** Unique to this process start, even if the host name and process id are reused. */
  readonly replica: string;
  readonly logs: JobLogClient;
  readonly membership: Membership;
  readonly schedules: ScheduleReconciler;
  readonly claims: RecordClaims;
  readonly declined = new DeclinedTicks();
  readonly shardRuns = new LocalShardRuns();
  /** Set after a failed request, so that runs do not wait for the server until it responds again. */
  isUnavailable = false;
  /** Whether the server responds, but rejects the records. */
  isRejected = false;
  /** The error of the latest request that has failed. */
  private lastError: unknown;
  /** Pending runs whose `begin` failed, with an unknown outcome; by job and run id. */
  private readonly unconfirmed = new Map<string, Map<string, RunRequest>>();
  private readonly unsent: UnsentEntry[] = [];
  private readonly blocked: BlockedTicks;
  private readonly starts: StartQueue;
  private readonly reports = new Set<Promise<void>>();
  /** The waiting ticks that the shutdown has dropped, by job. */
  private readonly dropped = new Map<string, StoredRun[]>();

  /** @param version the application version, if configured */
  constructor(
    private readonly context: RuntimeContext,
    times: CronTicks,
    private readonly listener: RunListener,
    version?: string,
  ) {
    this.replica = `${context.identity}~${randomBytes(5).toString('hex')}`;
    this.logs = new JobLogClient(context.server);
    this.membership = new Membership(this.logs, this.replica, version, context.server.settings);
    this.schedules = new ScheduleReconciler(this.logs, this.membership, times, (job) =>
      listener.reconciled(job),
    );
    this.claims = new RecordClaims(context, this.logs, this.replica, (job, run) => listener.failed(job, run));
    this.starts = new StartQueue(context, this.logs);
    this.blocked = new BlockedTicks(this.logs, this.schedules, times);
  }

  /** Reads a job and records its schedule. After a failure, the next heartbeat does that. */
  async sync(job: JobDefinition): Promise<void> {
    await this.attempt(job, async () => {
      await this.logs.read(job.name);
      await this.schedules.reconcile(job);
    });
  }

  /** The reason not to claim a tick. The cached schedule may be outdated, so a refusal is confirmed with the server. */
  async skipReason(job: JobDefinition, tick: FiredTick): Promise<string | undefined> {
    if (this.schedules.isDue(job, tick)) return undefined;
    await this.sync(job);
    return this.schedules.isDue(job, tick) ? undefined : NOT_DUE.error;
  }

  begin(start: RunStart): Promise<StartedRun | Refusal> {
    return this.starts.join(start, this.record(start));
  }

  /** Starts a pending run, unless another instance has. @param mask the shards that it is for */
  async beginRequested(job: JobDefinition, order: RunRequest, mask?: bigint): Promise<StartedRun | Refusal> {
    const shards = job.shards && mask !== undefined ? { of: job.shards.of, mask } : undefined;
    const request = { ...order, tickMs: order.rerunMs ?? order.tickMs };
    return this.noteShards(job, await this.writeBegin(job, request, { shards, isTimed: true }));
  }

  end(job: JobDefinition, started: StartedRun, ending: RunEnding, lines: readonly LogLine[]): void {
    this.starts.leave(started);
    this.shardRuns.end(job, started, this.logs.nowMs);
    const sending = this.report(job, started, ending, lines).finally(() => this.reports.delete(sending));
    // only shutdown waits for this write
    this.reports.add(sending);
  }

  alert(job: JobDefinition, { order, beganMs, shards, isNoted }: StartedRun, alert: RunAlert): void {
    const run = { ...order, replica: this.replica, beganMs, ...(shards && { shards: storedShards(shards) }) };
    this.listener.failed(job.name, { ...run, ...alert });
    if (isNoted && alert.outcome === 'timed-out')
      void this.writeOrBuffer(job, { type: 'overrun', id: order.id });
  }

  isBlocking(job: JobDefinition, started: StartedRun): boolean {
    return this.blocked.areBehind(job, started);
  }

  /** Call after a tick has been recorded as refused by a guard. */
  reviewDeclined(job: JobDefinition, id: string): void {
    const alert = this.blocked.alertFor(job, id, this.replica);
    if (alert) this.listener.failed(job.name, alert);
  }

  isCrashLooping({ name }: JobDefinition): boolean {
    return isCrashLooping(this.logs.job(name).data.runs, this.membership);
  }

  /** The mask of the shards that have started for a tick, as last read. */
  startedShards({ name }: JobDefinition, tickMs: number): bigint {
    return startedShards(this.logs.job(name).data, tickMs);
  }

  /** Returns the runs that the log assigned to this instance although their `begin` failed. No other instance starts them. */
  unconfirmedStarts({ name }: JobDefinition): RunRequest[] {
    const orders = this.unconfirmed.get(name);
    if (!orders) return [];
    const state = this.logs.job(name);
    const assigned: RunRequest[] = [];
    for (const order of orders.values()) {
      const run = state.run(order.id);
      if (run?.replica === this.replica && run.outcome === undefined) assigned.push(order);
      else if (!state.order(order.id)) orders.delete(order.id);
    }
    if (orders.size === 0) this.unconfirmed.delete(name);
    return assigned;
  }

  /** Skips a pending run. */
  async drop(job: JobDefinition, { id }: RunRequest, { error, reason }: Explanation): Promise<void> {
    await this.write(job, { type: 'drop', id, why: error, reason, replica: this.replica });
  }

  /** Records a tick that is not caught up, because a later one is due too. */
  async skipSuperseded(job: JobDefinition, tickMs: number): Promise<void> {
    const atMs = Math.floor(this.logs.nowMs);
    const order = { id: runId(job.name, tickMs), tickMs, cause: 'cron', attempt: 1 } as const;
    const skip = { outcome: 'skipped', ...SUPERSEDED, beganMs: atMs, endedMs: atMs } as const;
    await this.writeOrBuffer(job, { type: 'late', order, replica: this.replica, ...skip });
  }

  /** Sends the buffered entries. */
  async flushUnsent(): Promise<void> {
    this.isUnavailable = false;
    this.isRejected = false;
    while (this.unsent.length > 0) {
      const [first] = this.unsent;
      if (!first) return;
      await this.send(first.job, first.entry);
      if (this.unsent[0] === first) await this.unsent.shift()?.onSettled?.(true);
    }
  }

  /** Stores the new log lines of a run in progress. */
  async flushLog(scope: RunScope): Promise<void> {
    const { job, order, lines } = scope;
    if (lines.length === 0) return;
    await this.send(job, { type: 'output', id: order.id, lines });
    scope.lines = scope.lines.filter((line) => !lines.includes(line));
  }

  /** Waits up to `limitMs` for outcomes that are being written, and reports the dropped ticks. Call after the drain. */
  async flush(limitMs: number): Promise<void> {
    await this.starts.emptied();
    for (const [job, runs] of this.dropped) this.listener.failed(job, summaryOf(runs));
    this.dropped.clear();
    if (this.reports.size > 0)
      await settledWithin(this.context.clock, limitMs, Promise.allSettled(this.reports));
  }

  private async record(start: RunStart): Promise<StartedRun | Refusal> {
    const { job, tickMs, part } = start;
    const order: RunRequest = { id: runId(job.name, tickMs, 1, part), tickMs, cause: 'cron', attempt: 1 };
    const { after } = job.policy;
    if (after !== undefined && job.isOncePerTick) return { why: await this.enqueue(start, order, after) };
    const writing = this.needsConfirmation(start)
      ? this.claim(start, order)
      : this.writeBegin(job, order, start);
    const started = this.noteShards(job, await writing);
    if ('why' in started || !started.isNoted || !job.isOncePerTick) return started;
    const why = await this.recheck(start, started.order);
    return why === undefined ? started : this.withdraw(job, started.order, why);
  }

  /**
   * Whether another instance could repeat the tick if it ran without a record. An instance that starts later fires no
   * earlier tick, but it does complete the shards of one. A long leadership is no substitute: the leader may hand off
   * right after the run, to a successor whose timer is late.
   */
  private needsConfirmation({ job, isContested = false }: RunStart): boolean {
    const { logs, membership, replica } = this;
    // a server that has always rejected the records has none, as with `records: false`
    if (membership.joinedMs === undefined) return isContested && !this.isRejected;
    const hasRival = (): boolean =>
      logs.replicas.withJob(job.name, membership.beatMs).some((one) => one !== replica);
    return isContested && (job.shards !== undefined || hasRival());
  }

  /** Starts a tick only if its record is confirmed. Otherwise, the supervision catches it up or reports it. */
  private async claim(start: RunStart, order: RunRequest): Promise<StartedRun | Refusal> {
    const { job, tickMs, part = '' } = start;
    const write = async (): Promise<StartedRun | Refusal | undefined> => {
      const started = await this.writeBegin(job, order, start, true);
      return 'why' in started || started.isNoted || !this.needsConfirmation(start) ? started : undefined;
    };
    const isBehind = this.claims.oldestMs(job.name) !== Infinity;
    const first = isBehind ? undefined : await write();
    if (!isBehind && !first) this.warnIfRejected(job);
    const outcome = first ?? (await this.claims.confirm(start, write));
    if (!outcome || ('why' in outcome && this.isUnavailable)) this.claims.abandon(job.name, order.id);
    if (outcome) return outcome;
    const { error: why, reason } = UNCONFIRMED;
    if (job.shards) this.declined.add(job, { tickMs, part, why, reason });
    this.context.log.warn(
      `The run ${order.id} did not start, because the lock server did not confirm its record in time. Its tick will be caught up or reported as missed. Check that the server is reachable and not full.`,
    );
    return { why };
  }

  /** An outage has its own log line, and ends without an operator. */
  private warnIfRejected({ name }: JobDefinition): void {
    if (!this.isUnavailable || this.lastError === undefined || isOutage(this.lastError)) return;
    this.context.log.warn(
      `The ticks of ${name} do not start while the lock server rejects their records, which keep other instances from repeating them. If the server is full, free space by hand or raise its limit (maxmemory on Redis). ${errorMessage(this.lastError)}`,
    );
  }

  /** Checks a claimed tick against the state that its first write returned. Returns the reason to skip it. */
  private async recheck(
    { job, tickMs, source = job.plan }: RunStart,
    { id }: RunRequest,
  ): Promise<Explanation | undefined> {
    await this.attempt(job, () => this.schedules.reconcile(job));
    if (!this.schedules.isDue(job, { tickMs, source })) return NOT_DUE;
    const { runs, orders } = this.logs.job(job.name).data;
    const isRerun = [...runs, ...orders].some(
      (run) => run.rerunMs !== undefined && firstAttemptId(run.id) === id,
    );
    return isRerun ? explain('already-run', 'the tick has been rerun manually') : undefined;
  }

  /** Queues a tick until its dependency is done. Returns the reason why it does not run now. */
  private async enqueue(call: RunStart, tick: RunRequest, after: string): Promise<string> {
    const { job } = call;
    const order = { ...tick, cause: 'after' } as const;
    const nextMs = this.schedules.timeline(job)(order.tickMs);
    const reportSuperseded = async (): Promise<void> => {
      for (const run of this.logs.job(job.name).data.runs)
        if (run.supersededBy === order.id)
          this.listener.failed(job.name, {
            ...run,
            error: `${run.error} It was still waiting for ${after}.`,
          });
    };
    const state = await this.write(
      job,
      { type: 'order', order, ...(nextMs !== undefined && { nextMs }) },
      !this.isRejected,
    );
    if (!state) {
      if (this.logs.job(job.name).data.paused) return 'the job is paused';
      const error = `it depends on ${after}, whose status could not be read from the lock server`;
      const { nowMs } = this.logs;
      const result = {
        replica: this.replica,
        outcome: 'skipped',
        reason: 'dependency',
        error,
        beganMs: nowMs,
        endedMs: nowMs,
      } as const;
      // the failed write may have arrived
      await this.writeOrBuffer(job, { type: 'late', order, ...result }, reportSuperseded);
      this.listener.failed(job.name, { ...order, ...result });
      return error;
    }
    await reportSuperseded();
    const why = await this.recheck(call, order);
    if (why !== undefined) await this.drop(job, order, why);
    this.listener.changed(job);
    return why?.error ?? (state.data.paused ? 'the job is paused' : `it is waiting for ${after}`);
  }

  private async writeBegin(
    job: JobDefinition,
    order: RunRequest,
    { shards, isTimed, isClaimed }: Pick<RunStart, 'shards' | 'isTimed' | 'isClaimed'>,
    isAwaited = false,
  ): Promise<StartedRun | Refusal> {
    const nextMs = this.schedules.timeline(job)(order.tickMs);
    const state = await this.write(
      job,
      {
        type: 'begin',
        order,
        replica: this.replica,
        ...(nextMs !== undefined && { nextMs }),
        ...(shards && { shards: storedShards(shards) }),
        ...(isClaimed && { isClaimed }),
      },
      isAwaited || (isClaimed && !this.isRejected),
    );
    if (state) this.unconfirmed.get(job.name)?.delete(order.id);
    else if (order.cause !== 'cron')
      this.unconfirmed.set(
        job.name,
        (this.unconfirmed.get(job.name) ?? new Map<string, RunRequest>()).set(order.id, order),
      );
    // the response to an earlier attempt may have arrived after its timeout
    const known = isAwaited ? this.logs.job(job.name) : state;
    const own = known?.data.runs.findLast(
      ({ id, tickMs, replica, outcome }) =>
        outcome === undefined &&
        replica === this.replica &&
        (id === order.id || (isClaimed && tickMs === order.tickMs)),
    );
    const started = { beganMs: this.logs.nowMs, shards, dueShards: shards?.mask };
    if (known && own) {
      if (shards && isTimed) started.dueShards = shards.mask & ~startedShards(known.data, own.tickMs, own);
      if (started.dueShards === 0n) return this.withdraw(job, own, SHARDS_HAVE_RUN);
      return { ...started, order: orderOf(own), isNoted: true };
    }
    const { paused } = (state ?? this.logs.job(job.name)).data;
    if (paused && order.cause !== 'manual') return { why: `${paused.by} has paused the job` };
    const run = state?.run(order.id);
    if (run) return { why: `it has been run by ${replicaName(run.replica)}` };
    // a requested run starts only once the log has assigned it to an instance
    return order.cause === 'cron'
      ? { ...started, order, isNoted: false }
      : { why: 'the run is no longer requested' };
  }

  private noteShards(job: JobDefinition, started: StartedRun | Refusal): StartedRun | Refusal {
    if ('order' in started) this.shardRuns.start(job, started);
    return started;
  }

  /** Ends a run that turns out not to be due. */
  private async withdraw(job: JobDefinition, { id }: RunRequest, why: Explanation): Promise<Refusal> {
    await this.writeOrBuffer(job, { type: 'end', id, replica: this.replica, outcome: 'skipped', ...why });
    return { why: why.error };
  }

  private async report(
    job: JobDefinition,
    { order, isNoted, beganMs, shards, isDropped }: StartedRun,
    ending: RunEnding,
    lines: readonly LogLine[],
  ): Promise<void> {
    const { stack, retryInMs } = ending;
    const stored = { replica: this.replica, ...storedEndingOf(ending) };
    const retry = retryInMs !== undefined && { retryInMs };
    const whole = {
      ...stored,
      beganMs,
      endedMs: this.logs.nowMs,
      ...(shards && { shards: storedShards(shards) }),
    };
    const entry: JobEntry = isNoted
      ? { type: 'end', id: order.id, ...stored, ...retry }
      : { type: 'late', order, ...whole, ...retry };
    const output: OutputEntry = {
      type: 'output',
      id: order.id,
      lines,
      ...(stack !== undefined && { stack }),
    };
    const hasOutput = lines.length > 0 || stack !== undefined;
    const run = { ...order, ...whole };
    if (isFinalFailure(ending) && isDropped)
      this.dropped.set(job.name, [...(this.dropped.get(job.name) ?? []), run]);
    const checkRetry = async (isWritten: boolean): Promise<void> => {
      if (!ending.needsReport || !retry) return;
      if (!isWritten) return this.listener.failed(job.name, run, stack);
      // through the log, because the process that has removed the job may have found the retry too
      if (this.schedules.isRemoved(job) || !hasNextAttempt(this.logs.job(job.name), order))
        await postFailure(this.logs, { job: job.name, run, stack });
    };
    await Promise.all([
      hasOutput && this.writeOrBuffer(job, output),
      this.writeOrBuffer(job, entry, checkRetry),
    ]);
    if (isFinalFailure(ending) && !isDropped) this.listener.failed(job.name, run, stack);
    else if (ending.reason === 'guard' && !isOneOff(job.plan)) this.reviewDeclined(job, order.id);
    this.listener.changed(job);
  }

  /** A full buffer discards output before outcomes. */
  private async writeOrBuffer(
    job: JobDefinition,
    entry: JobEntry | OutputEntry,
    onSettled?: UnsentEntry['onSettled'],
  ): Promise<void> {
    if (await this.write(job, entry)) return onSettled?.(true);
    const { unsent } = this;
    unsent.push({ job: job.name, entry, onSettled });
    if (unsent.length <= MAX_UNSENT) return;
    const index = unsent.findIndex((one) => one.entry.type === 'output');
    await unsent.splice(Math.max(0, index), 1)[0]?.onSettled?.(false);
  }

  private async send(job: string, entry: JobEntry | OutputEntry): Promise<JobState> {
    if (entry.type !== 'output') return this.logs.add(job, entry);
    await this.logs.addOutput(job, entry);
    return this.logs.job(job);
  }

  /** Returns the state after the write, or undefined if it failed. */
  private write(
    job: JobDefinition,
    entry: JobEntry | OutputEntry,
    isUrgent = false,
  ): Promise<JobState | undefined> {
    return this.attempt(job, () => this.send(job.name, entry), isUrgent);
  }

  /** @param isUrgent whether to try despite an earlier failure: a run waits for it, or a lock has just been granted */
  private async attempt<T>(
    job: JobDefinition,
    request: () => Promise<T>,
    isUrgent = false,
  ): Promise<T | undefined> {
    const wasUnavailable = this.isUnavailable;
    if (wasUnavailable && !isUrgent) return undefined;
    try {
      const result = await request();
      if (wasUnavailable) this.isUnavailable = false;
      return result;
    } catch (error) {
      this.lastError = error;
      if (wasUnavailable) return undefined;
      this.isUnavailable = true;
      this.context.log.warn(
        `Could not write the job record of ${job.name}; retrying: ${errorMessage(error)}`,
        error,
      );
      return undefined;
    }
  }
}

/** The record of the latest dropped tick, which stands for all of them. */
function summaryOf(runs: readonly StoredRun[]): StoredRun {
  const latest = runs.reduce((a, b) => (a.tickMs > b.tickMs ? a : b));
  if (runs.length === 1) return latest;
  const first = dateOf(Math.min(...runs.map(({ tickMs }) => tickMs)));
  return {
    ...latest,
    error: `${latest.error} In all, ${runs.length} ticks were dropped, starting at ${first}.`,
  };
}

function orderOf({ id, tickMs, cause, attempt, by }: RunRequest): RunRequest {
  return { id, tickMs, cause, attempt, ...(by !== undefined && { by }) };
}
