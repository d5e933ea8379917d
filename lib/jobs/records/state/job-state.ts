/** The replicated state machine that derives a job's runs and schedule from its log. */
import { evictOldest } from '../../../common/collections/evict-oldest.js';
import { isAudited, isOneOff, type JobPlan } from '../../definitions/job-plan.js';
import type { RunRequest } from '../../definitions/run-request.js';
import { evictedOf, withoutRange, withRange } from './audit-backlog.js';
import type { JobData, PendingRun, StoredRun } from './job-data.js';
import { firstAttemptId, isTriggered, nextAttempt, replicaName, runId } from './run-id.js';
import type { Entry, JobEntry, JobOutcome, StoredShards } from './job-entry.js';
import { asciiJson } from '../job-log-store.js';
import { allShards, parseMask } from '../../definitions/shard-mask.js';
import { explainCancelled, explainMissed, reasonOf, SUPERSEDED } from './run-reasons.js';
import { union, withProgress, withSettledTicks } from './shard-progress.js';

/** The number of finished runs, and of failures, retained per job. */
export const RETAINED_RUNS = 20;
const RETAINED_FAILURES = 10;
const MAX_EVICTED = 100;
/** Tick locks are kept for at least this long. */
export const MIN_KEEP_MS = 60_000;
/** Manual requests within this time are merged. */
export const DOUBLE_CLICK_MS = 1_000;

/**
 * Applies a job's log. All instances apply the same entries in the same order, so they agree on who runs a tick, what is
 * due and what was missed. Duplicate and stale entries have no effect.
 *
 * A run is pending (in `orders`), running (in `runs`, without an outcome) or finished (with a `JobOutcome`). A late
 * start can replace `missed` and `skipped`, and a late end can replace `died`.
 *
 * A log that any release has stored must give the same state, and in a rolling deployment the previous release applies
 * and compacts the same log. The rules that decide which runs and orders exist, and how `accountedMs` moves, must
 * therefore never change. A compaction by the previous release keeps the unknown fields of a plan, an order and the
 * snapshot, but can lose any other addition. Such a loss must neither repeat a run nor hide a missed one.
 */
export class JobState {
  private readonly state: JobData;
  /**
   * Crashed runs that were removed from the history before they could be reported. The history keeps only the finished
   * runs that began last, so a run that began long ago can drop out at the moment it is marked as `died`.
   */
  private readonly evicted = new Map<string, StoredRun>();

  constructor(snapshot: string | undefined) {
    const { savedMs, ...stored } = JSON.parse(snapshot ?? '{}') as Partial<JobData> & { savedMs?: number };
    this.state = { accountedMs: 0, runs: [], orders: [], parts: [], ...stored };
    // A compaction by 0.13 copies the evicted ranges but ignores their audit, so they would be reported again.
    if (savedMs !== latestChangeMs(this.state)) delete this.state.evictedRanges;
  }

  get data(): Readonly<JobData> {
    return this.state;
  }

  /** The serialized state, as the constructor accepts it. */
  get snapshot(): string {
    const { state } = this;
    return asciiJson({ ...state, savedMs: state.evictedRanges && latestChangeMs(state) });
  }

  /**
   * The cursor: the time after which the check for missed ticks continues. It is normally `accountedMs`, but a change
   * of the schedule can leave an unchecked tick before that.
   */
  get cursorMs(): number {
    const { plan, accountedMs, nextMs = Infinity } = this.state;
    return plan?.previous ? Math.min(accountedMs, nextMs - 1) : accountedMs;
  }

  /** Whether a tick lies after the cursor or in an `unaudited` range. */
  isUnaudited(tickMs: number): boolean {
    const { unaudited = [] } = this.state;
    return (
      tickMs > this.cursorMs ||
      unaudited.some(({ afterMs, untilMs }) => afterMs < tickMs && tickMs <= untilMs)
    );
  }

  run(id: string): StoredRun | undefined {
    return this.state.runs.find((run) => run.id === id);
  }

