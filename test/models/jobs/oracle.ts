/**
 * Checks the guarantee of docs/guides/cron-jobs.md: each tick that was due ran exactly once, per shard, or was reported exactly
 * once, and no other tick did either. Each failed attempt is followed by another attempt or by one report.
 * A job whose runs fit their period never overlaps itself, and no attempt starts before the last one was told to stop.
 * Every exception below is one that the docs state.
 */
import type { JobRecord } from 'nestjs-interlock';
import { timeOf } from './calendar.js';
import type { Attempt, Execution, Observations, Skip } from './observations.js';
import { hasOverrun, overrunViolationsOf } from './overruns.js';
import { isOncePerTick, SHARDS } from './plan.js';
import { progressViolationsOf, RECOVERY_MS } from './progress.js';
import { intersect, type Duty, type Span, type Timeline } from './timeline.js';

/** The time between two checks for held-up ticks, and a heartbeat. */
const BLOCKED_DELAY_MS = 8_500;
/** The time in which the shards of a tick run or are reported. */
const SETTLED_MS = 60_000;
/** The time within which an admin action reaches all instances, and a skipped tick gets its record. */
const HEARTBEAT_MS = 3_400;
/** An instance's estimate of the server's time is behind by the way of a response. */
const CALL_TIMEOUT_MS = 1_000;
const HISTORY_LENGTH = 20;
const LEFT_HISTORY = /its own record has left the history/;
const DROPPED_TICKS = /(\d+) ticks were dropped/;
const MISSED_TICKS = /, starting at (\S+Z)\./;

type InstanceSpan = Span & Pick<Execution, 'instance'>;

/** Everything that happened to one tick, or to one of its shards. */
interface Account {
  readonly tickMs: number;
  readonly runs: readonly Execution[];
  readonly alerts: readonly JobRecord[];
  /** Reports that are only in the history. */
  readonly unsentAlerts: readonly JobRecord[];
  readonly skips: readonly Skip[];
}

/** @param judgedMs later ticks need not have been handled yet */
export function violationsOf(
  timeline: Timeline,
  seen: Observations,
  judgedMs: number,
  endMs: number,
): string[] {
  return new Oracle(timeline, seen, endMs).violations(judgedMs);
}

class Oracle {
  private readonly duties: ReadonlyMap<number, Duty>;
  private readonly runs: readonly Execution[];
  private readonly alerts: readonly JobRecord[];
  private readonly unsentAlerts: readonly JobRecord[];
  private readonly skips: readonly Skip[];

  constructor(
    private readonly timeline: Timeline,
    private readonly seen: Observations,
    endMs: number,
  ) {
    const isOwn = ({ job }: { job: string }): boolean => job === timeline.spec.name;
    this.duties = timeline.duties(endMs);
    this.runs = seen.executions.filter(isOwn);
    this.skips = [...seen.skips.values()].filter(isOwn);
    this.unsentAlerts = seen.unsentAlerts.filter(isOwn).flatMap((alert) => this.expand(alert));
    this.alerts = seen.alerts.filter(isOwn).flatMap((alert) => this.expand(alert));
  }

  violations(judgedMs: number): string[] {
    const { name, kind } = this.timeline.spec;
    const ticks = new Set([...this.duties.keys(), ...[...this.runs, ...this.alerts].map(tickOf)]);
    const shards = kind === 'sharded' ? Array.from({ length: SHARDS }, (_, index) => index) : [undefined];
    return [...ticks]
      .sort((a, b) => a - b)
      .flatMap((tickMs) =>
        shards.flatMap((shard) => {
          const isOwn = (one: Attempt): boolean =>
            tickOf(one) === tickMs && (shard === undefined || (one.shards?.includes(shard) ?? true));
          const account = {
            tickMs,
            runs: this.runs.filter(isOwn),
            alerts: this.alerts.filter(isOwn),
            unsentAlerts: this.unsentAlerts.filter(isOwn),
            skips: this.skips.filter(isOwn),
          };
          const subject = `${name}@${timeOf(tickMs)}${shard === undefined ? '' : ` [${shard}]`}`;
          return [...this.check(account, tickMs <= judgedMs)].map((problem) => `${subject} ${problem}`);
        }),
      );
  }

