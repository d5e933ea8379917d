import { unlessAborted } from '../../common/async/abort.js';
import { pause, settledWithin } from '../../common/time/timeouts.js';
import { enclosingScopes } from '../../core/context/context.js';
import { internalSignalOf } from '../../core/lease/lease.js';
import type { Refusal } from '../../nest/methods/job-tracker.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import { remoteWaitMs } from '../rules/late-run-rule.js';
import { wallNowMs } from '../wall-clock.js';
import type { JobLogClient } from './job-log-client.js';
import type { RunStart, StartedRun } from './run-journal.js';

/** The interval at which a tick checks for the end of a late run on another instance. */
const POLL_MS = 250;

interface LocalRun {
  readonly tickMs: number;
  /** How late the run has started, which is also the longest that the next tick waits for it. */
  readonly lateMs: number;
  readonly ended: Promise<void>;
}

/** Resolves with the latest local run, once the previous tick has started or was refused. */
type PreviousRun = Promise<LocalRun | undefined> | undefined;

/**
 * Starts the ticks of each job in order, and keeps a late start from causing overlap: a tick waits for the run before
 * it, but at most as long as that run was late (see `rules/late-run-rule.ts`).
 *
 * A tick waits only after it has been recorded, so that its requests add no delay and no instance reports it as missed.
 * The times of local runs are exact; those of other instances come from the log.
 */
export class StartQueue {
  private readonly latest = new WeakMap<JobDefinition, PreviousRun>();
  private readonly ends = new WeakMap<StartedRun, () => void>();
  /** Each resolves when its tick has started, or was dropped and has ended. */
  private readonly waiting = new Set<Promise<void>>();

  constructor(
    private readonly context: RuntimeContext,
    private readonly logs: JobLogClient,
  ) {}

  /**
   * Resolves when it is the tick's turn to start, or with the reason why it does not.
   *
   * @param recording the pending write of its start
   */
  async join(start: RunStart, recording: Promise<StartedRun | Refusal>): Promise<StartedRun | Refusal> {
    // runs on the same shard exclude each other anyway
    if (!start.isTimed || start.shards) return recording;
    const previous = this.latest.get(start.job);
    // The job's next tick awaits `turn`. `pass` resolves it with the run that this next tick has to wait for.
    const { promise: turn, resolve: pass } = Promise.withResolvers<Awaited<PreviousRun>>();
    this.latest.set(start.job, turn);
    try {
      const recorded = await recording;
      if ('why' in recorded) return recorded;
      const wait = this.wait(start, recorded, previous);
      this.track(wait.then(({ started, run }) => (started.isDropped ? run.ended : undefined)));
      const { started, run } = await wait;
      pass(run);
      return started;
    } finally {
      // If this tick has not started, the next one waits for the previous run instead. Otherwise `pass` has already
      // been called, and this has no effect.
      pass(previous);
    }
  }

  /** Call when a run has ended. */
  leave(started: StartedRun): void {
    this.ends.get(started)?.();
  }

  /** Resolves when the ticks that are waiting now have started or ended. */
  async emptied(): Promise<void> {
    await Promise.all(this.waiting);
  }

  /** Keeps a wait in `waiting` until it has settled, so that `emptied` can await it. */
  private track(wait: Promise<void>): void {
    const forget = (): void => void this.waiting.delete(tracked);
    const tracked = wait.then(forget, forget);
    this.waiting.add(tracked);
  }

