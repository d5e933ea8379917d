/** The codes that say why a run did not succeed. Programs read these; the sentences beside them are for people. */
import { CLOSING } from '../../../nest/methods/job-tracker.js';

/** Why a run did not succeed or did not start. Later releases may add values. */
export type JobReason =
  /** `failed`: the job threw. */
  | 'error'
  /** `failed`: `shutdownTimeout` has passed, or it lost its leadership while it waited to start. */
  | 'interrupted'
  /** `failed`: its instance lost shards during the run. */
  | 'shards-lost'
  /** `timed-out`: it outlasted `atMost`. */
  | 'at-most'
  /** `died`: its instance stopped sending heartbeats. */
  | 'crashed'
  /** `missed`: no instance started it in time. */
  | 'not-started'
  /** `missed`: the lock server lost its data around the time of the tick. It may have run. */
  | 'data-lost'
  /** `missed`: no live instance has its handler. It stays due. */
  | 'no-handler'
  /** `missed`: no live instance has registered the job. */
  | 'not-registered'
  /** `missed`, only in an alert: the due jobs of its handler have been waiting for minutes. It stays due. */
  | 'backlog'
  /** `skipped`: an earlier run was in progress. */
  | 'overlap'
  /** `skipped`: a guard refused the call, such as a `@Locked` whose key was busy. */
  | 'guard'
  /** `skipped`, only in an alert: ticks keep being held up by one run or lock. */
  | 'blocked'
  /** `skipped`: the job named in `after` did not complete. */
  | 'dependency'
  /** `skipped`: the next tick arrived while it waited for its dependency, or for the next leader. */
  | 'superseded'
  /** `skipped`: its instance was shutting down. */
  | 'shutdown'
  /** `skipped`: it was due, or waiting to start, while the job was paused. */
  | 'paused'
  /** `skipped`: a user cancelled it before it started. */
  | 'cancelled'
  /** `skipped`: the job was given another time. */
  | 'replaced'
  /** `skipped`: the tick is not part of the schedule in force. */
  | 'not-due'
  /** `skipped`: the instance that runs the job follows another schedule. */
  | 'other-schedule'
  /** `skipped`: another run has done its work. */
  | 'already-run'
  /** `skipped`: no instance could serve the manual request. */
  | 'not-served';

/** A reason with its sentence, as stored in a run. */
export interface Explanation {
  readonly reason: JobReason;
  readonly error: string;
}

/** `LEGACY_SENTENCES` recognizes the runs of 0.2 and earlier by some of these sentences, so those must not change. */
export const NOT_DUE = explain('not-due', 'the tick is not part of the schedule in force');
export const SUPERSEDED = explain('superseded', 'Superseded by the next tick.');
export const SHARDS_HAVE_RUN = explain('already-run', 'its shards have already run for this tick');
export const OVERLAPPING = explain('overlap', 'an earlier run was still in progress');
export const PAUSED = explain('paused', 'The job was paused.');
export const REMOVED = explain('not-due', 'the job was removed');
export const REPLACED = explain('replaced', 'Its schedule was replaced.');
export const ERASED = explain(
  'data-lost',
  'The lock server has lost data, and has no record of this run. Check whether it ran before you repeat it.',
);
export const INTERRUPTED = explain(
  'interrupted',
  'It was interrupted by the shutdown of its instance, at the end of shutdownTimeout.',
);
export const DROPPED = explain(
  'interrupted',
  'It was still waiting for an earlier run when its instance shut down.',
);

/** An instance that leads the election group of a job, and does not have that job. */
export interface ForeignLeader {
  readonly identity: string;
  readonly group: string;
}

/** Ticks that share one `missed` record. */
export interface MissedTicks {
  /** Their number. */
  readonly lost: number;
  readonly firstMs?: number;
  readonly latestMs: number;
  /** Whether `lost` is a lower bound. */
  readonly isPartial?: true;
  /** Whether other ticks lie between them. */
  readonly hasGaps?: true;
  /** As in `MissedRange`. */
  readonly exceptTicks?: readonly number[];
  /** The leader at the time of the latest one, if that is the cause. */
  readonly foreignLeader?: ForeignLeader;
}

/** The ticks that a `missed` record stands for, up to its own. */
export interface MissedRange {
  readonly missedTicks?: number;
  /** The first of them. */
  readonly missedSinceMs?: number;
  /** The ticks between them that it leaves out because they have a record, although that shows no success. */
  readonly exceptTicks?: readonly number[];
}

interface ExplainedRun extends MissedRange {
  readonly outcome?: string | undefined;
  readonly error?: string | undefined;
  readonly reason?: JobReason | undefined;
}

