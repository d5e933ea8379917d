import type { LeaderService } from '../leadership/leader.service.js';
import { scheduleOf, type Schedule } from '../nest/internals/schedule.js';
import type { CronTicks } from './cron-ticks.js';
import type { Guard } from './guard.js';
import { methodName, type GuardedClass } from './guarded-methods.js';
import type { JobBook } from './job-book.js';
import { isSameSchedule, planOf } from './job-plan.js';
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
    const isDisabled = schedule.kind === 'cron' && schedule.options.disabled === true;
    for (const one of instances) book.note(job, one, nameOf(property), isDisabled);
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
  const declared = planOf(name, schedule, perTick !== undefined);
  let plan = declared;
  return {
    name,
    declared,
    get plan() {
      if (schedule.kind !== 'cron' || schedule.name === undefined || !around.times.isStarted(schedule))
        return plan;
      const current = planOf(
        name,
        { ...schedule, options: around.times.optionsOf(schedule) },
        perTick !== undefined,
      );
      if (!isSameSchedule(plan, current)) plan = current;
      return plan;
    },
    sites: new Set([site, ...sitesAbove(type.prototype, property)]),
    policy: perTick?.policy ?? { misfire: 'skip' },
    isOncePerTick: perTick !== undefined,
    isRecorded: schedule.kind !== 'interval' || schedule.everyMs >= SHORTEST_INTERVAL_MS,
    ...(isSharded && {
      refusal: 'its shards are spread over replicas, each of which runs it on its own schedule',
    }),
    call: async () => Reflect.apply(Reflect.get(instance, property) as () => unknown, instance, []),
    isMine: () => groups.every((group) => around.leaders.isLeader(group)),
    isStopped: () => (schedule.kind === 'cron' ? around.times.isStopped(schedule) : false),
    skipsWhileBusy: schedule.kind === 'cron' && Reflect.get(schedule.options, 'waitForCompletion') === true,
    isStarted: () => schedule.kind !== 'cron' || around.times.isStarted(schedule),
    keyOf: ({ tickMs, ...order }) => keyOf(name, tickMs, order),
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
