/** Carries the cause of a call through the method's decorators, which pass nothing on. */
import { privateSlot } from '../../common/async/async-storage.js';
import type { CronTimer } from '../../nest/internals/cron-time-class.js';
import type { JobPlan } from '../definitions/job-plan.js';

/** A tick, and the schedule that it was computed from. */
export interface FiredTick {
  readonly tickMs: number;
  readonly source: JobPlan;
  /** Set if the tick is fired again: for the shards that are left, or because no instance has started it. */
  readonly isResumed?: true;
}

/** Follows the run of a tick that this package has fired. */
export interface TickListener {
  /** Lets the next of many simultaneous ticks start. */
  readonly onStarted: () => void;
  /** Called when the run has thrown. It has then emitted its own `handler-failed`. */
  readonly onFailed: () => void;
}

/** A timer of the scheduler that has fired, or a tick that this package fires for a job. */
export type Trigger =
  | { readonly timer: CronTimer }
  | { readonly job: string; readonly tick: FiredTick & TickListener };

const storage = privateSlot<{ trigger: Trigger | undefined; readonly isTick: boolean }>('trigger');

export function withTrigger<T>(trigger: Trigger | undefined, call: () => T): T {
  return trigger || storage.getStore()
    ? storage.run({ trigger, isTick: trigger !== undefined }, call)
    : call();
}

/** Whether the caller is part of any tick, also of a cron job that has no guard. */
export function isInTick(): boolean {
  return storage.getStore()?.isTick === true;
}

/** Returns the caller's trigger if it matches, and only once: the calls that a job makes are direct calls. */
export function takeTrigger(matches: (trigger: Trigger) => boolean): Trigger | undefined {
  const holder = storage.getStore();
  const trigger = holder?.trigger;
  if (!holder || !trigger || !matches(trigger)) return undefined;
  holder.trigger = undefined;
  return trigger;
}
