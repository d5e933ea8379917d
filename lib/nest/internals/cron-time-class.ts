/** Access to the `cron` package through the private orchestrator of `@nestjs/schedule`. */

/** The parts of `CronTime` from the `cron` package that are used here. */
export interface CronTime {
  readonly source: unknown;
  readonly realDate?: boolean;
  readonly timeZone?: string | undefined;
  readonly utcOffset?: number | undefined;
  /** The hours of its pattern. */
  readonly hour?: Readonly<Record<number, boolean>>;
  getNextDateFrom(start: Date, timeZone?: string): LocalTime;
}

/** A time in the zone of its job. */
export interface LocalTime {
  readonly hour: number;
  /** From UTC, in minutes. */
  readonly offset: number;
  toMillis(): number;
  minus(span: { readonly minutes: number }): LocalTime;
}

export type CronTimeClass = new (source: unknown, timeZone?: unknown, utcOffset?: unknown) => CronTime;

/** The parts of `CronJob` that are used here. */
export interface CronTimer {
  readonly cronTime: CronTime;
  readonly isActive?: boolean;
  /** The name of `isActive` before `cron` 4. */
  readonly running?: boolean;
  start?: () => void;
}

/** `SchedulerOrchestrator` of `@nestjs/schedule`. */
interface Orchestrator {
  addCron(onTick: () => void, options: object): void;
  mountCron(): void;
}

/**
 * Obtains `CronTime` by letting a private copy of the scheduler create a disabled timer. Importing `cron` would fail
 * where transitive dependencies are hidden (pnpm), and would break bundles of applications without it.
 */
export function cronTimeClassOf(instances: Iterable<unknown>): CronTimeClass | undefined {
  for (const instance of instances) {
    if (!hasMethods(instance, 'addCron', 'mountCron')) continue;
    const timers: CronTimer[] = [];
    const type = instance.constructor as new (registry: object) => Orchestrator;
    const orchestrator = new type({ addCronJob: (_name: string, timer: CronTimer) => timers.push(timer) });
    orchestrator.addCron(() => undefined, { name: 'probe', cronTime: '0 0 * * *', disabled: true });
    orchestrator.mountCron();
    return timers[0]?.cronTime.constructor as CronTimeClass | undefined;
  }
  return undefined;
}

export function hasMethods(value: unknown, ...names: readonly string[]): value is object {
  if (typeof value !== 'object' || value === null) return false;
  try {
    return names.every((name) => typeof Reflect.get(value, name) === 'function');
  } catch {
    // a proxy for a request-scoped value throws outside a request
    return false;
  }
}