  private *check(account: Account, isJudged: boolean): Generator<string> {
    const { tickMs, runs, alerts, skips } = account;
    const duty = this.duties.get(tickMs);
    if (!duty) {
      yield runs.length > 0 ? 'ran but was not due' : 'was reported but not due';
      return;
    }
    // a removal deletes the history, with the ticks that were still to be run or reported
    const isRemoved = this.timeline.removals.some((atMs) => this.mayBeOpenAt(tickMs, atMs));
    const isComplete = isJudged && !isRemoved;
    // a run on an instance that cannot claim or record it in time may be reported although it ran
    const spans = runs.map((run) => (run.cause === 'cron' ? { ...run, fromMs: tickMs } : run));
    const isCutOff = [...spans, ...alerts.map(spanOf)].some((run) => this.seen.wasCutOff(run));
    // the repetition of a crashed run is a first attempt too, if that run could not be recorded
    const { retry, onCrash } = this.timeline.spec.options;
    const isRepeatable = (run: Execution): boolean =>
      run.ending === 'crashed' && this.seen.wasCutOff(run) && (retry !== undefined || onCrash === 'retry');
    if (hasDuplicate(runs.filter((run) => !isRepeatable(run)))) yield 'ran twice';
    // on a slow server, the record of a report may leave the history before the tick is audited
    const wasSlow = this.seen.overloads.some((one) =>
      intersect(one, { fromMs: tickMs, toMs: tickMs + SETTLED_MS }),
    );
    // the pending retry of a run that has left the history does not tell that the run was reported at its `atMost`
    const isEcho = ({ error }: JobRecord): boolean => runs.some(hasOverrun) && LEFT_HISTORY.test(error ?? '');
    if (hasDuplicate(alerts.filter((alert) => !isEcho(alert))) && !isCutOff && !wasSlow)
      yield 'was reported twice';
    const isExcused =
      skips.some((skip) => this.isExcused(skip)) ||
      account.unsentAlerts.length > 0 ||
      this.isDiscarded(tickMs) ||
      this.isOvertaken(tickMs);
    if (duty === 'due' && isComplete && runs.length + alerts.length === 0 && !isExcused)
      yield skips.length > 0 ? `was skipped without cause: ${skips[0]?.error}` : 'was lost';
    // otherwise a library that ran nothing and reported everything would pass
    if (
      duty === 'due' &&
      alerts.some(({ outcome }) => outcome === 'missed') &&
      !this.wasDisturbed(tickMs) &&
      !wasSlow
    )
      yield 'was missed although nothing had happened';
    for (const run of runs) {
      yield* this.checkStart(run);
      yield* this.checkOverlap(run, account);
      yield* overrunViolationsOf(run, this.seen);
      yield* progressViolationsOf(run, this.timeline, this.seen);
      yield* this.checkBlocking(run);
      yield* this.checkEnd(run, account, isJudged, isCutOff);
    }
  }

  private *checkStart(run: Execution): Generator<string> {
    const { spec, reruns, removals, pauses } = this.timeline;
    const { overlap = 'allow', misfire, after } = spec.options;
    const { cause, fromMs } = run;
    if (fromMs < tickOf(run)) yield 'ran early';
    if (cause === 'manual' && run.attempt > 1 && !reruns.has(run.id)) yield 'was rerun unasked';
    const mayCatchUp = misfire === undefined ? spec.kind === 'stored' : misfire !== 'skip';
    if (cause === 'misfire' && !mayCatchUp) yield 'was caught up against its options';
    // a run that waits for its turn hears of the pause only with a heartbeat, which `progress.ts` checks
    const isPaused = pauses.some(
      (pause) => pause.fromMs < fromMs && fromMs < pause.toMs && !this.mayHaveWaited(run, pause.fromMs),
    );
    if (isPaused && cause !== 'manual' && overlap === 'allow') yield 'started during a pause';
    const earlier = this.seen.executions.slice(0, this.seen.executions.indexOf(run));
    const active = earlier.filter(
      (other) => other.toMs > fromMs && !this.seen.wasCutOff({ ...other, toMs: fromMs }),
    );
    const isSameJob = (other: Execution): boolean =>
      other.job === spec.name && !removals.some((atMs) => other.fromMs <= atMs && atMs <= fromMs);
    if ((overlap !== 'allow' || spec.kind === 'locked') && active.some(isSameJob))
      yield 'overlapped an earlier run';
    const isAwaited = (other: Execution): boolean =>
      other.job === after && other.cause !== 'manual' && tickOf(other) === tickOf(run);
    if (run.attempt === 1 && cause !== 'manual' && active.some(isAwaited))
      yield 'did not wait for its dependency';
  }

