/** The CLI commands that list and control jobs. */
import type { JobRecords } from '../../jobs/records/job-records.js';
import type { JobInfo, JobRecord } from '../../jobs/records/job-views.js';
import { quote } from '../../common/errors/errors.js';
import { terminalUser } from '../../common/terminal-user.js';
import { keepsHistory, MIN_RECORDED_INTERVAL_MS } from '../../jobs/definitions/job-plan.js';
import { underPrefix, type CommandCall } from '../command-line.js';
import { errorCell, msText, table, type CommandIo } from '../command-io.js';
import { patternText } from '../../jobs/definitions/pattern-text.js';
import { foreignPatternWarning } from '../../jobs/schedule/pattern-review.js';
import type { StoredJobs } from '../../jobs/stored/stored-jobs.js';
import type { StoredJobState } from '../../jobs/stored/stored-job.js';

export type JobAction = 'trigger' | 'rerun' | 'pause' | 'resume' | 'cancel';

export async function listJobs(jobs: JobRecords, call: CommandCall, io: CommandIo): Promise<number> {
  const found = await jobs.list();
  io.print(found, () =>
    found.length === 0
      ? `No instance has recorded a job ${underPrefix(call)}.`
      : table(
          ['JOB', 'PATTERN', 'TIME ZONE', 'NEXT', 'STATE', 'INSTANCES', 'LAST RUN', 'OUTCOME'],
          found.map(({ job, pattern, timeZone = '', nextTick, replicas, last, ...state }) => [
            job,
            patternText(pattern),
            timeZone,
            state.stopped || state.paused ? '' : nextText(nextTick, last),
            stateText(state),
            `${replicas.length}`,
            dateText(last?.outcome === 'missed' ? last.tick : last?.startedAt),
            last?.outcome ?? '',
          ]),
        ),
  );
  return 0;
}

export async function listSchedules(stored: StoredJobs, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: prefix, handler, cursor: after } = call;
  // the state is validated with the other filters
  const page = await stored.list({ prefix, handler, after, state: call.state as StoredJobState | undefined });
  io.print(page, () =>
    page.jobs.length === 0
      ? `No stored job matches ${underPrefix(call)}.`
      : table(
          ['JOB', 'HANDLER', 'SCHEDULE', 'TIME ZONE', 'NEXT', 'STATE', 'INSTANCES', 'OUTCOME'],
          page.jobs.map((info) => [
            info.job,
            info.handler,
            patternText(info.pattern),
            info.timeZone ?? '',
            dateText(info.nextTick),
            info.paused ? stateText(info) : info.state,
            `${info.replicas.length}`,
            info.last?.outcome ?? '',
          ]),
        ),
  );
  if (page.next !== undefined) io.note(`More jobs may follow; continue with --cursor ${quote(page.next)}.`);
  return 0;
}

export async function listRuns(jobs: JobRecords, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: job = '' } = call;
  const runs = await jobs.runs(job, { limit: 100 });
  const { plan } = (await jobs.open(job)).state.data;
  const noHistory =
    plan && !keepsHistory(plan)
      ? `${quote(job)} keeps no history of its scheduled runs, because its interval is shorter than ${MIN_RECORDED_INTERVAL_MS / 1_000} s.`
      : undefined;
  io.print(runs, () =>
    runs.length === 0
      ? (noHistory ?? `No runs of ${quote(job)} are recorded yet ${underPrefix(call)}.`)
      : table(
          ['RUN', 'CAUSE', 'STARTED', 'DURATION', 'OUTCOME', 'INSTANCE', 'ERROR'],
          runs.map((run) => [
            run.id,
            run.by === undefined ? run.cause : `${run.cause} by ${run.by}`,
            ...(run.outcome === 'missed' ? ['', ''] : [dateText(run.startedAt), durationText(run)]),
            outcomeText(run),
            run.replica,
            errorCell(run.error),
          ]),
        ),
  );
  if (noHistory !== undefined && (io.json || runs.length > 0)) io.note(noHistory);
  return 0;
}

