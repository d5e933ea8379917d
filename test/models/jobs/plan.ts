/** Derives the jobs and the setting of a simulation from its seed. */
import { Random } from '../simulator/random.js';
import { CHANGES, HOUR_MS, ticksOf, type CronSchedule, type Schedule } from './calendar.js';
import type { ClusterSettings } from './cluster.js';
import type { TROUBLES } from './network.js';

export const KINDS = ['cron', 'interval', 'registered', 'leader', 'locked', 'sharded', 'stored'] as const;
export type Kind = (typeof KINDS)[number];
export const SHARDS = 4;
export const EVENTS = [
  'deploy',
  'rollOut',
  'exit',
  'crash',
  'restart',
  'outage',
  'partition',
  'overload',
  'togglePause',
  'trigger',
  'rerun',
  'cancel',
  'reschedule',
  'change',
  'remove',
] as const;
/** `stall` and `deployInOutage` occur only in plans that name them. */
export type EventName = (typeof EVENTS)[number] | 'stall' | 'deployInOutage';

type Choices<T> = readonly [T, ...T[]];

export interface JobOptions {
  readonly retry?: { readonly times: number; readonly backoff: number; readonly maxBackoff?: number };
  readonly onCrash?: 'skip' | 'retry';
  readonly misfire?: 'skip' | 'last' | 'all';
  readonly overlap?: 'allow' | 'skip' | 'queue';
  readonly after?: string;
  readonly atMost?: number;
}

export interface JobSpec {
  readonly name: string;
  readonly kind: Kind;
  readonly options: JobOptions;
  /** Those that a release may declare. */
  readonly schedules: Choices<Schedule>;
  /** Set if its runs fit their period: none lasts longer, and none hangs. */
  readonly maxRunMs?: number;
  readonly minRunMs?: number;
}

export interface Plan {
  readonly store: 'memory' | 'documents';
  readonly night: keyof typeof CHANGES | undefined;
  /** The start of each series of events. */
  readonly phases: Choices<number>;
  /** Whether instances may disagree on a schedule. */
  readonly hasReleases: boolean;
  readonly jobs: Choices<JobSpec>;
  /** Those that `reschedule` may set. */
  readonly overrides: Choices<CronSchedule>;
  /** Default: all. */
  readonly events?: Choices<EventName>;
  /** Whether it has no downtime and no fault, so that every tick must run. */
  readonly isHealthy?: true;
  /** Whether requests take time on a healthy network too. Admin actions then have no exact time, so it has none. */
  readonly hasLatency?: true;
  /** The kind of every overload. Default: any. */
  readonly trouble?: keyof typeof TROUBLES;
  /** The shortest and longest outage or partition. */
  readonly cutMs?: readonly [number, number];
  readonly settings?: ClusterSettings;
}

const DAY: Choices<CronSchedule> = [
  { cron: '*/10 * * * * *', timeZone: 'UTC' },
  { cron: '7,30 * * * * *', timeZone: 'UTC' },
  { cron: '41-43 * * * * *', timeZone: 'UTC' },
  { cron: '5,35 */2 * * * *', timeZone: 'UTC' },
  { cron: '5,35 */2 * * * *', timeZone: 'Asia/Kathmandu' },
];
const NIGHT: Choices<CronSchedule> = [
  { cron: '0,20,40 0,1,30 2 * * *', timeZone: 'Europe/Berlin' },
  { cron: '0,30 0,1 3 * * *', timeZone: 'Europe/Berlin' },
  { cron: '15,45 0,1,30,59 * * * *', timeZone: 'Europe/Berlin' },
  { cron: '5,35 0,1 2-3 * * *', timeZone: 'Europe/Berlin' },
];
const PERIODS: Choices<Schedule> = [{ everyMs: 10_000 }, { everyMs: 6_000 }, { everyMs: 25_000 }];
/** Between the durations of two runs. */
export const AT_MOST_MS = 6_100;
export const DAY_START_MS = Date.parse('2026-06-01T00:00Z');

