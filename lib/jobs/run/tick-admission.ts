import { pause } from '../../common/time/timeouts.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import type { JobRegistry } from '../definitions/job-registry.js';
import type { TickCall } from '../definitions/tick-call.js';
import type { Recording } from '../records/recording.js';
import type { FiredTick } from '../schedule/trigger.js';
import type { RunExecutor } from './run-executor.js';
import type { TickClaimer } from './tick-claimer.js';

/** How long a claim is delayed per rank. It exceeds the typical latency difference and clock skew between instances. */
const PLACEMENT_DELAY_MS = 50;
/** Bounds the delay of a claim, so that a tick still runs soon if the preferred instances are down. */
const MAX_PLACEMENT_RANK = 10;
/** The warning threshold and the limit for one job's waiting runs in this process. */
const BACKLOG = { warnAt: 3, limit: 10 };
/** The same for a job with `atMost`. Its user expects long runs, so it gets no warning until ticks are skipped. */
const TIME_LIMITED_BACKLOG = { warnAt: 100, limit: 100 };

/** The admission policy of `@OncePerTick` and `register`: any instance may claim a tick of the schedule in force. */
export class TickAdmission {
  /** Jobs whose backlog has been logged. */
  private readonly backlogged = new Set<string>();

  constructor(
    private readonly context: RuntimeContext,
    private readonly registry: JobRegistry,
    private readonly recording: Recording,
    private readonly claimer: TickClaimer,
    private readonly executor: RunExecutor,
  ) {}

  /**
   * Resolves with the reason not to claim the tick, or with undefined to claim it. With the `place` option, an instance
   * that is not preferred waits here first, so that a preferred one claims before it.
   */
  async refusalOf(
    call: TickCall,
    tickMs: number,
    source: FiredTick['source'] | undefined,
  ): Promise<string | undefined> {
    const { clock, shutdown } = this.context;
    if (this.isBacklogFull(call))
      return `${backlogOf(call).limit} of its runs are already waiting in this process`;
    const job = this.registry.get(call.settings.job);
    if (!job) return undefined;
    await this.recording.opening;
    const why = await this.recording.recorder?.starter.skipReason(job, {
      tickMs,
      source: source ?? job.plan,
    });
    const rank = why === undefined ? Math.min(this.placementRankOf(job), MAX_PLACEMENT_RANK) : 0;
    if (rank > 0) await pause(clock, rank * PLACEMENT_DELAY_MS, shutdown.closing);
    return why;
  }

  /**
   * Whether so many runs of the job wait for their lock that this tick must be skipped. Also warns as they pile up.
   * Without a limit, the backlog would grow forever if runs always take longer than the interval.
   */
  private isBacklogFull(call: TickCall): boolean {
    const { site, waitsByDefault } = call;
    const { job, overlap } = call.settings;
    if (!waitsByDefault && overlap !== 'queue') return false;
    const { warnAt, limit } = backlogOf(call);
    const waiting = this.claimer.waitingRuns(job);
    if (waiting === 0) this.backlogged.delete(job);
    if (waiting >= warnAt && !this.backlogged.has(job)) {
      this.backlogged.add(job);
      const remedy =
        overlap === 'queue'
          ? "Set overlap: 'skip' to skip every tick during a run."
          : "Set { wait: 0, onBusy: 'skip' } on @Locked to skip every tick during a run, or wait: Infinity to skip none.";
      this.context.log.warn(
        `${waiting} runs of ${site} are waiting for their lock, because a run takes longer than the interval between ticks. While ${limit} are waiting, this process skips further ticks. ${remedy}`,
      );
    }
    return waiting >= limit;
  }

  /**
   * This instance's rank under the job's `place` option. Rank 0 claims at once, and each higher rank a little later.
   */
  private placementRankOf({ name, policy: { place = 'any' } }: JobDefinition): number {
    const { recorder } = this.recording;
    if (!recorder || place === 'any') return 0;
    if (place === 'least-busy') return this.executor.running.size;
    // With `in-turn`, the instance that ran the job most recently waits longest. After runs on A, B and C, their ranks
    // are 1, 2 and 3, and an instance without a run has 0.
    const replicas = recorder.logs.job(name).data.runs.map(({ replica }) => replica);
    const latestFirst = [...new Set(replicas.reverse())];
    const at = latestFirst.indexOf(recorder.replica);
    return at < 0 ? 0 : latestFirst.length - at;
  }
}

function backlogOf({ settings, hasTimeLimit = settings.atMostMs !== undefined }: TickCall): typeof BACKLOG {
  return hasTimeLimit ? TIME_LIMITED_BACKLOG : BACKLOG;
}
