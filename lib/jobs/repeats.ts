import type { Clock } from '../common/clock.js';
import type { CronTicks } from './cron-ticks.js';
import type { Schedule, ScheduledCall } from '../nest/internals/schedule.js';
import { wallNowMs } from './wall-clock.js';

/** Runs of one cron job that are closer than this are for one tick, where the tick cannot be told. */
const ONE_TICK_MS = 500;
/** A cron job that fires later than this is not recognised as a second run. */
const LOOK_BACK_MS = 60_000;

/** When a run began, by two clocks that have nothing in common. */
interface Run {
  readonly atMs: number;
  /** The nominal time that it was for, in ms since 1970; undefined when that cannot be told. */
  readonly tickMs: number | undefined;
}

/**
 * A class that is provided in two modules, or under an alias, has its jobs scheduled twice in one process. This finds
 * the second run of each; classes that are provided once are left alone. A lock does not do it: a short run has given it
 * back before its twin asks.
 */
export class Repeats {
  /** Classes that are provided more than once. */
  private readonly twins = new Set<unknown>();
  private readonly lastRuns = new WeakMap<object, Map<unknown, Run>>();

  constructor(
    private readonly clock: Clock,
    private readonly ticks: CronTicks,
  ) {}

  /** Names a class that is provided more than once. */
  expect(twin: unknown): void {
    this.twins.add(twin);
  }

  /** Why a call must not run: it has run already. If not, it runs now. */
  objection(call: ScheduledCall): string | undefined {
    if (!this.isRepeat(call)) return undefined;
    return 'its class is provided twice, and the other one runs it';
  }

  private isRepeat({ self, guard, schedule, site }: ScheduledCall): boolean {
    const { constructor } = self;
    if (!this.twins.has(constructor)) return false;
    const runs = this.lastRuns.get(guard) ?? new Map<unknown, Run>();
    this.lastRuns.set(guard, runs);
    const before = runs.get(constructor);
    const tickMs = schedule.kind === 'cron' ? this.tickOf(schedule, site) : undefined;
    const run = { atMs: this.clock.now(), tickMs };
    if (before && isSame(schedule, before, run)) return true;
    runs.set(constructor, run);
    return false;
  }

  private tickOf(schedule: Extract<Schedule, { kind: 'cron' }>, site: string): number | undefined {
    try {
      return this.ticks.latest(schedule, site, wallNowMs(), LOOK_BACK_MS);
    } catch {
      // called by hand, where nothing is scheduled
      return undefined;
    }
  }
}

function isSame(schedule: Schedule, before: Run, run: Run): boolean {
  if (schedule.kind === 'timeout') return true;
  if (before.tickMs !== undefined && run.tickMs !== undefined) return run.tickMs === before.tickMs;
  return run.atMs - before.atMs < (schedule.kind === 'interval' ? schedule.everyMs / 2 : ONE_TICK_MS);
}
