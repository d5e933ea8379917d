/** Suppresses the duplicate calls of a job that is scheduled more than once in this process. */
import type { Clock } from '../../common/time/clock.js';
import type { Schedule, ScheduledCall } from '../../nest/internals/schedule.js';
import type { CronTicks } from '../schedule/cron-ticks.js';

/** If the tick is unknown, cron runs within this time count as the same tick. */
const ONE_TICK_MS = 500;

/** The monotonic start time of a run, and its wall-clock tick. */
interface Run {
  readonly atMs: number;
  /** In Unix ms; undefined if unknown. */
  readonly tickMs: number | undefined;
  duplicates: number;
}

/**
 * A class that is provided in two modules, or under an alias, has its jobs scheduled twice, and so has every class if
 * `ScheduleModule.forRoot()` is imported twice. A lock cannot detect that, because a short run releases it before the
 * duplicate starts.
 */
export class DuplicateRunDetector {
  /** Classes that are provided more than once. */
  private readonly duplicatedClasses = new Set<unknown>();
  private readonly lastRuns = new WeakMap<object, Map<unknown, Run>>();
  private readonly schedulers = new Map<Schedule['kind'], number>();

  /** @param countSchedulers returns the number of schedulers that fire a kind of schedule */
  constructor(
    private readonly clock: Clock,
    private readonly ticks: CronTicks,
    private readonly countSchedulers: (schedule: Schedule) => number = () => 1,
  ) {}

  /** Registers a class that is provided more than once. */
  expect(duplicatedClass: unknown): void {
    this.duplicatedClasses.add(duplicatedClass);
  }

  /** Returns the reason to skip a duplicate call. Otherwise, remembers the call as run. */
  skipReason(call: ScheduledCall): string | undefined {
    if (this.duplicatedClasses.has(call.self.constructor))
      return this.isRepeat(call, Infinity)
        ? 'its class is provided twice, and the other one runs it'
        : undefined;
    // a cron timer identifies itself, so `JobScheduler` recognizes its duplicates exactly
    const extra = call.schedule.kind === 'cron' ? 0 : this.schedulersOf(call.schedule) - 1;
    return extra > 0 && this.isRepeat(call, extra)
      ? 'ScheduleModule.forRoot() is imported twice, and the other scheduler runs it'
      : undefined;
  }

  private schedulersOf(schedule: Schedule): number {
    return this.schedulers.getOrInsertComputed(schedule.kind, () => this.countSchedulers(schedule));
  }

  /** @param limit the most duplicates of one run; further calls are direct ones */
  private isRepeat({ self: { constructor }, guard, schedule, site }: ScheduledCall, limit: number): boolean {
    const runs = this.lastRuns.getOrInsertComputed(guard, () => new Map<unknown, Run>());
    const before = runs.get(constructor);
    const run = { atMs: this.clock.now(), tickMs: this.ticks.currentTick({ schedule, site }), duplicates: 0 };
    if (before && isSame(schedule, before, run) && ++before.duplicates <= limit) return true;
    runs.set(constructor, run);
    return false;
  }
}

function isSame(schedule: Schedule, before: Run, run: Run): boolean {
  if (schedule.kind === 'timeout') return true;
  if (before.tickMs !== undefined && run.tickMs !== undefined) return run.tickMs === before.tickMs;
  return run.atMs - before.atMs < (schedule.kind === 'interval' ? schedule.everyMs / 2 : ONE_TICK_MS);
}