  /** Unlike `overlap`, these rules also hold for an instance that is cut off. */
  private *checkOverlap(run: Execution, account: Account): Generator<string> {
    const isGoingOn = (other: Execution): boolean =>
      this.runs.indexOf(other) < this.runs.indexOf(run) &&
      run.fromMs < Math.min(other.toMs, other.abortedMs ?? Infinity, run.abortedMs ?? Infinity);
    if (run.cause === 'retry' && account.runs.some(isGoingOn)) yield 'overlapped its earlier attempt';
    const { spec, removals } = this.timeline;
    const isSteady = !this.timeline.hasChanged({ fromMs: 0, toMs: run.fromMs }) && removals.length === 0;
    if (spec.maxRunMs === undefined || run.cause !== 'cron' || !isSteady) return;
    // the history orders the runs of different instances, and it is inexact if responses are slow or lost
    const recent = { fromMs: tickOf(run) - SETTLED_MS, toMs: run.fromMs };
    const isInexact =
      isOncePerTick(spec.kind) &&
      [...this.seen.overloads, ...this.seen.oneSided].some((one) => intersect(one, recent));
    const isBeside = (other: Execution): boolean =>
      other.cause === 'cron' &&
      !(isInexact && (spec.kind === 'stored' || other.instance !== run.instance)) &&
      isGoingOn(other) &&
      (run.shards?.some((shard) => other.shards?.includes(shard)) ?? true);
    if (this.runs.some(isBeside)) yield 'overlapped a run that fits its period';
  }

  /** A run that excludes others raises one alert if it holds up three ticks for 30 s, and never a second one. */
  private *checkBlocking(run: Execution): Generator<string> {
    const { spec, pauses, removals } = this.timeline;
    const count = this.seen.warnings.filter(
      ({ id, reason, error }) => reason === 'blocked' && error?.includes(id) && id === run.id,
    ).length;
    const isExclusive =
      (spec.options.overlap ?? 'allow') !== 'allow' || spec.kind === 'locked' || spec.kind === 'sharded';
    const span = { fromMs: run.fromMs, toMs: run.toMs - BLOCKED_DELAY_MS };
    const isDue = ([ms, duty]: [number, Duty]): boolean =>
      duty === 'due' && span.fromMs < ms && ms < span.toMs && !this.timeline.triggers.has(ms);
    // the alert follows the schedule that is in force at its time
    const isSteady =
      !this.timeline.hasChanged(run) &&
      !pauses.some((pause) => intersect(pause, run)) &&
      !removals.some((atMs) => atMs >= tickOf(run));
    const isOwed =
      isExclusive &&
      isSteady &&
      span.toMs - span.fromMs > 30_000 &&
      [...this.duties].filter(isDue).length > 3;
    if (isOwed && count === 0 && spec.options.atMost === undefined && !this.seen.wasCutOff(run))
      yield 'blocked its ticks without an alert';
    if (count > 0 && spec.options.atMost !== undefined) yield 'was reported as blocking despite its atMost';
    if (count > 1) yield 'was reported as blocking twice';
  }