  /** Like `run`, but also finds a crashed run that has left the history before it could be reported. */
  runToReport(id: string): StoredRun | undefined {
    return this.run(id) ?? this.evicted.get(id);
  }

  order(id: string): PendingRun | undefined {
    return this.state.orders.find((order) => order.id === id);
  }

  /** The combined outcome of a tick's shards; undefined if none is recorded. */
  shardOutcome(tickMs: number): 'done' | 'failed' | 'open' | undefined {
    const parts = this.state.parts.find((known) => known.tickMs === tickMs);
    if (!parts) return undefined;
    if (parts.failed) return 'failed';
    return parseMask(parts.done) === allShards(parts.of) ? 'done' : 'open';
  }

  /** Updates the state with the next entry of the log, which was written at `atMs`. */
  apply(atMs: number, entry: JobEntry): void {
    const isUnused = entry.type === 'unused' || entry.type === 'cleared';
    this.state.unusedSinceMs = isUnused ? (this.state.unusedSinceMs ?? atMs) : undefined;
    switch (entry.type) {
      case 'plan':
        return this.plan(atMs, entry);
      case 'begin':
        return this.begin(atMs, entry);
      case 'end':
        return this.end(atMs, entry);
      case 'late':
        return this.addLate(entry);
      case 'overrun':
        return this.markOverrun(entry);
      case 'died':
        return this.markDied(atMs, entry);
      case 'missed':
        return this.miss(atMs, entry);
      case 'order':
        return this.enqueue(atMs, entry);
      case 'drop':
        return this.drop(atMs, entry);
      case 'handoff':
        this.state.handoff = { afterMs: entry.afterMs, atMs };
        return;
      case 'audited':
        Object.assign(this.state, withoutRange(this.state, entry));
        return;
      case 'pause':
        this.deferAudit(atMs);
        this.state.paused ??= { by: entry.by, atMs };
        return;
      case 'resume':
        return this.resume(atMs);
      case 'cancel':
        return this.cancel(atMs, entry);
      case 'cleared':
      case 'unused':
      case 'used':
        return;
      default:
        // written by a later release
        return;
    }
  }

  /** Discards the older half of the runs or of the pending runs, whichever takes more space. */
  shrink(): void {
    const { runs, orders } = this.state;
    const larger = asciiJson(orders).length > asciiJson(runs).length ? orders : runs;
    larger.splice(0, Math.floor(larger.length / 2));
  }

  /**
   * Stores the job's schedule. A new or changed one moves the cursor to now, so that it starts without missed ticks.
   */
  private plan(atMs: number, { plan, nextMs }: Entry<'plan'>): void {
    const { state } = this;
    const { plan: known } = state;
    state.plan = plan;
    if (known?.pattern === plan.pattern && known.timeZone === plan.timeZone) {
      state.nextMs ??= nextMs;
      return;
    }
    state.nextMs = undefined;
    this.advanceCursor(atMs, nextMs);
  }

  /**
   * Records the start of a run. It has no effect if another start has won, if the run is no longer pending, or if the
   * job is paused and the run is not manual.
   */
  private begin(atMs: number, entry: Entry<'begin'>): void {
    const { state } = this;
    const { replica, nextMs, shards, isClaimed } = entry;
    let { order } = entry;
    if (state.paused && order.cause !== 'manual') return;
    let known = this.run(order.id);
    // The instance holds the tick's lock although the tick has a record, as after a crash of the previous holder. The
    // loop marks each open attempt of another instance as died, and makes this start the next attempt.
    const isRepeat = isClaimed && known !== undefined;
    for (
      let before = isRepeat ? known : undefined;
      before && canRunAgain(before, replica, atMs);
      before = known
    ) {
      this.markDied(atMs, { type: 'died', id: before.id, by: replica });
      order = nextAttempt(before);
      known = this.run(order.id);
    }
    // If this id already has a record, the start can replace it only if that says `missed` or `skipped`.
    if (known && known.outcome !== 'missed' && known.outcome !== 'skipped') return;
    const pending = this.order(order.id);
    if (order.cause !== 'cron' && !pending && !isRepeat) return;
    state.runs = state.runs.filter((run) => run !== known);
    state.orders = state.orders.filter((one) => one !== pending);
    this.insert({ ...order, replica, beganMs: atMs, ...(shards && { shards }) });
    this.startShards(order, shards);
    if (order.cause === 'cron') this.accountTick(order.tickMs, nextMs);
  }

