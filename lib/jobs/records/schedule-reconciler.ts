/** Decides which schedule applies when instances or overrides disagree. */
import type { CronTicks } from '../schedule/cron-ticks.js';
import type { TickFinder } from '../schedule/latest-tick.js';
import { cronOptionsOf, isAudited, isSameSchedule, previousOf } from '../definitions/job-plan.js';
import type { FiredTick } from '../schedule/trigger.js';
import { rulesOf, type JobDefinition } from '../definitions/job-definition.js';
import type { JobPlan, JobRules } from '../definitions/job-plan.js';
import type { JobLogClient } from './job-log-client.js';
import type { Membership } from './membership.js';
import { plannedTick } from '../schedule/planned-tick.js';

/** A leader that is partitioned has not seen its successor, and may start unrecorded ticks until its lease ends. */
const OLD_LEADER_MS = 60_000;

/**
 * Keeps the schedule in force on record. In order of precedence, that is:
 *
 * 1. the one set with `reschedule`;
 * 2. the latest set with `register` or `setTime`, until its instance exits or another one starts;
 * 3. the one declared by the live instance that started last.
 *
 * Plan writes are unconditional. The rule is applied at every heartbeat, which corrects a write that lost a race.
 */
export class ScheduleReconciler {
  /** The local plan of each job when it was last reconciled. */
  private readonly reconciled = new WeakMap<JobDefinition, JobPlan>();
  /** The time of the last removal that preceded each registration. */
  private readonly priorRemovals = new WeakMap<JobDefinition, number>();
  private readonly timelines = new WeakMap<JobPlan, TickFinder>();
  private readonly writes = new Map<string, Promise<void>>();

  /** @param onReconciled called when the schedule in force may have changed */
  constructor(
    private readonly logs: JobLogClient,
    private readonly membership: Membership,
    private readonly times: CronTicks,
    private readonly onReconciled: (job: JobDefinition) => void,
  ) {}

  /** As last read from the server, unless a local change is still to be written. */
  inForce(job: JobDefinition): JobPlan {
    const { plan = job.plan } = this.logs.job(job.name).data;
    const isOutdated =
      this.hasChanged(job) && plan.rescheduledBy === undefined && !isSameSchedule(plan, job.plan);
    return isOutdated ? job.plan : plan;
  }

  /** The ticks on record: each belongs to the schedule that was in force at its time. */
  timeline(job: JobDefinition): TickFinder {
    return this.timelineOf(this.logs.job(job.name).data.plan ?? job.plan);
  }

  isDue(job: JobDefinition, { tickMs, source }: FiredTick): boolean {
    if (this.isRemoved(job) && !this.logs.job(job.name).data.plan) return false;
    const plan = this.inForce(job);
    if (!plan.isOncePerTick || isSameSchedule(plan, source)) return true;
    return this.timelineOf(plan)(tickMs - 1) === tickMs;
  }

  isRemoved(job: JobDefinition): boolean {
    const { removedMs } = this.logs.control(job.name);
    return job.plan.isRegistered === true && removedMs > (this.priorRemovals.get(job) ?? Infinity);
  }

  /** Writes the plan if that is up to this instance. Call it right after the job's logs were read. */
  async reconcile(job: JobDefinition): Promise<void> {
    const { name } = job;
    if (!this.priorRemovals.has(job)) this.priorRemovals.set(job, this.logs.control(name).removedMs);
    while (this.writes.has(name)) await this.writes.get(name);
    const local = job.plan;
    if (this.replacement(job) ?? this.withNewRules(job)) {
      const write = this.write(job).finally(() => this.writes.delete(name));
      this.writes.set(name, write);
      await write;
    }
    this.reconciled.set(job, local);
    this.onReconciled(job);
  }

  private async write(job: JobDefinition): Promise<void> {
    const { logs } = this;
    // the instance list may be older than the plan
    if (logs.job(job.name).data.plan) await logs.read(job.name);
    const replacement = this.replacement(job);
    if (!replacement) {
      const plan = this.withNewRules(job);
      if (plan) await logs.add(job.name, { type: 'plan', plan });
      return;
    }
    const state = logs.job(job.name);
    const { plan: stored, paused } = state.data;
    const sinceMs = Math.max(stored?.sinceMs ?? 0, replacement.sinceMs ?? Math.floor(logs.nowMs));
    const previous = stored && previousOf(stored);
    const audit = hasTicks(replacement) && {
      auditedSinceMs: stored?.auditedSinceMs ?? Math.floor(logs.nowMs),
    };
    const plan = {
      ...replacement,
      ...this.rulesFor(job),
      sinceMs,
      ...audit,
      ...(previous && { previous }),
    };
    const hasBacklog = stored && isAudited(plan) && !paused;
    const nextMs = this.timelineOf(plan)(hasBacklog ? state.cursorMs : logs.nowMs);
    await logs.add(job.name, { type: 'plan', plan, ...(nextMs !== undefined && { nextMs }) });
  }