  /**
   * A run that returned is final. Any other is either retried or reported, as its options say.
   * @param isCutOff whether the run may have been taken for crashed, however it ended
   */
  private *checkEnd(
    run: Execution,
    { runs, alerts, unsentAlerts, skips }: Account,
    isJudged: boolean,
    isCutOff: boolean,
  ): Generator<string> {
    const isReported = alerts.some(({ attempt }) => attempt === run.attempt);
    // a rerun may be interrupted and retried before its body starts, as when it waits for an earlier run
    const prefix = run.id.replace(/(#\d+)?$/, '#');
    const rerun = Math.min(
      ...[...this.timeline.reruns]
        .filter((id) => id.startsWith(prefix))
        .map((id) => Number(id.slice(prefix.length)))
        .filter((attempt) => attempt > run.attempt),
    );
    const isRetry = ({ attempt, cause }: Attempt): boolean =>
      cause === 'retry' && run.attempt < attempt && attempt < rerun;
    const isRetried = [...runs, ...alerts].some(isRetry);
    const removals = this.timeline.removals.filter((atMs) => atMs >= run.fromMs);
    const isDropped = removals.length > 0 || skips.some(isRetry);
    const subject = `${run.ending} in attempt ${run.attempt}`;
    if (run.ending === 'returned' && !isCutOff) {
      // the wait for an earlier run counts, and may end at the very moment of its `atMost`
      const { atMost = Infinity } = this.timeline.spec.options;
      const isLate = alerts.some(({ startedAt }) => Math.abs(run.toMs - startedAt.getTime() - atMost) <= 1);
      if (isReported && !isLate) yield `${subject} and was reported`;
      if (isRetried) yield `${subject} and was retried`;
      return;
    }
    const { retry, onCrash } = this.timeline.spec.options;
    const mayRetry =
      run.attempt <= (retry?.times ?? 0) || (onCrash === 'retry' && (isCutOff || run.ending !== 'threw'));
    // a cancellation may reach the run after its end
    const isCancelled = this.timeline.cancelled.has(run.id);
    if (isRetried && !mayRetry) yield `${subject} and was retried against its options`;
    const mayBeLost =
      this.seen.mayHaveLostCrash(run, removals) || unsentAlerts.some(({ attempt }) => attempt >= run.attempt);
    // the repetition of a run that was never recorded has the same attempt number
    const isRepeated = isCutOff && runs.some(({ fromMs }) => fromMs > run.fromMs);
    if (isJudged && run.ending !== 'returned' && !isRetried && !isRepeated && !isReported && !mayBeLost)
      yield `${subject} and was neither retried nor reported`;
    if (isCutOff) return;
    const isEarly = hasOverrun(run);
    if (isRetried && isReported && !isEarly) yield `${subject} and was both retried and reported`;
    if (isReported && mayRetry && !isCancelled && !isDropped && !(isEarly && (isRetried || !isJudged)))
      yield `${subject} and was not retried`;
  }

  /** Whether the model knows a reason for a `skipped` record, which replaces the report. */
  private isExcused(skip: Skip): boolean {
    const { spec, cancelled, pauses } = this.timeline;
    const waited = { fromMs: tickOf(skip), toMs: skip.startedAt.getTime() };
    const untilEnd = { ...waited, toMs: Number(skip.endedAt ?? skip.startedAt) };
    if (cancelled.has(skip.id) || pauses.some((pause) => intersect(pause, untilEnd))) return true;
    // a new leader catches up only the latest tick
    if (spec.kind === 'leader' && skip.reason === 'superseded')
      return [...this.duties.keys()].some((ms) => waited.fromMs < ms && ms <= waited.toMs);
    if (spec.options.overlap !== 'skip' && spec.kind !== 'locked' && spec.kind !== 'sharded') return false;
    // only a run of the job can keep a shard busy
    if (spec.kind === 'sharded' && skip.cause === 'cron')
      return this.runs.some(
        (run) => run.fromMs - CALL_TIMEOUT_MS <= waited.fromMs && waited.fromMs <= run.toMs,
      );
    return this.wasDisturbed(waited.fromMs) || this.runs.some((run) => intersect(run, waited));
  }

  /** Whether a tick may have been waiting for a late run at a time. The record of a crashed run stays open. */
  private mayHaveWaited(run: Execution, atMs: number): boolean {
    const isOpen = (other: Execution): boolean =>
      tickOf(other) < other.fromMs &&
      other.fromMs <= run.fromMs &&
      (other.toMs > atMs || other.ending === 'crashed');
    return (
      run.cause === 'cron' && tickOf(run) < atMs && this.runs.some((other) => other !== run && isOpen(other))
    );
  }

  /** A pause can overtake a change of the schedule on its way to the instances. */
  private isOvertaken(tickMs: number): boolean {
    return this.timeline.pauses.some(
      ({ fromMs }) =>
        tickMs <= fromMs &&
        this.timeline.hasChanged({ fromMs: fromMs - HEARTBEAT_MS, toMs: tickMs }) &&
        fromMs - tickMs < HEARTBEAT_MS,
    );
  }

  /** Whether a tick may still be neither run nor reported at a time. */
  private mayBeOpenAt(tickMs: number, atMs: number): boolean {
    const { disturbances, overloads } = this.seen;
    const recent = { fromMs: atMs - SETTLED_MS, toMs: atMs };
    const delays = [...disturbances, ...overloads, ...this.timeline.pauses];
    return tickMs <= atMs && (tickMs >= recent.fromMs || delays.some((one) => intersect(one, recent)));
  }

  /** A paused stored job that is resumed or rescheduled skips its overdue ticks, and records only those that its history holds. */
  private isDiscarded(tickMs: number): boolean {
    const earlier = this.skips.filter(
      (skip) =>
        /^(paused|replaced)$/.test(skip.reason ?? '') &&
        tickOf(skip) < tickMs &&
        tickMs < skip.startedAt.getTime(),
    );
    return this.timeline.spec.kind === 'stored' && earlier.length >= HISTORY_LENGTH / 2;
  }

  private wasDisturbed(tickMs: number): boolean {
    return this.seen.disturbances.some((one) =>
      intersect(one, { fromMs: tickMs - RECOVERY_MS, toMs: tickMs + 1_000 + HEARTBEAT_MS }),
    );
  }

  /** One report covers several missed or dropped ticks, and names the first, the last and their number. */
  private expand(alert: JobRecord): JobRecord[] {
    const [, first] = MISSED_TICKS.exec(alert.error ?? '') ?? [];
    if (first === undefined) return [alert];
    const firstMs = Date.parse(first);
    // a run that waited to start when its instance crashed has only its report
    const crashes = this.seen.alerts.filter(({ job, outcome }) => job === alert.job && outcome === 'died');
    const handled = [
      ...[...this.runs, ...crashes].filter(({ cause }) => cause !== 'manual'),
      ...this.skips,
      ...[...this.seen.interrupted.values()].filter(
        ({ job, replica }) => job === alert.job && replica !== alert.replica,
      ),
    ].map(tickOf);
    // if the number is too high, it takes in ticks that have run
    const rankOf = (ms: number): number => (handled.includes(ms) ? 2 : this.duties.get(ms) === 'due' ? 0 : 1);
    const between = [...this.duties.keys()]
      .filter((ms) => firstMs < ms && ms < tickOf(alert) && !this.timeline.triggers.has(ms))
      .sort((a, b) => rankOf(a) - rankOf(b))
      .slice(0, (alert.missedTicks ?? Number(DROPPED_TICKS.exec(alert.error ?? '')?.[1])) - 2);
    return [firstMs, ...between, tickOf(alert)].map((ms) => ({ ...alert, tick: new Date(ms) }));
  }
}

function tickOf({ tick }: { readonly tick: Date }): number {
  return tick.getTime();
}

/** A record also covers the time for which its run waited for an earlier one. */
function spanOf({ replica, startedAt, endedAt = startedAt }: JobRecord): InstanceSpan {
  return { instance: replica.replace(/~.*/, ''), fromMs: startedAt.getTime(), toMs: endedAt.getTime() };
}

function hasDuplicate(attempts: readonly { readonly attempt: number }[]): boolean {
  return new Set(attempts.map(({ attempt }) => attempt)).size < attempts.length;
}
