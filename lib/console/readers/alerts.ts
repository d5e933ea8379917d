/** Collects everything that needs an operator's attention, with true totals and a few examples. */
import { errorSummary } from '../display-values.js';
import type {
  Alert,
  AlertItem,
  AlertKind,
  JobCondition,
  QueueCondition,
  QueueListRow,
  RunRow,
  ServerRow,
} from '../state.js';
import type { LockProblems } from './contention-reader.js';
import type { Vacancies } from './group-reader.js';
import type { Cluster } from './instance-lists.js';
import type { AssessedJob } from './job-health.js';
import { bytesOf } from './list-page.js';

/** For the worst alert, and for each other. */
const MAX_ITEMS = [5, 3] as const;
const ALERT_BYTES = 5_000;
const DETAIL_BYTES = 160;

interface Readings extends Cluster {
  readonly servers: readonly ServerRow[];
  readonly vacancies: Vacancies;
  readonly locks: LockProblems;
  readonly jobs: readonly AssessedJob[];
  readonly queues: readonly QueueListRow[];
}

/** Worst first. */
export function alertsOf(readings: Readings): readonly Alert[] {
  const alerts = candidatesOf(readings)
    .filter(({ count }) => count > 0)
    .map(({ kind, count, items }, index) => ({
      kind,
      count,
      total: items.length,
      items: items.slice(0, MAX_ITEMS[index === 0 ? 0 : 1]).map(shortened),
    }));
  // long names cost the least severe alerts their examples
  for (const { items } of alerts.toReversed())
    while (items.length > 0 && bytesOf(alerts) > ALERT_BYTES) items.pop();
  return alerts.map(({ total, ...alert }) => ({ ...alert, hasMore: alert.items.length < total }));
}

function candidatesOf(readings: Readings): Omit<Alert, 'hasMore'>[] {
  const { servers, locks, vacancies, replicas = [], leaders = [] } = readings;
  const jobs = (condition: JobCondition): AssessedJob[] =>
    readings.jobs.filter(({ conditions }) => conditions.includes(condition));
  const queues = (condition: QueueCondition): QueueListRow[] =>
    readings.queues.filter(({ conditions }) => conditions.includes(condition));
  const lost = replicas.filter(({ isAlive }) => !isAlive);
  const isDeserted = lost.length === replicas.length && lost.length + jobs('unhandled').length > 0;
  return [
    { kind: 'deadlocks', count: locks.deadlocks.length, items: locks.deadlocks.flat() },
    { kind: 'stuck-locks', count: locks.stuck.length, items: locks.stuck },
    { kind: 'no-instance', count: Number(isDeserted), items: [] },
    counted(
      'failed-jobs',
      jobs('failed').flatMap((job) => (job.facts.failure ? runItem(job.facts.failure, job) : [])),
    ),
    summed(
      'missed-runs',
      jobs('missed').flatMap((job) =>
        job.missed.map((run) => ({ ...runItem(run, job), count: run.missedTicks ?? 1 })),
      ),
    ),
    summed(
      'hung-runs',
      jobs('hung').map(({ facts, hung }) => ({ name: facts.name, count: hung.length, atMs: hung[0] ?? 0 })),
    ),
    counted('blocked-jobs', jobs('blocked').flatMap(blockedItem)),
    counted(
      'no-leader',
      vacancies.elections.map((name) => ({ name })),
    ),
    summed('unowned-shards', vacancies.shards),
    counted('no-consumer', queues('no-consumer').map(unconsumedItem)),
    counted('stuck-messages', queues('stuck').flatMap(stuckMessageItem)),
    counted(
      'servers-down',
      servers
        .filter(({ isUp }) => !isUp)
        .map(({ node, error }) => ({ name: node, ...(error !== undefined && { detail: error }) })),
    ),
    counted(
      'unstable-leaders',
      leaders.flatMap(({ group, recentTerms }) => (recentTerms ? { name: group, count: recentTerms } : [])),
    ),
    counted('unhandled-jobs', jobs('unhandled').map(unhandledItem)),
    counted('overdue-jobs', overdueItems(jobs('overdue'), jobs('running'))),
    counted('growing-queues', queues('growing').map(queueItem)),
    summed(
      'dead-letters',
      queues('dead').map(({ queue, dead }) => ({ name: queue, count: dead })),
    ),
    counted(
      'lost-instances',
      lost.map(({ replica, heardMs }) => ({ name: replica, atMs: heardMs })),
    ),
  ];
}