  /** Records the outcome of a run, and queues its retry. Only the instance that started the run can end it. */
  private end(atMs: number, entry: Entry<'end'>): void {
    const { id, replica, outcome, retryInMs } = entry;
    const run = this.run(id);
    if (run?.replica !== replica || outcome === 'running') return;
    if (run.outcome !== undefined && run.outcome !== 'died') return;
    const next = nextAttempt(run);
    if (this.run(next.id)) {
      // The run was taken for crashed, and its next attempt has started. That one decides, so this outcome is only
      // noted.
      return this.change(run, { error: `${run.error ?? ''} It later reported "${outcome}".`.trim() });
    }
    this.state.orders = this.state.orders.filter((order) => order.id !== next.id);
    const { error: _, ...rest } = run;
    this.replace(run, { ...rest, endedMs: atMs, outcome, ...detailsOf(entry) });
    // A long run can drop out of the history as it ends. Its times are kept, so that the ticks that were refused during
    // it can still be put down to this run.
    if (!this.run(id)) this.state.lastLongRun = { beganMs: run.beganMs, endedMs: atMs };
    if (reasonOf(entry) !== 'already-run') this.recordShards(run, outcome, retryInMs !== undefined);
    if (outcome === 'done') this.resolve(run);
    if (retryInMs !== undefined) this.state.orders.push({ ...next, dueMs: atMs + retryInMs });
  }

  /**
   * Marks the unsuccessful runs that a success has made up for: the earlier attempts of its tick and, if it was
   * triggered manually, the runs of the latest scheduled tick before it.
   */
  private resolve(success: StoredRun): void {
    const { state } = this;
    if (success.attempt === 1 && !isTriggered(success)) return;
    const latestMs = isTriggered(success) ? latestTickOf(state.runs, success.tickMs) : undefined;
    state.runs = state.runs.map((run) => {
      const isOpen = run.outcome !== undefined && run.outcome !== 'done' && run.resolvedBy === undefined;
      const isCovered = run.tickMs === latestMs || firstAttemptId(run.id) === firstAttemptId(success.id);
      return isOpen && isCovered ? { ...run, resolvedBy: success.id } : run;
    });
  }

  /** Records a finished run in one step, because it was skipped or missed, or its start could not be written. */
  private addLate(entry: Entry<'late'>): void {
    const { order, replica, outcome, beganMs, endedMs, retryInMs, shards } = entry;
    const known = this.run(order.id);
    // the start was recorded, but the response was lost
    if (known?.replica === replica) return this.end(endedMs, { ...entry, type: 'end', id: order.id });
    if (outcome === 'running' || (known && known.outcome !== 'missed')) return;
    const { state } = this;
    state.runs = state.runs.filter((run) => run !== known);
    state.orders = state.orders.filter(({ id }) => id !== order.id);
    this.insert({
      ...order,
      replica,
      beganMs,
      endedMs,
      outcome,
      ...detailsOf(entry),
      ...(shards && { shards }),
    });
    this.startShards(order, shards);
    if (shards) this.recordShards({ ...order, shards }, outcome, retryInMs !== undefined);
    if (order.cause === 'cron') this.accountTick(order.tickMs);
    if (retryInMs !== undefined) state.orders.push({ ...nextAttempt(order), dueMs: endedMs + retryInMs });
  }