/** Any 28 consecutive seeds cover each kind of job on two ordinary days and on both nights. */
export function planOf(seed: number): Plan {
  const random = new Random(seed);
  const night = ([undefined, 'back', undefined, 'forward'] as const)[seed % 4];
  const overrides = night ? NIGHT : DAY;
  const hasReleases = random.chance(0.4);
  const specOf = (name: string, kind: Kind, after?: string): JobSpec => {
    const isPeriodic = kind === 'interval' || (kind === 'stored' && random.chance(0.3));
    const periods: Choices<Schedule> = night ? [{ everyMs: 60_000 }, { everyMs: 90_000 }] : PERIODS;
    const all = isPeriodic ? periods : overrides;
    if (!isOncePerTick(kind)) return { name, kind, options: {}, schedules: [random.pick(all)] };
    const options = {
      ...random.pick<JobOptions>([
        seed % 3 === 0 ? { misfire: 'skip' } : {},
        { misfire: 'last' },
        { misfire: 'all' },
      ]),
      overlap: random.pick(['allow', 'allow', 'skip', 'queue'] as const),
      ...random.pick<JobOptions>([{}, { onCrash: 'retry' }, { retry: { times: 2, backoff: 4_000 } }]),
      ...(after !== undefined && kind !== 'stored' && { after }),
      ...(random.chance(0.3) && { atMost: AT_MOST_MS }),
    };
    if (kind === 'stored' && !night && random.chance(0.2))
      return { name, kind, options, schedules: [{ atMs: DAY_START_MS + random.integer(10, 90) * 1_000 }] };
    return { name, kind, options, schedules: hasReleases ? all : [random.pick(all)] };
  };
  const other = specOf('Other.run', random.pick(KINDS));
  const after = other.kind !== 'stored' && random.chance(0.4) ? other.name : undefined;
  const main = specOf('Main.run', KINDS[seed % KINDS.length] as Kind, after);
  const changeMs = night ? CHANGES[night] - 30_000 : 0;
  const phases: Choices<number> = night ? [changeMs - HOUR_MS, changeMs, changeMs + HOUR_MS] : [DAY_START_MS];
  const store = random.chance(0.3) ? 'documents' : 'memory';
  const isFitting = !night && !hasReleases && random.chance(0.6);
  return { store, night, phases, hasReleases, jobs: [isFitting ? fitting(main) : main, other], overrides };
}

/** Limits the runs of a job to most of the shortest time between its ticks. */
function fitting(spec: JobSpec): JobSpec {
  const ticks = ticksOf(spec.schedules[0], DAY_START_MS, DAY_START_MS + 300_000);
  const periodMs = Math.min(25_000, ...ticks.slice(1).map((ms, index) => ms - (ticks[index] ?? 0)));
  return { ...spec, maxRunMs: 0.8 * periodMs };
}

/** A job with the default options whose runs fit their period, on a network that is never instant and often in trouble. */
export function networkPlanOf(seed: number): Plan {
  const kind = (['leader', 'sharded', 'locked', 'cron', 'stored'] as const)[seed % 5] as Kind;
  const spec: JobSpec = {
    name: 'Main.run',
    kind,
    options: {},
    schedules: [{ cron: '*/5 * * * * *', timeZone: 'UTC' }],
  };
  // only a long run can meet its retry
  const isRetried = kind === 'stored' && seed % 2 === 1;
  return {
    store: seed % 3 === 2 ? 'documents' : 'memory',
    night: undefined,
    phases: [DAY_START_MS],
    hasReleases: false,
    jobs: [isRetried ? { ...spec, options: { onCrash: 'retry' } } : fitting(spec)],
    overrides: DAY,
    events: ['deploy', 'deploy', 'rollOut', 'exit', 'crash', 'outage', 'partition', 'overload'],
    hasLatency: true,
  };
}

/** A frequent sharded job on a document server that is often overloaded, which few seeds of {@link planOf} have. */
export function slowShardsPlanOf(seed: number): Plan {
  const cron = seed % 2 === 0 ? '*/10 * * * * *' : '*/2 * * * * *';
  return {
    store: 'documents',
    night: undefined,
    phases: [DAY_START_MS],
    hasReleases: false,
    jobs: [{ name: 'Main.run', kind: 'sharded', options: {}, schedules: [{ cron, timeZone: 'UTC' }] }],
    overrides: DAY,
    events: ['deploy', 'deploy', 'overload', 'overload', 'exit', 'trigger'],
    trouble: 'slow records',
  };
}

/** A frequent job that excludes its later ticks, and no fault that would end a hanging run early. */
export function blockingPlanOf(seed: number): Plan {
  const kind = (['cron', 'stored', 'locked'] as const)[seed % 3] as Kind;
  const options = kind === 'locked' ? {} : ({ overlap: 'skip' } as const);
  return {
    ...slowShardsPlanOf(seed),
    store: 'memory',
    jobs: [{ name: 'Main.run', kind, options, schedules: [{ cron: '*/2 * * * * *', timeZone: 'UTC' }] }],
    events: ['deploy', 'trigger'],
  };
}

/** A job that usually has a retry pending, and the admin actions that drop retries. */
export function droppedRetriesPlanOf(seed: number): Plan {
  const kind = (['registered', 'stored', 'cron'] as const)[seed % 3] as Kind;
  const options = { retry: { times: 2, backoff: 12_000, maxBackoff: 20_000 } };
  return {
    ...slowShardsPlanOf(seed),
    store: seed % 2 === 0 ? 'memory' : 'documents',
    jobs: [{ name: 'Main.run', kind, options, schedules: [{ cron: '*/5 * * * * *', timeZone: 'UTC' }] }],
    events: ['deploy', 'exit', 'togglePause', 'togglePause', 'cancel', 'cancel', 'remove'],
  };
}

