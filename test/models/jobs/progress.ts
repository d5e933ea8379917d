/** The checks that a report does not satisfy: work survives a short disturbance, resumes after it, and can be stopped. */
import type { Execution, Observations } from './observations.js';
import { leaseMsOf } from './plan.js';
import { intersect, type AdminAction, type Timeline } from './timeline.js';

/** The time within which an admin action reaches all instances. */
const HEARTBEAT_MS = 3_400;
/** An instance that has reconnected learns within this time what the others have decided about its runs. */
const AFTERMATH_MS = 10_000;
/** The longest time for which the locks, leadership and shards of a lost instance can keep a tick from running. */
export const RECOVERY_MS = 45_000;

export function* progressViolationsOf(
  run: Execution,
  timeline: Timeline,
  seen: Observations,
): Generator<string> {
  const { abortedMs = Infinity, abortReason = '' } = run;
  const isInShortCut = seen.cuts.some(
    ({ fromMs, toMs }) =>
      toMs - fromMs < leaseMsOf(timeline.spec) / 2 && fromMs <= abortedMs && abortedMs <= toMs + AFTERMATH_MS,
  );
  if (isInShortCut && !/atMost|cancelled/.test(abortReason)) yield 'was aborted by a short disturbance';

  // a tick that runs minutes late is still accounted for
  const before = { fromMs: run.fromMs - RECOVERY_MS, toMs: run.fromMs };
  const obstacles = [
    ...seen.disturbances,
    ...timeline.pauses,
    ...seen.executions.filter((one) => one !== run),
  ];
  const hasWaited =
    run.cause === 'cron' && timeline.spec.kind !== 'stored' && Number(run.tick) < before.fromMs;
  if (hasWaited && !obstacles.some((one) => one.fromMs < run.fromMs && intersect(one, before)))
    yield 'stood still although nothing held it up';

  const isKnown = ({ fromMs, through }: AdminAction): boolean =>
    run.fromMs > fromMs + (through === run.instance ? 0 : HEARTBEAT_MS);
  if (run.cause !== 'manual' && timeline.pauses.some((pause) => isKnown(pause) && run.fromMs < pause.toMs))
    yield 'started although its instance knew of the pause';
  const cancellation = timeline.cancelled.get(run.id);
  if (cancellation && isKnown(cancellation)) yield 'started although its instance knew of its cancellation';
}