  private markOverrun({ id }: Entry<'overrun'>): void {
    const run = this.run(id);
    if (run && run.outcome === undefined) this.change(run, { isOverrun: true });
  }

  /** Ends an open run as crashed, and queues its retry if it has one. */
  private markDied(atMs: number, { id, by, retryInMs }: Entry<'died'>): void {
    const run = this.run(id);
    if (!run || run.outcome !== undefined) return;
    const died = diedRunOf(run, by, atMs);
    this.replace(run, died);
    if (!this.run(id)) evictOldest(this.evicted.set(id, died), MAX_EVICTED);
    this.recordShards(run, 'died', retryInMs !== undefined);
    if (retryInMs !== undefined) this.state.orders.push({ ...nextAttempt(run), dueMs: atMs + retryInMs });
  }

  /**
   * Accounts for ticks that no instance has run. Those in `runs` are queued to be caught up, and the `lost` ones get
   * one `missed` record together.
   */
  private miss(atMs: number, entry: Entry<'missed'>): void {
    const { fromMs, toMs, nextMs, runs, lost, latestMs, by } = entry;
    const { state } = this;
    // if several instances detect the gap, the first entry wins
    if (fromMs !== state.accountedMs || state.paused || !state.plan) return;
    state.nextMs = undefined;
    this.advanceCursor(toMs, nextMs);
    if (entry.unrecordedMs !== undefined) state.unrecordedMs = entry.unrecordedMs;
    const { job } = state.plan;
    for (const tickMs of runs) {
      const order: RunRequest = { id: runId(job, tickMs), tickMs, cause: 'misfire', attempt: 1 };
      if (!this.run(order.id) && !this.order(order.id)) state.orders.push({ ...order, dueMs: atMs });
    }
    const id = runId(job, latestMs);
    if (lost === 0 || this.run(id)) return;
    const order = { id, tickMs: latestMs, cause: 'cron', attempt: 1, foundBy: by } as const;
    this.insert({
      ...order,
      replica: '',
      beganMs: atMs,
      endedMs: atMs,
      outcome: 'missed',
      ...explainMissed(entry),
    });
  }

  /**
   * Adds a pending run. A manual one is ignored if another is pending, or was requested within `DOUBLE_CLICK_MS`. Any
   * other is ignored during a pause, and otherwise replaces the pending runs with the same cause.
   */
  private enqueue(atMs: number, { order, nextMs }: Entry<'order'>): void {
    const { state } = this;
    if (this.run(order.id) || this.order(order.id)) return;
    if (order.cause === 'manual') {
      const isDuplicate = ({ cause, tickMs }: RunRequest): boolean =>
        cause === 'manual' && Math.abs(order.tickMs - tickMs) < DOUBLE_CLICK_MS;
      if (state.orders.some(({ cause }) => cause === 'manual') || state.runs.some(isDuplicate)) return;
    } else {
      if (state.paused) return;
      this.accountTick(order.tickMs, nextMs);
      for (const older of state.orders)
        if (older.cause === order.cause) this.skip(atMs, older, { ...SUPERSEDED, supersededBy: order.id });
    }
    state.orders.push({ ...order, dueMs: atMs });
  }

  private drop(atMs: number, { id, why, reason, replica }: Entry<'drop'>): void {
    const order = this.order(id);
    if (order) this.skip(atMs, order, { error: why, ...(reason && { reason }) }, replica);
  }

  /** Ends a pause. The ticks and retries that were due during it are not caught up, except for a stored one-off job. */
  private resume(atMs: number): void {
    const { state } = this;
    if (!state.paused) return;
    state.paused = undefined;
    state.nextMs = undefined;
    this.advanceCursor(atMs);
    if (keepsOverdueRuns(state.plan)) return;
    state.orders = state.orders.filter(({ cause, dueMs }) => cause === 'manual' || dueMs > atMs);
  }

