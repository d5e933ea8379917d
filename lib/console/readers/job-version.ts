/** Identifies the state of a job that an operator saw, so that an action can tell what has changed since. */
import { createHash } from 'node:crypto';
import { quote } from '../../common/errors/errors.js';
import type { PlanSchedule } from '../../jobs/definitions/job-plan.js';
import { patternText } from '../../jobs/definitions/pattern-text.js';
import type { JobSource } from './job-health.js';

/** Each action depends on only some of these, so a job that runs all the time can still be edited. */
const ASPECTS = ['handler', 'definition', 'schedule', 'pause', 'manualRuns', 'activity'] as const;
const DIGEST_LENGTH = 8;

export type JobAspect = (typeof ASPECTS)[number];

export interface ScheduleInForce {
  readonly schedule: PlanSchedule;
  /** The user who has overridden it. */
  readonly by: string | undefined;
}

interface AspectState {
  readonly value: unknown;
  /** The clause that reports a change to this value. */
  readonly change: string | undefined;
}

/** One digest for each aspect. It depends on the payload, so only users who may see that get it. */
export function versionOf(source: JobSource, inForce: ScheduleInForce): string {
  const states = statesOf(source, inForce);
  return ASPECTS.map((aspect) => digestOf(states[aspect])).join('.');
}

/** Describes the first of `aspects` that differs from `version`; undefined if none does. */
export function changeSince(
  version: string,
  source: JobSource,
  inForce: ScheduleInForce,
  aspects: readonly JobAspect[],
): string | undefined {
  const seen = version.split('.');
  const states = statesOf(source, inForce);
  return aspects
    .filter((aspect) => digestOf(states[aspect]) !== seen[ASPECTS.indexOf(aspect)])
    .map((aspect) => states[aspect].change)
    .find((change) => change !== undefined);
}

function statesOf(
  { state, stored }: JobSource,
  { schedule, by }: ScheduleInForce,
): Readonly<Record<JobAspect, AspectState>> {
  const { handler, data, policy, overlap, schedule: original } = stored?.definition ?? {};
  const { pattern, timeZone } = schedule;
  const { paused, runs, orders } = state.data;
  const manual = [...runs, ...orders].findLast(({ cause }) => cause === 'manual');
  const isBusy = orders.length > 0 || runs.some(({ outcome }) => outcome === undefined);
  const zone = timeZone === undefined ? '' : ` in ${quote(timeZone)}`;
  const setter = by === undefined ? '' : `, set by ${quote(by)}`;
  return {
    handler: { value: handler, change: 'it has another handler' },
    definition: { value: [data, policy, overlap], change: 'it has another payload or other options' },
    schedule: {
      value: [pattern, timeZone, by, original?.pattern, original?.timeZone],
      change: `its schedule is now ${quote(patternText(pattern))}${zone}${setter}`,
    },
    pause: { value: paused, change: paused && `${quote(paused.by)} has paused it again` },
    // a manual run that has only left the history is no change
    manualRuns: { value: manual?.id, change: manual && `${quote(manual.by ?? '')} has started a run` },
    activity: { value: isBusy, change: isBusy ? 'a run is now pending or in progress' : undefined },
  };
}

function digestOf({ value }: AspectState): string {
  return createHash('sha256')
    .update(JSON.stringify([value]))
    .digest('base64url')
    .slice(0, DIGEST_LENGTH);
}
