import type { Clock, Timer } from '../../common/time/clock.js';
import { isSameSchedule, type JobPlan } from '../definitions/job-plan.js';
import { outsideOfRuns } from '../run-scope.js';
import { wallNowMs } from '../wall-clock.js';
import type { CronTicks } from './cron-ticks.js';
import type { FiredTick } from './trigger.js';

/**
 * Ticks that are up to this old are still fired, because an instance learns of a new schedule up to a heartbeat late.
 */
const LOOK_BACK_MS = 5_000;
/** The timer wakes at least this often, so that an adjustment of the wall clock delays a tick by no more than this. */
const MAX_SLEEP_MS = 10_000;

interface Entry {
  readonly source: JobPlan;
  /** When the job was added, whatever its schedule was. */
  readonly addedMs: number;
  nextMs: number;
}

/** One timer for the schedules of many jobs. */
export class JobTimer {
  private readonly entries = new Map<string, Entry>();
  private timer: Timer | undefined;
  private wakeMs = Infinity;

  /** @param isBackground whether the process may exit while this timer is set */
  constructor(
    private readonly clock: Clock,
    private readonly times: CronTicks,
    private readonly closing: AbortSignal,
    private readonly fire: (job: string, tick: FiredTick) => void,
    private readonly isBackground = false,
  ) {}

  /** Sets or replaces a job's schedule. */
  set(job: string, source: JobPlan): void {
    const before = this.entries.get(job);
    if (before && isSameSchedule(before.source, source)) return;
    const nowMs = wallNowMs();
    // Start from when the schedule came into force, but no later than now and no earlier than `LOOK_BACK_MS` ago.
    const fromMs = Math.max(Math.min(source.sinceMs ?? nowMs, nowMs), nowMs - LOOK_BACK_MS);
    const nextMs = this.times.ticksOf(source)(fromMs) ?? Infinity;
    this.entries.set(job, { source, addedMs: before?.addedMs ?? nowMs, nextMs });
    // A tick of the old schedule is due but has not been fired yet, and would be lost with that schedule.
    if (before && before.nextMs <= nowMs) this.fire(job, { tickMs: before.nextMs, source: before.source });
    if (nextMs < this.wakeMs) this.sleepUntil(nextMs);
  }

  /** Whether this timer is responsible for the time `atMs`: it had the job by then, and has fired any tick due then. */
  hasCovered(job: string, atMs: number): boolean {
    const entry = this.entries.get(job);
    return entry !== undefined && entry.addedMs < atMs && atMs < entry.nextMs;
  }

  delete(job: string): void {
    if (this.entries.delete(job) && this.entries.size === 0) this.sleepUntil(Infinity);
  }

  close(): void {
    this.timer?.clear();
  }

  /** Sets the timer for `atMs`, or clears it for Infinity. The timer does not inherit the context of a running job. */
  private sleepUntil(atMs: number): void {
    this.timer?.clear();
    this.wakeMs = atMs;
    if (atMs === Infinity || this.closing.aborted) return;
    const delayMs = Math.min(atMs - wallNowMs(), MAX_SLEEP_MS);
    this.timer = outsideOfRuns(() => this.clock.setTimer(() => this.wake(), delayMs, this.isBackground));
  }

  /** Fires one due tick of each job, and sleeps until the earliest next one. */
  private wake(): void {
    if (this.closing.aborted) return;
    const nowMs = wallNowMs();
    const due: (readonly [string, FiredTick])[] = [];
    let wakeMs = Infinity;
    for (const [job, entry] of this.entries) {
      const { source, nextMs: tickMs } = entry;
      if (tickMs <= nowMs) {
        due.push([job, { tickMs, source }]);
        entry.nextMs = this.times.ticksOf(source)(Math.max(tickMs, nowMs - LOOK_BACK_MS)) ?? Infinity;
      }
      wakeMs = Math.min(wakeMs, entry.nextMs);
    }
    this.sleepUntil(wakeMs);
    for (const [job, tick] of due) this.fire(job, tick);
  }
}