  /** Skips a pending run. A running one is only marked as cancelled, and stays open until its instance ends it. */
  private cancel(atMs: number, { id, by }: Entry<'cancel'>): void {
    const run = this.run(id);
    const order = this.order(id);
    if (order) this.skip(atMs, order, explainCancelled(by));
    else if (run && run.outcome === undefined) this.change(run, { cancelledBy: by });
  }

  /** Replaces a pending run with a `skipped` record. */
  private skip(atMs: number, order: PendingRun, why: Partial<StoredRun>, replica = ''): void {
    const { state } = this;
    state.orders = state.orders.filter((one) => one !== order);
    const { dueMs: _, ...rest } = order;
    this.insert({ ...rest, replica, beganMs: atMs, endedMs: atMs, outcome: 'skipped', ...why });
  }

  /** Notes that a tick has a record, so that it is not reported as missed. */
  private accountTick(tickMs: number, nextMs?: number): void {
    // The cursor stops at a gap only for a once-per-tick job whose next tick is known. In all other cases it jumps to
    // this tick, so the ticks in between are kept for a later check.
    if (this.state.nextMs === undefined || !this.state.plan?.isOncePerTick) this.deferAudit(tickMs - 1);
    this.advanceCursor(tickMs, nextMs);
  }

  /**
   * Saves the range from the cursor to `untilMs` in `unaudited`, so that it is checked for missed ticks later. That is
   * needless if the job is paused, does not report missed ticks, or is known to have no tick in the range.
   */
  private deferAudit(untilMs: number): void {
    const { state, cursorMs: afterMs } = this;
    if (!state.plan || !isAudited(state.plan) || state.paused || (state.nextMs ?? afterMs) > untilMs) return;
    Object.assign(state, withRange(state, { afterMs, untilMs }));
  }

  /**
   * Moves the cursor forward to `atMs`, and notes `nextMs` as the tick after it. For a once-per-tick job, it does
   * nothing if the tick that was expected next lies before `atMs`, because that tick still has to be accounted for.
   */
  private advanceCursor(atMs: number, nextMs?: number): void {
    const { state } = this;
    const isNext = !state.plan?.isOncePerTick || atMs <= (state.nextMs ?? Infinity);
    if (atMs < state.accountedMs || !isNext) return;
    state.accountedMs = atMs;
    state.nextMs = nextMs;
  }

  private change(run: StoredRun, changes: Partial<StoredRun>): void {
    this.replace(run, { ...run, ...changes });
  }

  private replace(old: StoredRun, run: StoredRun): void {
    this.state.runs = this.state.runs.map((one) => (one === old ? run : one));
    this.trim();
  }

  /** Adds a run's outcome to the progress of its tick. A failure does not count if a retry follows (`isRepeated`). */
  private recordShards(
    { tickMs, shards }: Pick<StoredRun, 'tickMs' | 'shards'>,
    outcome: JobOutcome,
    isRepeated: boolean,
  ): void {
    if (!shards) return;
    const [of, mask] = shards;
    const isDone = outcome === 'done';
    this.changeProgress(tickMs, of, ({ done, failed }) => ({
      done: isDone ? union(done, mask) : done,
      failed: failed || !(isDone || isRepeated),
    }));
  }

  /**
   * Notes which shards have started for a tick. The runs of an interval are left out unless they are triggered, because
   * each instance has its own times for them.
   */
  private startShards(order: RunRequest, shards: StoredShards | undefined): void {
    const { state } = this;
    if (!shards || !(isTriggered(order) || (state.plan && isAudited(state.plan)))) return;
    if (state.settledTicks?.includes(order.tickMs)) return;
    this.changeProgress(order.tickMs, shards[0], ({ started }) => ({
      started: union(started, shards[1]),
      ...(isTriggered(order) && { isTriggered: true }),
    }));
  }

  /** Updates a tick's shard progress, and remembers the completed ticks that thereby drop out of `parts`. */
  private changeProgress(tickMs: number, of: number, change: Parameters<typeof withProgress>[3]): void {
    const { state } = this;
    const parts = withProgress(state.parts, tickMs, of, change);
    const settledTicks = withSettledTicks(state, parts);
    Object.assign(state, { parts }, settledTicks.length > 0 && { settledTicks });
  }

