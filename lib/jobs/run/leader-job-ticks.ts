import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import { isAudited, isSameSchedule } from '../definitions/job-plan.js';
import type { Recording } from '../records/recording.js';
import type { RunRecorder } from '../records/run-recorder.js';
import { RESERVED_MS, SHORT_HANDOFF_MS, TAKEOVER_MS } from '../rules/handoff-rule.js';
import type { JobScheduler } from '../schedule/job-scheduler.js';
import { wallNowMs } from '../wall-clock.js';

export interface HandoffHost {
  readonly context: RuntimeContext;
  readonly recording: Recording;
  readonly scheduler: JobScheduler;
}

/**
 * The ticks of one leader-only job during one term. They start in order, which the cursor of the job's log relies on.
 * States: reading the log → catching up, if ticks were handed off → following the timer → stopped.
 *
 * Failed requests are not logged here: the heartbeats report the outage, and the audit the ticks that it costs.
 */
export class LeaderJobTicks {
  /** No leader has started a tick after this time. */
  private afterMs = wallNowMs();
  /** The ticks up to this time are handled by the catch-up instead of the timer. */
  private caughtUpMs = -Infinity;
  private isCatchingUp = false;
  private readonly reading: Promise<void>;

  /** @param stopping aborts when this instance starts no more ticks */
  constructor(
    private readonly host: HandoffHost,
    private readonly job: JobDefinition,
    private readonly stopping: AbortSignal,
  ) {
    this.reading = this.takeOver().catch(() => undefined);
  }

  /** Resolves with the reason not to start a tick now. */
  async refusalOf(tickMs: number, isCaughtUp: boolean): Promise<string | undefined> {
    await this.reading;
    if (this.stopping.aborted && this.recorder) return 'it is left to the next leader';
    if (!isCaughtUp && (this.isCatchingUp || tickMs <= this.caughtUpMs))
      return 'it is handled with the ticks that the previous leader has handed off';
    // the scheduler's `waitForCompletion` knows only of its own calls
    if (!isCaughtUp && this.job.skipsWhileBusy && this.host.scheduler.hasLateRun(this.job))
      return 'an earlier run is still in progress';
    this.afterMs = Math.max(this.afterMs, tickMs);
    return undefined;
  }

  /** Records where this leader has stopped, if a tick may be due before the next one leads. Never rejects. */
  async handOff(): Promise<void> {
    await this.reading;
    const { recorder, job, afterMs } = this;
    if (!recorder || this.tickAfter(recorder, afterMs) > wallNowMs() + TAKEOVER_MS) return;
    await recorder.logs.add(job.name, { type: 'handoff', afterMs }).catch(() => undefined);
  }

  private get recorder(): RunRecorder | undefined {
    const { recorder } = this.host.recording;
    return recorder?.writer.isUnavailable || !this.job.isRecorded ? undefined : recorder;
  }

  /** Starts to catch up the ticks that the previous leader has handed off in the job's log. */
  private async takeOver(): Promise<void> {
    await this.host.recording.opening;
    const { recorder, job } = this;
    this.host.recording.recorder?.starter.downtime.extend(job);
    // Without records, there is no log to read.
    if (!recorder) return;
    await recorder.logs.readJobs([job.name]);
    const { handoff, plan = job.plan } = recorder.logs.job(job.name).data;
    // After a crash or a long time without a leader, the supervision runs or reports the ticks instead.
    if (!handoff || recorder.logs.nowMs - handoff.atMs > TAKEOVER_MS) return;
    this.afterMs = handoff.afterMs;
    // The ticks belong to the schedule on record, but without `@OncePerTick` this instance follows only its own timer.
    if (!job.isOncePerTick && !isSameSchedule(plan, job.plan)) return;
    const start = (): void =>
      void this.host.scheduler.inBackground(() => this.catchUp(recorder, handoff.atMs + RESERVED_MS));
    // A starting instance can be elected before the scheduler's bootstrap hook has started the job's timer.
    if (job.isStarted()) start();
    else this.host.context.startup.afterBootstrap(start);
  }

  /**
   * Fires the latest due tick, or each one under `misfire: 'all'`, including those that become due meanwhile. After a
   * short handoff, the others are recorded as superseded. After a long one, the audit reports them. Never rejects.
   */
  private async catchUp(recorder: RunRecorder, untilMs: number): Promise<void> {
    const { job, stopping } = this;
    let tickMs = this.tickAfter(recorder, this.afterMs);
    let isShort: boolean | undefined;
    this.isCatchingUp = true;
    while (tickMs <= wallNowMs() && !stopping.aborted && job.isStarted() && recorder.logs.nowMs < untilMs) {
      const isWanted = job.policy.misfire === 'all' || this.tickAfter(recorder, tickMs) > wallNowMs();
      this.caughtUpMs = tickMs;
      if (this.isOwed(recorder, tickMs)) {
        isShort ??= wallNowMs() - tickMs <= SHORT_HANDOFF_MS;
        if (isWanted) await this.fire(recorder, tickMs);
        else if (isShort) await recorder.starter.skipSuperseded(job, tickMs);
      }
      tickMs = this.tickAfter(recorder, tickMs);
    }
    this.isCatchingUp = false;
  }

  /** Resolves when the tick has been recorded or refused. */
  private fire({ schedules }: RunRecorder, tickMs: number): Promise<void> {
    const tick = { tickMs, source: schedules.inForce(this.job), isResumed: true } as const;
    return new Promise((onStarted) => {
      void this.host.scheduler.fire(this.job.name, tick, onStarted).then(onStarted);
    });
  }

  /** Whether the job's timer would have fired the tick on a leader. */
  private isOwed({ logs }: RunRecorder, tickMs: number): boolean {
    const { job } = this;
    const { runs } = logs.job(job.name).data;
    const wasRunning = runs.some(({ beganMs, endedMs = beganMs }) => beganMs < tickMs && tickMs < endedMs);
    return !job.wasStopped(tickMs) && !(job.skipsWhileBusy && wasRunning);
  }

  /** The next tick that has neither run nor been reported; Infinity if there is none. */
  private tickAfter({ logs, schedules }: RunRecorder, afterMs: number): number {
    const { job } = this;
    const { data, cursorMs } = logs.job(job.name);
    const { plan, paused } = data;
    if (!plan || paused || !isAudited(plan)) return Infinity;
    return schedules.timeline(job)(Math.max(afterMs, cursorMs)) ?? Infinity;
  }
}