/** A run that 0.2 or an earlier release has stored or compacted has no code, so its sentence decides. */
const LEGACY_SENTENCES: Readonly<Record<string, readonly (readonly [RegExp | string, JobReason])[]>> = {
  failed: [
    [INTERRUPTED.error, 'interrupted'],
    [/^Its instance lost the shards? /, 'shards-lost'],
  ],
  missed: [
    [/^No live instance has the handler /, 'no-handler'],
    [/^No live instance has registered /, 'not-registered'],
  ],
  skipped: [
    ...[NOT_DUE, SUPERSEDED, SHARDS_HAVE_RUN, PAUSED, REPLACED].map(
      (one) => [one.error, one.reason] as const,
    ),
    [CLOSING.why, 'shutdown'],
    [/^an earlier run /, 'overlap'],
    [/ cancelled it\.$/, 'cancelled'],
    [/^it depends on /i, 'dependency'],
    [/^its instance follows the schedule /, 'other-schedule'],
    ['the tick has been rerun manually', 'already-run'],
    [/^(A sharded tick cannot be rerun|The instance that requested it)/, 'not-served'],
  ],
};
const LEGACY_TICK_COUNT = /^No instance ran it or (?:the |at least )?(one|\d+) /;

const DEFAULT_REASONS: Readonly<Record<string, JobReason>> = {
  failed: 'error',
  'timed-out': 'at-most',
  died: 'crashed',
  missed: 'not-started',
  skipped: 'guard',
};

export function explain(reason: JobReason, error: string): Explanation {
  return { reason, error };
}

/**
 * Undefined for a run that is open or done. A `died` record stores no code, because the code would stay in the record
 * if the run's end arrived after all.
 */
export function reasonOf({ outcome = '', error = '', reason }: ExplainedRun): JobReason | undefined {
  if (reason !== undefined) return reason;
  const matches = (sentence: RegExp | string): boolean =>
    typeof sentence === 'string' ? sentence === error : sentence.test(error);
  return LEGACY_SENTENCES[outcome]?.find(([sentence]) => matches(sentence))?.[1] ?? DEFAULT_REASONS[outcome];
}

export function explainCancelled(by: string): Explanation {
  return explain('cancelled', `${by} cancelled it.`);
}

export function explainMissed(ticks: MissedTicks): Explanation & MissedRange {
  const { lost, latestMs, firstMs = latestMs, exceptTicks, foreignLeader } = ticks;
  const error = missedText(ticks) + (foreignLeader ? ` ${foreignLeaderText(foreignLeader)}` : '');
  return {
    reason: 'not-started',
    error,
    missedTicks: lost,
    missedSinceMs: firstMs,
    ...(exceptTicks && { exceptTicks }),
  };
}

export function foreignLeaderText({ identity, group }: ForeignLeader): string {
  return `${identity} leads "${group}" and does not have this job. Unless a deployment is replacing that instance, two applications share the election; give each its own group name in @LeaderOnly, @OnElected and LeaderGuard. Or only some instances apply its schedule, as with a condition on a PM2 worker's ID; schedule it on all of them, or set leadership: { candidate: false } on the others.`;
}

/** For ticks that were unaccounted for when the lock server lost its data. */
export function explainErased(ticks: MissedTicks): Explanation & MissedRange {
  const { lost, isPartial, latestMs, firstMs = latestMs } = ticks;
  const count = `${isPartial ? 'at least ' : ''}${lost}`;
  const others = lost === 1 ? '' : ` That applies to ${count} ticks, starting at ${dateOf(firstMs)}.`;
  return { ...explainMissed(ticks), ...ERASED, error: ERASED.error + others };
}

/** Whether a run is a `missed` record for whole ticks that includes this one. Those of 0.2 may include any earlier one. */
export function coversMissedTick(
  run: MissedRange & { readonly outcome?: string; readonly tickMs: number; readonly shards?: unknown },
  tickMs: number,
): boolean {
  const { outcome, shards, missedSinceMs = -Infinity } = run;
  return outcome === 'missed' && !shards && missedSinceMs <= tickMs && tickMs <= run.tickMs;
}

/** The number of ticks that a `missed` record stands for. */
export function missedTickCount({ error = '', missedTicks }: ExplainedRun): number {
  if (missedTicks !== undefined) return missedTicks;
  const others = LEGACY_TICK_COUNT.exec(error)?.[1] ?? 0;
  return others === 'one' ? 2 : Number(others) + 1;
}

export function missedText({ lost, firstMs, isPartial, hasGaps }: MissedTicks): string {
  if (lost === 1) return 'No instance ran it.';
  const since = firstMs === undefined ? '' : `, starting at ${dateOf(firstMs)}`;
  if (hasGaps)
    return `No instance ran it or ${isPartial ? 'at least ' : ''}${lost - 1} of the earlier ticks${since}. They are not consecutive.`;
  const others = lost === 2 ? 'the one' : `${isPartial ? 'at least' : 'the'} ${lost - 1} ticks`;
  return `No instance ran it or ${others} before it${since}.`;
}

export function dateOf(ms: number): string {
  return new Date(ms).toISOString().replace('.000', '');
}