  /** Inserts by start time, because a run may be recorded late. */
  private insert(run: StoredRun): void {
    const { runs } = this.state;
    const before = runs.findLastIndex(({ beganMs }) => beganMs <= run.beganMs);
    runs.splice(before + 1, 0, run);
    this.trim();
  }

  /** Retains open runs, the latest finished runs and the latest failures. */
  private trim(): void {
    const { runs } = this.state;
    const ended = runs.filter(({ outcome }) => outcome !== undefined);
    const failures = ended.filter(({ outcome }) => outcome !== 'done' && outcome !== 'skipped');
    const kept = new Set([...ended.slice(-RETAINED_RUNS), ...failures.slice(-RETAINED_FAILURES)]);
    this.state.runs = runs.filter((one) => one.outcome === undefined || kept.has(one));
    const discarded = ended.filter((one) => !kept.has(one));
    Object.assign(this.state, evictedOf(this.state, this.cursorMs, discarded));
  }
}

/** Changes with each new record, also during a pause, when the cursor does not move. */
function latestChangeMs({ accountedMs, runs }: JobData): number {
  return Math.max(accountedMs, runs.at(-1)?.beganMs ?? 0);
}

type RunDetails = Pick<
  StoredRun,
  'error' | 'reason' | 'missedTicks' | 'missedSinceMs' | 'exceptTicks' | 'finishedMs' | 'result'
>;

function detailsOf({
  error,
  reason,
  missedTicks,
  missedSinceMs,
  exceptTicks,
  finishedMs,
  result,
}: RunDetails): RunDetails {
  return {
    ...(error !== undefined && { error }),
    ...(reason !== undefined && { reason }),
    ...(missedTicks !== undefined && { missedTicks }),
    ...(missedSinceMs !== undefined && { missedSinceMs }),
    ...(exceptTicks !== undefined && { exceptTicks }),
    ...(finishedMs !== undefined && { finishedMs }),
    ...(result !== undefined && { result }),
  };
}

/**
 * Whether the runs that were due during a pause still start after it. They do for a stored one-off job, which has no
 * later tick. This rule may differ between releases, because a stored job's row is not replayed from a log.
 */
export function keepsOverdueRuns(plan: JobPlan | undefined): boolean {
  return plan?.isStored === true && isOneOff(plan);
}

/**
 * Whether an instance that has just acquired a tick's lock may run the tick again, given its earlier run. It may if
 * that run is still open on another instance, has crashed, or ran to its end at least `MIN_KEEP_MS` ago.
 */
function canRunAgain({ outcome, replica, endedMs = 0 }: StoredRun, byReplica: string, atMs: number): boolean {
  if (outcome === undefined) return replica !== byReplica;
  if (outcome === 'missed' || outcome === 'skipped') return false;
  // A tick's lock is kept for at least `MIN_KEEP_MS`. If it was free sooner after a finished run, it has been lost,
  // which must not cause a second run.
  return outcome === 'died' || atMs - endedMs >= MIN_KEEP_MS;
}

/** The record of a run whose crash the instance `by` has detected. */
export function diedRunOf(run: StoredRun, by: string, atMs: number): StoredRun {
  const error = `Its instance stopped sending heartbeats (detected by ${replicaName(by)}).`;
  return { ...run, endedMs: atMs, outcome: 'died', error, foundBy: by };
}

/** The latest scheduled tick with a record, up to a time; -Infinity if there is none. */
export function latestTickOf(runs: readonly StoredRun[], untilMs: number): number {
  const scheduled = runs.filter(
    (run) => !isTriggered(run) && reasonOf(run) !== 'not-due' && run.tickMs <= untilMs,
  );
  return Math.max(...scheduled.map(({ tickMs }) => tickMs));
}