export async function showRun(jobs: JobRecords, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: id = '' } = call;
  const run = await jobs.run(id);
  io.print(run ?? null, () => {
    if (!run) return `${quote(id)} has not started or is no longer recorded ${underPrefix(call)}.`;
    return [
      `${run.id}  ${outcomeText(run)}  ${run.replica}`,
      ...(run.droppedLines > 0 ? [`(${run.droppedLines} earlier lines were discarded)`] : []),
      ...run.log.map(({ at, message }) => `${at.toISOString()}  ${message}`),
      ...((run.stack ?? run.error)?.split('\n') ?? []),
    ];
  });
  return run ? 0 : 1;
}

export async function reschedule(
  jobs: JobRecords,
  { subject: job = '', schedule }: CommandCall,
  io: CommandIo,
): Promise<number> {
  await jobs.reschedule(job, schedule ?? null, { by: terminalUser() });
  const warning = schedule && foreignPatternWarning(job, schedule.cron);
  if (warning) io.note(warning);
  io.print(
    { job, schedule: schedule ?? null },
    () =>
      `Rescheduled ${job}; its instances follow ${schedule ? quote(schedule.cron) : 'its declared schedule'} within seconds.`,
  );
  return 0;
}

export async function removeJob(
  jobs: JobRecords,
  { subject: job = '', yes }: CommandCall,
  io: CommandIo,
): Promise<number> {
  const removed = yes || (await io.confirm(`Stop ${quote(job)} on all instances and delete its history?`));
  if (removed) await jobs.remove(job, { by: terminalUser() });
  io.print({ job, removed }, () => (removed ? `Removed ${job}.` : 'Nothing was removed.'));
  return removed ? 0 : 1;
}

export async function runJobAction(
  jobs: JobRecords,
  verb: JobAction,
  subject: string,
  io: CommandIo,
): Promise<number> {
  const actor = { by: terminalUser() };
  switch (verb) {
    case 'trigger': {
      const run = await jobs.trigger(subject, actor);
      io.print(
        { job: subject, run },
        () => `Triggered ${subject}; an instance will run it within seconds: ${run}`,
      );
      return 0;
    }
    case 'rerun': {
      const run = await jobs.rerun(subject, actor);
      io.print({ run }, () => `An instance will run the tick again within seconds: ${run}`);
      return 0;
    }
    case 'pause':
      await jobs.pause(subject, actor);
      io.print({ job: subject, paused: true }, () => `Paused ${subject}; no new runs will start.`);
      return 0;
    case 'resume':
      await jobs.resume(subject, actor);
      io.print(
        { job: subject, paused: false },
        () => `Resumed ${subject}; it runs again from its next tick.`,
      );
      return 0;
    case 'cancel': {
      const cancelled = await jobs.cancel(subject, actor);
      io.print({ run: subject, cancelled }, () =>
        cancelled
          ? 'Cancellation requested; the run will be signalled within seconds.'
          : 'That run has already ended.',
      );
      return cancelled ? 0 : 1;
    }
  }
}

function stateText({ pausedBy, pausedAt, stopped, rescheduledBy, pending = [] }: Partial<JobInfo>): string {
  const [next] = pending;
  const parts = [
    pausedBy !== undefined && `paused by ${pausedBy} since ${dateText(pausedAt)}`,
    stopped && 'timer stopped on all instances',
    rescheduledBy !== undefined && `rescheduled by ${rescheduledBy}`,
    next && `${pending.length} pending (${next.cause} at ${dateText(next.dueAt)})`,
  ];
  return parts.filter(Boolean).join(', ');
}

function outcomeText({ outcome, cancelledBy, resolvedBy }: JobRecord): string {
  const parts = [
    outcome,
    cancelledBy !== undefined && `cancelled by ${cancelledBy}`,
    resolvedBy !== undefined && 'resolved',
  ];
  return parts.filter(Boolean).join(', ');
}

function dateText(date: Date | undefined): string {
  return date === undefined ? '' : date.toISOString().replace(/\.\d+Z$/, 'Z');
}

/** The stored next tick stays at one that no instance has started until that is reported, although later ticks run. */
function nextText(nextTick: Date | undefined, last: JobRecord | undefined): string {
  const isPassed = nextTick && last && nextTick < last.tick;
  return `${dateText(nextTick)}${isPassed ? ' (overdue)' : ''}`;
}

function durationText({ startedAt, endedAt }: JobRecord): string {
  return endedAt === undefined ? '' : msText(endedAt.getTime() - startedAt.getTime());
}