  private replacement(job: JobDefinition): JobPlan | undefined {
    if (this.isRemoved(job)) return undefined;
    const { logs, membership } = this;
    const { plan: stored } = logs.job(job.name).data;
    const { override, rescheduledMs = 0 } = logs.control(job.name);
    if (override && job.isOncePerTick) {
      const { by, ...schedule } = override;
      if (stored?.rescheduledBy === by && isSameSchedule(stored, schedule)) return undefined;
      const { timeZone: _zone, systemZone: _system, ...rest } = job.plan;
      return { ...rest, ...schedule, rescheduledBy: by, sinceMs: rescheduledMs };
    }
    // a plan of 0.1 has no `auditedSinceMs`, so it is written again to mark the start of its audit
    if (stored && isSamePlan(stored, job.plan))
      return hasTicks(stored) && !isAudited(stored) ? job.plan : undefined;
    // like an override, its reset applies from the time of the call, on whichever instance sees it first
    const isReset = !override && rescheduledMs > 0 && stored?.rescheduledBy !== undefined;
    const local = isReset ? { ...job.plan, sinceMs: rescheduledMs } : job.plan;
    if (this.hasChanged(job)) return { ...local, setBy: membership.replica };
    if (!stored || isReset) return local;
    if (!membership.isNewest(job.name)) return undefined;
    if (stored.setBy === undefined) return job.plan;
    const isHeld = membership.mayBeLive(stored.setBy) && (stored.sinceMs ?? 0) >= (membership.joinedMs ?? 0);
    // an instance that has just started may be about to make the same change
    return isHeld || !membership.isSettled ? undefined : job.plan;
  }

  /** The stored plan with this instance's rules, if a deployment has changed only those. */
  private withNewRules(job: JobDefinition): JobPlan | undefined {
    const { plan } = this.logs.job(job.name).data;
    if (!plan || JSON.stringify(plan.rules) === JSON.stringify(localRulesOf(job))) return undefined;
    return this.isRemoved(job) || !this.membership.isNewest(job.name)
      ? undefined
      : { ...plan, ...this.rulesFor(job) };
  }

  /** The members of a plan that follow from this instance's options. */
  private rulesFor(job: JobDefinition): Pick<JobPlan, 'rules' | 'confirmedSinceMs'> {
    const { logs } = this;
    const { plan } = logs.job(job.name).data;
    const keptMs = plan?.rules?.misfire === undefined ? plan?.confirmedSinceMs : undefined;
    const confirmed = !job.isOncePerTick && {
      confirmedSinceMs: keptMs ?? Math.floor(logs.nowMs) + (plan ? OLD_LEADER_MS : 0),
    };
    return { rules: localRulesOf(job), ...confirmed };
  }

  private hasChanged(job: JobDefinition): boolean {
    return job.plan !== (this.reconciled.get(job) ?? job.declared);
  }

  timelineOf(plan: JobPlan): TickFinder {
    let timeline = this.timelines.get(plan);
    if (timeline) return timeline;
    // every heartbeat repeats the same query
    let last: { readonly afterMs: number; readonly tickMs: number | undefined } | undefined;
    timeline = (afterMs) => {
      if (last?.afterMs !== afterMs) last = { afterMs, tickMs: plannedTick(this.times, plan, afterMs) };
      return last.tickMs;
    };
    this.timelines.set(plan, timeline);
    return timeline;
  }
}

function localRulesOf({ policy, skipsWhileBusy, lockAtMostMs }: JobDefinition): JobRules {
  const rules = rulesOf(policy, skipsWhileBusy ? 'skip' : 'allow');
  return lockAtMostMs === undefined ? rules : { ...rules, atMostMs: rules.atMostMs ?? lockAtMostMs };
}

/** Whether all instances agree on the ticks of a plan. */
function hasTicks(plan: JobPlan): boolean {
  return plan.isOncePerTick === true || cronOptionsOf(plan) !== undefined;
}

function isSamePlan(a: JobPlan, b: JobPlan): boolean {
  const fields = [
    'pattern',
    'timeZone',
    'systemZone',
    'isOncePerTick',
    'isRegistered',
    'rescheduledBy',
  ] as const;
  return fields.every((field) => a[field] === b[field]);
}
