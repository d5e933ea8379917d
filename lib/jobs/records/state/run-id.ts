/** Builds and reads the ids of runs and instances. They are stored, so their form must not change. */
import { randomBytes } from 'node:crypto';
import type { JobCause, RunRequest } from '../../definitions/run-request.js';
import { dateOf } from './run-reasons.js';

/** Deterministic, so that a tick has the same run id on all instances. */
export function runId(job: string, tickMs: number, attempt = 1, part = ''): string {
  return `${job}@${dateOf(tickMs)}${attempt > 1 ? `#${attempt}` : ''}${part && `~${part}`}`;
}

export function firstAttemptId(id: string): string {
  return id.replace(/#\d+$/, '');
}

/** Whether it is an attempt of a run started with `trigger`, which belongs to no scheduled tick. */
export function isTriggered({ id }: RunRequest): boolean {
  return firstAttemptId(id).endsWith('~manual');
}

/** The id of a manual run that a route executes itself. It is random, because no other instance may take that run. */
export function routeRunId(job: string, tickMs: number): string {
  return runId(job, tickMs, 1, `${randomBytes(3).toString('hex')}~manual`);
}

/** Whether it is the first attempt at a missed tick. */
export function isCatchUp({ cause }: RunRequest): boolean {
  return cause === 'misfire';
}

/** The id suffix of the report that a stored job is due but has no handler. */
export const UNHANDLED = 'unhandled';

/** Whether it is such a report. The tick stays due, and gets a record of its own. */
export function isPostponed({ id }: Pick<RunRequest, 'id'>): boolean {
  return firstAttemptId(id).endsWith(`~${UNHANDLED}`);
}

export function nextAttempt({ id, tickMs, attempt }: RunRequest): RunRequest {
  const next = attempt + 1;
  return {
    id: `${firstAttemptId(id)}#${next}`,
    tickMs,
    cause: 'retry' satisfies JobCause,
    attempt: next,
  };
}

/** Returns the instance name without its random per-start suffix. */
export function replicaName(replica: string): string {
  return replica.replace(/~[^~]*$/, '');
}
