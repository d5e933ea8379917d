/** Builds job definitions from decorated methods. */
import type { LeaderService } from '../../leadership/leader.service.js';
import { scheduleOf, type Schedule } from '../../nest/internals/schedule.js';
import { admitsRuns, type Guard } from './guard.js';
import { methodName, type GuardedClass } from './guarded-methods.js';
import { isSameSchedule, MIN_RECORDED_INTERVAL_MS, planOf } from '../../jobs/definitions/job-plan.js';
import type { JobDefinition } from '../../jobs/definitions/job-definition.js';
import type { JobRuntime } from '../../jobs/job-runtime.js';
import { leaderKey } from '../../leadership/leadership-settings.js';
import type { MethodTimer } from '../../runtime/group-work.js';
import { membersKey } from '../../sharding/shard-group.js';
import { shardSettings } from '../../sharding/shard-settings.js';
import type { ShardService } from '../../sharding/shard.service.js';
import { inheritedLabels } from '../../nest/discovery/method-label.js';
import { asTick } from '../../nest/methods/handler-ticks.js';

export interface JobContext {
  readonly jobs: JobRuntime;
  readonly shards: Pick<ShardService, 'ownedMask'>;
  readonly leaders: Pick<LeaderService, 'isLeader'>;
}

/** Adds the guarded, scheduled methods of a class to the jobs. */
export function addDecoratedJobs(found: GuardedClass, context: JobContext): void {
  const { type, guards, instances } = found;
  const [instance] = instances;
  if (!instance) return;
  for (const property of new Set(guards.map((guard) => guard.property))) {
    const schedule = scheduleOf(Reflect.get(type.prototype, property));
    const own = guards.filter((guard) => guard.property === property && admitsRuns(guard.kind));
    if (!schedule || own.length === 0) continue;
    const job = jobOf({ type, property, schedule, guards: own, instance }, context);
    const isDisabled = schedule.kind === 'cron' && schedule.options.disabled === true;
    for (const one of instances) context.jobs.addDecorated(job, one, property, isDisabled);
  }
}

/** The names by which `@OnJobFailed` would match the job of a guard, in a process that ran it. */
export function jobNamesOf(type: GuardedClass['type'], guard: Guard): (string | undefined)[] {
  return [
    jobNameOf(type, guard.property, guard),
    scheduleOf(Reflect.get(type.prototype, guard.property))?.name,
  ];
}

/** Returns undefined if the guard's method is not scheduled. */
export function timerOf(
  { type, instances }: GuardedClass,
  guard: Guard,
  jobs: JobRuntime,
): MethodTimer | undefined {
  const schedule = scheduleOf(Reflect.get(type.prototype, guard.property));
  return (
    schedule && {
      site: methodName(type, guard),
      isRequestScoped: instances.length === 0,
      status: () => jobs.times.timers.statusOf(schedule),
    }
  );
}

function jobNameOf(type: GuardedClass['type'], property: string | symbol, guard: Guard | undefined): string {
  if (guard?.kind !== 'once-per-tick') return methodName(type, { property });
  return guard.subjectOf?.(type.prototype) ?? guard.subject;
}

interface ScheduledMethod {
  readonly type: GuardedClass['type'];
  readonly property: string | symbol;
  readonly schedule: Schedule;
  readonly guards: readonly Guard[];
  readonly instance: object;
}

function jobOf(
  { type, property, schedule, guards, instance }: ScheduledMethod,
  context: JobContext,
): JobDefinition {
  const site = methodName(type, { property });
  const perTick = guards.find(({ kind }) => kind === 'once-per-tick');
  const name = jobNameOf(type, property, perTick);
  const sharding = guards.find(({ kind }) => kind === 'sharded')?.sharding;
  const shards = sharding && shardSettings(sharding, context.jobs.context.server.settings);
  const groups = guards.filter(({ kind }) => kind === 'leader-only').map(({ subject }) => subject);
  const groupKey = shards ? membersKey(shards.group) : groups.map(leaderKey)[0];
  const { timers } = context.jobs.times;
  const isRecorded = schedule.kind !== 'interval' || schedule.everyMs >= MIN_RECORDED_INTERVAL_MS;
  const declared = planOf(name, schedule, perTick !== undefined && isRecorded);
  let plan = declared;
  return {
    name,
    declared,
    timerName: schedule.name,
    get plan() {
      if (schedule.kind !== 'cron' || !timers.isStarted(schedule)) return plan;
      const current = planOf(
        name,
        { ...schedule, options: timers.optionsOf(schedule) },
        perTick !== undefined,
      );
      if (!isSameSchedule(plan, current)) plan = current;
      return plan;
    },
    sites: new Set([site, ...inheritedLabels(type.prototype, property)]),
    policy: perTick?.policy ?? {},
    lockAtMostMs: guards.find(({ kind, atMostMs }) => kind === 'locked' && atMostMs !== undefined)?.atMostMs,
    isOncePerTick: perTick !== undefined,
    isRecorded,
    ...(groupKey !== undefined && { groupKey }),
    election: groups[0],
    ...(shards && {
      shards: {
        of: shards.shards,
        takeoverMs: shards.leaseMs + shards.ttlMs,
        owned: () => context.shards.ownedMask(shards.group),
      },
    }),
    call: async () => asTick(Reflect.get(instance, property) as () => unknown, instance).call(instance),
    isMine: () => groups.every((group) => context.leaders.isLeader(group)),
    isStopped: () => timers.isStopped(schedule),
    skipsWhileBusy: schedule.kind === 'cron' && schedule.options.waitForCompletion === true,
    isStarted: () => timers.isStarted(schedule),
    stops: () => timers.stopsOf(schedule),
    wasStopped: (tickMs) => timers.wasStopped(schedule, tickMs),
  };
}