  /**
   * Waits for a late run before this tick, here or on another instance. Returns the started run, marked if a shutdown
   * or a lost lock has ended the wait, and what the next tick needs to know about it.
   */
  private async wait(
    start: RunStart,
    recorded: StartedRun,
    previous: PreviousRun,
  ): Promise<{ readonly started: StartedRun; readonly run: LocalRun }> {
    const { clock, shutdown } = this.context;
    const { job, tickMs, onRecorded } = start;
    const isBehindResumed = this.logs.job(job.name).data.runs.some((run) => run.isResumed && !run.outcome);
    const isQueued = formsQueue(start) || isBehindResumed;
    const sinceMs = clock.now();
    const wasDrained = shutdown.drained.aborted;
    onRecorded?.();
    const isAlone = await unlessAborted(shutdown.drained, this.awaitLocal(recorded.order, previous));
    // Only the ticks of a once-per-tick job move between instances. Those of other jobs stay with the instance that
    // holds the job's lock.
    if (job.isOncePerTick && isQueued) await unlessAborted(shutdown.drained, this.awaitRemote(job, recorded));
    // A lock or leadership that was lost during the wait stops the tick. If it has not waited, it runs even if its
    // leader has just resigned, because the leader lock is kept for it.
    const hasWaited = clock.now() - sinceMs >= 1;
    const interruption = hasWaited ? lostLeaseSignal() : undefined;
    const started = { ...recorded, interruption, isDropped: shutdown.drained.aborted && !wasDrained };
    const ended = new Promise<void>((resolve) => {
      this.ends.set(started, resolve);
    });
    // If the previous run has outlasted the wait, this one does not count as late. Otherwise a job whose runs always
    // overlap would delay each next tick, and stay late forever.
    return { started, run: { tickMs, lateMs: isAlone && isQueued ? wallNowMs() - tickMs : 0, ended } };
  }

  /** Waits for the previous run in this process. Returns false if it is still running when the wait is over. */
  private async awaitLocal({ tickMs, cause }: StartedRun['order'], previous: PreviousRun): Promise<boolean> {
    const run = await previous;
    // After a stall, two timers can fire a job's ticks out of order. The older tick then waits as if it were the newer.
    const isOvertaken = run && run.lateMs > 0 && cause === 'cron' && tickMs < run.tickMs;
    const dueMs = isOvertaken ? run.tickMs + (run.tickMs - tickMs) : Math.min(tickMs, wallNowMs());
    // Wait until this tick is as late as the previous run was. After a run that was 5 s late, a tick that is itself 2 s
    // late waits for at most 3 s.
    const waitMs = run ? dueMs + run.lateMs - wallNowMs() : 0;
    return !run || waitMs <= 0 || settledWithin(this.context.clock, waitMs, run.ended);
  }

  /** Polls the job's log until a late run on another instance has ended, or the wait for it is over. */
  private async awaitRemote({ name }: JobDefinition, { order, beganMs }: StartedRun): Promise<void> {
    const { logs } = this;
    const { clock, shutdown } = this.context;
    // The wait counts from this tick's recorded start. The log measures lateness by the server's clock, so if that
    // clock is ahead of ours, the difference is subtracted.
    const sinceMs = beganMs - Math.max(0, logs.nowMs - wallNowMs());
    const leftMs = (): number => {
      const waitMs = remoteWaitMs(logs.job(name).data.runs, order.id);
      return waitMs > 0 && !shutdown.drained.aborted ? Math.floor(sinceMs + waitMs - logs.nowMs) : 0;
    };
    while (leftMs() > 0) {
      await pause(clock, Math.min(leftMs(), POLL_MS), shutdown.drained);
      if (leftMs() > 0) await settledWithin(clock, leftMs(), logs.readJobs([name]));
    }
  }
}

/**
 * Whether the next tick waits for this one if it starts late, and this one for a late run on another instance. That is
 * not so for a once-per-tick job with `overlap: 'skip'`, which skips overlapping ticks instead. The exception is a tick
 * that is fired again, as by a new leader: the next one waits for it, so that a deployment costs no tick.
 */
function formsQueue({ job, isResumed = false }: RunStart): boolean {
  const { overlap = job.skipsWhileBusy ? 'skip' : 'allow' } = job.policy;
  return !job.isOncePerTick || overlap !== 'skip' || isResumed;
}

/** Returns an aborted signal if the caller has lost a lock or its leadership. */
function lostLeaseSignal(): AbortSignal | undefined {
  return enclosingScopes()
    .filter(({ open }) => open)
    .map(({ lease }) => internalSignalOf(lease))
    .find(({ aborted }) => aborted);
}
