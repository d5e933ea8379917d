/** Access to the `cron` package through the private orchestrator of `@nestjs/schedule`. */

/** The fields of a parsed pattern. Each has its allowed values as keys. */
export type CronFields = Readonly<
  Record<'second' | 'minute' | 'hour' | 'dayOfMonth' | 'month' | 'dayOfWeek', object>
>;

/** The parts of `CronTime` from the `cron` package that are used here. */
export interface CronTime extends CronFields {
  readonly source: unknown;
  readonly realDate?: boolean;
  readonly timeZone?: string | undefined;
  readonly utcOffset?: number | undefined;
  /** Returns the next time in the zone of the schedule. Offsets are in minutes. */
  sendAt(): { readonly zone: { offset(atMs: number): number } };
}

export type CronTimeClass = new (source: unknown, timeZone?: unknown, utcOffset?: unknown) => CronTime;

/** The parts of `CronJob` that are used here. */
export interface CronTimer {
  readonly cronTime: CronTime;
  readonly isActive?: boolean;
  /** The name of `isActive` before `cron` 4. */
  readonly running?: boolean;
  /** Replaced whenever the timer fires by itself. */
  readonly lastExecution?: unknown;
  start?: () => void;
  stop?: () => unknown;
  fireOnTick?: () => unknown;
}

/** `SchedulerOrchestrator` of `@nestjs/schedule`. */
export interface Orchestrator {
  /** By the name of the timer, which is generated if the `@Cron` has none. `options` is the method's metadata. */
  readonly cronJobs?: Readonly<Record<string, { readonly options: object } | undefined>>;
  addCron(onTick: () => void, options: object): void;
  mountCron(): void;
  closeCronJobs?(): unknown;
}

/**
 * Obtains `CronTime` by letting a private copy of the scheduler create a disabled timer. Importing `cron` would fail
 * where transitive dependencies are hidden (pnpm), and would break bundles of applications without it.
 */
export function cronTimeClassOf(instances: Iterable<unknown>): CronTimeClass | undefined {
  for (const instance of instances) {
    if (!isOrchestrator(instance)) continue;
    const timers: CronTimer[] = [];
    const type = instance.constructor as new (registry: object) => Orchestrator;
    const orchestrator = new type({ addCronJob: (_name: string, timer: CronTimer) => timers.push(timer) });
    orchestrator.addCron(() => undefined, { name: 'probe', cronTime: '0 0 * * *', disabled: true });
    orchestrator.mountCron();
    return timers[0]?.cronTime.constructor as CronTimeClass | undefined;
  }
  return undefined;
}

/**
 * Whether the scheduler delays the shutdown until its `waitForCompletion` runs have ended, as 12.0.4 does and 12.0.2
 * does not. A private copy without timers is closed to find out.
 */
export function awaitsRunsAtShutdown(orchestrator: Orchestrator): boolean {
  const type = orchestrator.constructor as new (registry: object) => Orchestrator;
  try {
    const closing = new type({ getCronJobs: () => new Map() }).closeCronJobs?.();
    void Promise.allSettled([closing]);
    return hasMethods(closing, 'then');
  } catch {
    // an unknown version, which must not break the shutdown
    return false;
  }
}

export function isOrchestrator(instance: unknown): instance is Orchestrator {
  return hasMethods(instance, 'addCron', 'mountCron');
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
