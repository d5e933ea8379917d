import type { LeaderService } from '../leadership/leader.service.js';
import { scheduleOf, type Schedule } from '../locks/schedule.js';
import type { CronTicks } from './cron-ticks.js';
import type { Guard } from './guard.js';
import { methodName, type GuardedClass } from './guarded-methods.js';
import type { JobBook } from './job-book.js';
import type { JobPlan } from './records/job-entry.js';
import type { KnownJob } from './known-job.js';
import { keyOf } from './tick-runner.js';

/** What fires more often by an interval is not written down: each run would cost two calls. */
const SHORTEST_INTERVAL_MS = 5_000;

/** What is known of the application. */
export interface JobSurroundings {
  readonly times: CronTicks;
  readonly leaders: Pick<LeaderService, 'isLeader'>;
}

/** Notes the scheduled methods of a class in the book, by what guards them. */
export function noteJobs(book: JobBook, found: GuardedClass, around: JobSurroundings): void {
  const { type, guards, instances } = found;
  const [instance] = instances;
  if (!instance) return;
  for (const property of new Set(guards.map((guard) => guard.property))) {
    const schedule = scheduleOf(Reflect.get(type.prototype, property));
    const own = guards.filter((guard) => guard.property === property && !guard.kind.startsWith('on-'));
    if (!schedule || own.length === 0) continue;
    const job = jobOf({ type, property, schedule, guards: own, instance }, around);
    for (const one of instances) book.note(job, one, nameOf(property));
  }
}

interface Found {
  readonly type: GuardedClass['type'];
  readonly property: string | symbol;
  readonly schedule: Schedule;
  readonly guards: readonly Guard[];
  readonly instance: object;
}

function jobOf({ type, property, schedule, guards, instance }: Found, around: JobSurroundings): KnownJob {
  const site = methodName(type, { property });
  const perTick = guards.find(({ kind }) => kind === 'once-per-tick');
  const name = perTick ? (perTick.subjectOf?.(type.prototype) ?? perTick.subject) : site;
  const isSharded = guards.some(({ kind }) => kind === 'sharded');
  const groups = guards.filter(({ kind }) => kind === 'leader-only').map(({ subject }) => subject);
  return {
    name,
    plan: planOf(name, schedule, perTick !== undefined),
    sites: new Set([site, ...sitesAbove(type.prototype, property)]),
    policy: perTick?.policy ?? { misfire: 'skip' },
    isOncePerTick: perTick !== undefined,
    isRecorded: schedule.kind !== 'interval' || schedule.everyMs >= SHORTEST_INTERVAL_MS,
    ...(isSharded && {
      refusal: 'its shards are spread over replicas, each of which runs it on its own schedule',
    }),
    call: async () => Reflect.apply(Reflect.get(instance, property) as () => unknown, instance, []),
    isMine: () => groups.every((group) => around.leaders.isLeader(group)),
    isStopped: () => (schedule.kind === 'cron' ? around.times.isStopped(schedule, site) : false),
    skipsWhileBusy: schedule.kind === 'cron' && Reflect.get(schedule.options, 'waitForCompletion') === true,
    nextMs: (afterMs) => {
      if (schedule.kind !== 'cron') return undefined;
      try {
        return around.times.next(schedule, site, afterMs);
      } catch {
        // taken from the registry, or called before it is full
        return undefined;
      }
    },
    keyOf: ({ tickMs, ...order }) => keyOf(name, tickMs, order),
  };
}

function planOf(job: string, schedule: Schedule, isOncePerTick: boolean): JobPlan {
  if (schedule.kind === 'timeout') return { job, pattern: 'once' };
  if (schedule.kind === 'interval') return { job, pattern: `every ${schedule.everyMs} ms` };
  const { cronTime, timeZone, utcOffset } = schedule.options;
  const zone = typeof utcOffset === 'number' ? `UTC offset ${utcOffset} min` : timeZone;
  return {
    job,
    pattern: cronTime instanceof Date ? cronTime.toISOString() : String(cronTime),
    ...(typeof zone === 'string' && { timeZone: zone }),
    ...(isOncePerTick && { isOncePerTick }),
  };
}

/** A guard that was inherited calls the method by the class that it stands in. */
function sitesAbove(prototype: object, property: string | symbol): string[] {
  const sites: string[] = [];
  for (let level: object | null = prototype; level && level !== Object.prototype;) {
    sites.push(`${level.constructor.name}.${String(property)}`);
    level = Object.getPrototypeOf(level) as object | null;
  }
  return sites;
}

function nameOf(property: string | symbol): string {
  return typeof property === 'symbol' ? `[${property.description ?? ''}]` : property;
}
