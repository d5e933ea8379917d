/** Decides how a run has ended: its outcome, whether it is retried or reported, and whether its claim stays. */
import { abridgeForStorage } from '../../common/errors/describe-error.js';
import { JsonSurvey } from '../../common/json/json-survey.js';
import type { RunnableJob } from '../definitions/job-definition.js';
import { cronOptionsOf, isOneOff } from '../definitions/job-plan.js';
import type { RunRequest } from '../definitions/run-request.js';
import { describeShards } from '../definitions/shard-mask.js';
import type { RunEnding } from '../records/run-journal.js';
import { isTriggered } from '../records/state/run-id.js';
import { explain, INTERRUPTED, type Explanation } from '../records/state/run-reasons.js';
import { retryAfterCrash, retryAfterFailure } from './retry-rule.js';

/** Every run in a job's history carries its result, so it must be small. */
const MAX_RESULT_LENGTH = 1_000;

/** The facts about a run at its end. */
export interface EndedRun {
  readonly job: Pick<RunnableJob, 'plan' | 'policy' | 'isOncePerTick' | 'shards'>;
  readonly order: RunRequest;
  /** Whether its job has a history. */
  readonly isRecorded: boolean;
  /** Whether its start has reached that history. */
  readonly isNoted: boolean;
  readonly isCancelled: boolean;
  /** Whether its signal has aborted, for any reason. */
  readonly isAborted: boolean;
  readonly isTimedOut: boolean;
  /** Whether its timeout has already been reported. */
  readonly isReported: boolean;
  readonly mayHaveStoppedForShutdown: boolean;
  /** The mask of the shards whose work may be incomplete. */
  readonly abandoned: bigint;
}

type Failure = Pick<RunEnding, 'error' | 'reason' | 'stack'>;

/** How the call has ended. A run that has a result may still have been interrupted or too slow. */
export type RunExit =
  | { readonly result: unknown }
  | { readonly skip: Explanation }
  | { readonly failure: Failure };

export interface EndingDecision extends RunEnding {
  /**
   * A skip during shutdown normally frees the tick's lock for another instance. If the next attempt is requested through
   * the records instead, the lock must stay, or the tick would run twice.
   */
  readonly retainsClaim?: boolean;
}

export function decideEnding(run: EndedRun, exit: RunExit): EndingDecision {
  if ('failure' in exit) return failureOf(run, exit.failure);
  if ('skip' in exit) return skipOf(run, exit.skip);
  if (run.mayHaveStoppedForShutdown) return { ...failureOf(run, INTERRUPTED), retainsClaim: run.isNoted };
  // The next scheduled run of an interval continues the work on lost shards. Any other run fails if it loses some.
  if (run.abandoned !== 0n && (run.order.cause !== 'cron' || cronOptionsOf(run.job.plan))) {
    const error = `Its instance lost ${describeShards(run.abandoned)} before it ended, so that work may be incomplete.`;
    return failureOf(run, explain('shards-lost', error));
  }
  if (run.isTimedOut) return failureOf(run, {});
  return { outcome: 'done', result: storedResultOf(exit.result), needsReport: false };
}

function skipOf(run: EndedRun, { error, reason }: Explanation): EndingDecision {
  const { job, order, isNoted, isCancelled } = run;
  const skip = { outcome: 'skipped', error: abridgeForStorage(error), reason } as const;
  // If this instance has claimed the tick, or the run was requested, as a retry is, it belongs to this instance alone.
  const isOnlyHere = job.isOncePerTick || order.cause !== 'cron';
  // No other instance would run it on its own, so an immediate next attempt is requested through the records.
  if (reason === 'shutdown' && isOnlyHere && isNoted && !job.shards && !isCancelled)
    return { ...skip, retryInMs: 0, needsReport: false, retainsClaim: true };
  // No later tick makes up for the run of a one-off job or for a retry, so the skip counts as a failed attempt.
  if ((isOneOff(job.plan) && !isTriggered(order)) || order.cause === 'retry') {
    const retryInMs = retryAfterFailure(job.policy, { attempt: order.attempt, isCancelled });
    return { ...skip, retryInMs, needsReport: true };
  }
  // Only a once-per-tick job whose start was recorded can leave a tick to another instance. Any other cron tick that
  // the shutdown has skipped is lost, and must be reported.
  const isLost = isOnlyHere ? run.isRecorded && !isNoted : cronOptionsOf(job.plan) !== undefined;
  return { ...skip, needsReport: reason === 'shutdown' && isLost && !isCancelled };
}

function failureOf(run: EndedRun, failure: Failure): RunEnding {
  const { job, order, isCancelled, isTimedOut } = run;
  // If a recorded run was aborted without a timeout, as by the loss of its lock, the other instances may already have
  // treated it as crashed. It is therefore retried under the rule for crashes.
  const rule = run.isNoted && run.isAborted && !isTimedOut ? retryAfterCrash : retryAfterFailure;
  const retryInMs = rule(job.policy, { attempt: order.attempt, isCancelled });
  const ending = { ...failure, retryInMs, needsReport: !run.isReported };
  return isTimedOut
    ? { ...ending, outcome: 'timed-out', reason: 'at-most' }
    : { ...ending, outcome: 'failed' };
}

/** Returns a JSON copy of a handler's result; undefined if it is too large, or not JSON. */
function storedResultOf(result: unknown): unknown {
  try {
    const { isOversized, value } = new JsonSurvey(result, MAX_RESULT_LENGTH);
    if (isOversized) return undefined;
    const json = JSON.stringify(value) as string | undefined;
    return json !== undefined && json.length <= MAX_RESULT_LENGTH ? JSON.parse(json) : undefined;
  } catch {
    return undefined;
  }
}