/** Two jobs of one election group in graceful deployments, so that each keeps the term while the other has ticks. */
export function rollOutsPlanOf(seed: number): Plan {
  const specOf = (name: string, cron: string): JobSpec => ({
    name,
    kind: 'leader',
    options: {},
    schedules: [{ cron, timeZone: 'UTC' }],
  });
  return {
    ...slowShardsPlanOf(seed),
    store: seed % 2 === 0 ? 'memory' : 'documents',
    jobs: [fitting(specOf('Main.run', '*/2 * * * * *')), specOf('Other.run', '*/10 * * * * *')],
    settings: { shutdownTimeout: seed % 4 < 2 ? '30s' : '5s' },
    events: ['deploy', 'rollOut', 'exit', 'exit'],
    isHealthy: true,
  };
}

/** Any kind of job, in outages and partitions that last almost half of its lease. */
export function shortOutagesPlanOf(seed: number): Plan {
  const kind = seed % 2 === 0 ? 'stored' : (KINDS[seed % KINDS.length] as Kind);
  const choices = [{ overlap: 'queue' }, { onCrash: 'retry' }, {}] as const;
  const options = (isOncePerTick(kind) && choices[seed % 3]) || {};
  const spec: JobSpec = {
    name: 'Main.run',
    kind,
    options,
    schedules: [kind === 'interval' ? PERIODS[0] : DAY[0]],
  };
  return {
    ...slowShardsPlanOf(seed),
    store: seed % 5 === 4 ? 'documents' : 'memory',
    jobs: [spec],
    events: ['deploy', 'outage', 'partition', 'partition'],
    cutMs: [leaseMsOf(spec) * 0.4, leaseMsOf(spec) / 2 - 1],
  };
}

/** A stored job whose runs and partitions both outlast its lease. */
export function longPartitionsPlanOf(seed: number): Plan {
  const schedules = [{ everyMs: 60_000 }] as const;
  return {
    ...shortOutagesPlanOf(seed),
    jobs: [{ name: 'Main.run', kind: 'stored', options: { onCrash: 'retry' }, schedules, minRunMs: 70_000 }],
    cutMs: [45_000, 60_000],
  };
}

/** A frequent job whose ticks queue up in long outages, and then meet admin actions and shutdowns. */
export function backlogsPlanOf(seed: number): Plan {
  const kind = seed % 2 === 0 ? 'cron' : 'registered';
  const overlap = (['allow', 'skip', 'queue'] as const)[seed % 3] ?? 'allow';
  const schedules = [{ cron: '*/3 * * * * *', timeZone: 'UTC' }] as const;
  return {
    ...slowShardsPlanOf(seed),
    store: 'memory',
    jobs: [{ ...fitting({ name: 'Main.run', kind, options: { overlap }, schedules }), minRunMs: 2_000 }],
    events: ['outage', 'outage', 'togglePause', 'togglePause', 'cancel', 'cancel', 'rollOut'],
    cutMs: [30_000, 45_000],
  };
}

/** A job that is so frequent that the ticks of one outage replace its whole history. */
export function delayedTicksPlanOf(seed: number): Plan {
  const kind = seed % 2 === 0 ? 'cron' : 'registered';
  const schedules = [{ cron: '*/2 * * * * *', timeZone: 'UTC' }] as const;
  return {
    ...slowShardsPlanOf(seed),
    store: 'memory',
    jobs: [{ name: 'Main.run', kind, options: {}, schedules, maxRunMs: 0 }],
    events: ['deployInOutage', 'exit', 'exit', 'trigger'],
    cutMs: [50_000, 60_000],
  };
}

/** A frequent job on a single instance, so that no other one hides a standstill after a stall. */
export function stallsPlanOf(seed: number): Plan {
  const kind = (['interval', 'cron', 'interval', 'registered'] as const)[seed % 4] as Kind;
  const schedules = [kind === 'interval' ? { everyMs: 6_000 } : DAY[0]] as const;
  const options = seed % 3 === 2 ? ({ onCrash: 'retry' } as const) : {};
  return {
    ...slowShardsPlanOf(seed),
    store: 'memory',
    jobs: [{ name: 'Main.run', kind, options, schedules, maxRunMs: 1_700 }],
    events: ['stall'],
  };
}

/** The documented default of the shortest lease that a run depends on. */
export function leaseMsOf({ kind, options }: JobSpec): number {
  if (kind === 'leader') return 15_000;
  const isRepeated = options.retry !== undefined || options.onCrash === 'retry';
  return kind === 'sharded' || (isRepeated && kind !== 'stored') ? 10_000 : 30_000;
}

/** Whether it takes the options of `@OncePerTick` and can be rescheduled. */
export function isOncePerTick(kind: Kind): boolean {
  return kind !== 'leader' && kind !== 'locked' && kind !== 'sharded';
}
