import { unlessAborted } from '../../common/abort.js';
import { pause, settledWithin } from '../../common/timeouts.js';
import { enclosingScopes } from '../../core/context/context.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import { remoteWaitMs } from '../rules/late-run-rule.js';
import { wallNowMs } from '../wall-clock.js';
import type { JobLogClient } from './job-log-client.js';
import type { Refusal, RunStart, StartedRun } from './run-journal.js';

/** The interval at which a tick checks for the end of a late run on another instance. */
const POLL_MS = 250;

interface LocalRun {
  /** How long it may hold up the next tick. */
  readonly lateMs: number;
  readonly ended: Promise<void>;
}

/** Resolves when the previous tick has started or was refused, with the latest run. */
type PreviousRun = Promise<LocalRun | undefined> | undefined;

/**
 * Starts the ticks of each job in order, under `rules/late-run-rule.ts`. A tick waits after it has been recorded, so
 * that its requests add no delay and no instance takes it for missed. The times of local runs are exact; those of other
 * instances come from the log.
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

  /** Resolves when it is the tick's turn. @param recording the write of its start */
  async join(start: RunStart, recording: Promise<StartedRun | Refusal>): Promise<StartedRun | Refusal> {
    // runs on the same shard exclude each other anyway
    if (!start.isTimed || start.shards) return recording;
    const previous = this.latest.get(start.job);
    let pass!: (run: LocalRun | PreviousRun) => void;
    const turn: PreviousRun = new Promise((resolve) => {
      pass = resolve;
    });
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
      // no effect if it has started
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

  private track(wait: Promise<void>): void {
    const forget = (): void => void this.waiting.delete(tracked);
    const tracked = wait.then(forget, forget);
    this.waiting.add(tracked);
  }

  private async wait(
    start: RunStart,
    recorded: StartedRun,
    previous: PreviousRun,
  ): Promise<{ readonly started: StartedRun; readonly run: LocalRun }> {
    const { clock, shutdown } = this.context;
    const { job, tickMs, onRecorded } = start;
    const isQueued = formsQueue(start);
    const sinceMs = clock.now();
    const wasDrained = shutdown.drained.aborted;
    onRecorded?.();
    const isAlone = await unlessAborted(shutdown.drained, this.awaitLocal(tickMs, previous));
    // the ticks of other jobs stay with the instance that holds their lock
    if (job.isOncePerTick && isQueued) await unlessAborted(shutdown.drained, this.awaitRemote(job, recorded));
    // a tick that has not waited runs even if its leader has just resigned, because the lock is kept for it
    const interruption = clock.now() - sinceMs >= 1 ? lostLeaseSignal() : undefined;
    const started = { ...recorded, interruption, isDropped: shutdown.drained.aborted && !wasDrained };
    const ended = new Promise<void>((resolve) => {
      this.ends.set(started, resolve);
    });
    // a run that has waited in vain holds up nothing, or a job that always overlaps would stay late forever
    return { started, run: { lateMs: isAlone && isQueued ? wallNowMs() - tickMs : 0, ended } };
  }

  /** Returns false if the previous run has outlasted the wait. */
  private async awaitLocal(tickMs: number, previous: PreviousRun): Promise<boolean> {
    const run = await previous;
    const waitMs = run ? run.lateMs - Math.max(0, wallNowMs() - tickMs) : 0;
    return !run || waitMs <= 0 || settledWithin(this.context.clock, waitMs, run.ended);
  }

  private async awaitRemote({ name }: JobDefinition, { order, beganMs }: StartedRun): Promise<void> {
    const { logs } = this;
    const { clock, shutdown } = this.context;
    // the log measures lateness by the server's clock, which may be ahead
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
 * Under `overlap: 'skip'`, late ticks are skipped and form no queue. Only a tick that a new leader catches up holds up
 * the next one, so that a deployment costs no tick.
 */
function formsQueue({ job, isResumed = false }: RunStart): boolean {
  const { overlap = job.skipsWhileBusy ? 'skip' : 'allow' } = job.policy;
  return !job.isOncePerTick || overlap !== 'skip' || isResumed;
}

/** Returns an aborted signal if the caller has lost a lock or its leadership. */
function lostLeaseSignal(): AbortSignal | undefined {
  return enclosingScopes().find(({ open, lease }) => open && lease.signal.aborted)?.lease.signal;
}
