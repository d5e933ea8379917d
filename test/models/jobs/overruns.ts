import type { Execution, Observations } from './observations.js';

/** The time that a run with a retry left gets to stop. */
const STOP_GRACE_MS = 1_000;

/** Whether a run went on after its `atMost`, so that it may have been reported whatever followed. */
export function hasOverrun({ limitMs = Infinity, toMs }: Execution): boolean {
  return toMs > limitMs;
}

/** A run that ignores its `atMost` is reported then. */
export function* overrunViolationsOf(run: Execution, seen: Observations): Generator<string> {
  const deadlineMs = (run.limitMs ?? Infinity) + STOP_GRACE_MS;
  if (run.toMs <= deadlineMs) return;
  const reports = seen.alerts.filter(({ id, reportedMs }) => id === run.id && reportedMs >= run.fromMs);
  if (!reports.some(({ outcome, reportedMs }) => outcome === 'timed-out' && reportedMs <= deadlineMs + 1))
    yield 'was not reported at its atMost';
}