/** The total is the number of items. */
function counted(kind: AlertKind, items: AlertItem[]): Omit<Alert, 'hasMore'> {
  return { kind, count: items.length, items: items.sort(newestFirst) };
}

/** The total is the sum of the items' counts. */
function summed(
  kind: AlertKind,
  all: readonly (AlertItem & { readonly count: number })[],
): Omit<Alert, 'hasMore'> {
  const items = all.filter(({ count }) => count > 0).sort(newestFirst);
  return { kind, count: items.reduce((sum, { count }) => sum + count, 0), items };
}

function newestFirst(a: AlertItem, b: AlertItem): number {
  return (b.atMs ?? 0) - (a.atMs ?? 0) || (a.name < b.name ? -1 : 1);
}

function runItem(
  { id, job, tickMs, error, canRerun, nextAttempt }: RunRow,
  { hasInstance }: AssessedJob,
): AlertItem {
  return {
    name: job,
    atMs: tickMs,
    ...(error !== undefined && { detail: error }),
    ...(canRerun && hasInstance && { rerun: id }),
    ...(nextAttempt !== undefined && { isRetrying: true }),
  };
}

function blockedItem({ facts: { name, blocked } }: AssessedJob): AlertItem[] {
  return blocked ? [{ name, count: blocked.ticks, atMs: blocked.sinceMs, detail: blocked.error }] : [];
}

/** Names the job that has occupied a slot of the same handler for longest. */
function overdueItems(overdue: readonly AssessedJob[], running: readonly AssessedJob[]): AlertItem[] {
  const beganMsOf = ({ facts }: AssessedJob): number => facts.running[0]?.beganMs ?? Infinity;
  const newestFirstRuns = overdue.length === 0 ? [] : running.toSorted((a, b) => beganMsOf(b) - beganMsOf(a));
  const longest = new Map(newestFirstRuns.map(({ facts }) => [facts.handler, facts.name]));
  return overdue.map(({ facts: { name, handler, dueMs } }) => {
    const other = handler === undefined ? undefined : longest.get(handler);
    const detail = `The longest run of its handler belongs to "${other}".`;
    return { name, atMs: dueMs, ...(other !== undefined && { detail }) };
  });
}

function unhandledItem({ facts: { name, handler } }: AssessedJob): AlertItem {
  return { name, ...(handler !== undefined && { detail: `No live instance has the handler "${handler}".` }) };
}

function queueItem({ queue, waiting, oldestMs }: QueueListRow): AlertItem {
  return { name: queue, count: waiting, ...(oldestMs !== undefined && { atMs: oldestMs }) };
}

function unconsumedItem(row: QueueListRow): AlertItem {
  const detail =
    'No consumer is running, or hung handlers of rejected or lost messages occupy all slots. In that case, restart the instance whose health is degraded.';
  return { ...queueItem(row), detail };
}

function stuckMessageItem({ queue, waiting, stuck }: QueueListRow): AlertItem[] {
  if (!stuck) return [];
  const { id, state, says, sinceMs } = stuck;
  return [
    {
      name: queue,
      count: waiting,
      detail: says,
      message: { id, isInFlight: state === 'in-flight' },
      ...(sinceMs !== undefined && { atMs: sinceMs }),
    },
  ];
}

function shortened(item: AlertItem): AlertItem {
  return item.detail === undefined ? item : { ...item, detail: errorSummary(item.detail, DETAIL_BYTES) };
}
