import type { JobRecord, JobRecords } from '../jobs/records/job-records.js';
import { quote } from '../seam/errors.js';
import { msText, table, type Console } from './console.js';

/** How somebody steps in. */
export type Steering = 'trigger' | 'pause' | 'resume' | 'cancel';

export async function listJobs(jobs: JobRecords, console: Console): Promise<number> {
  const found = await jobs.list();
  console.say(found, () =>
    found.length === 0
      ? 'No replica has recorded a job under this prefix.'
      : table(
          ['JOB', 'PATTERN', 'TIME ZONE', 'NEXT', 'STATE', 'REPLICAS', 'LAST RUN', 'OUTCOME'],
          found.map(({ job, pattern, timeZone = '', nextTick, pausedBy, replicas, last }) => [
            job,
            pattern,
            timeZone,
            dateText(nextTick),
            pausedBy === undefined ? '' : `paused by ${pausedBy}`,
            `${replicas.length}`,
            dateText(last?.startedAt),
            last?.outcome ?? '',
          ]),
        ),
  );
  return 0;
}

export async function listRuns(jobs: JobRecords, job: string, console: Console): Promise<number> {
  const runs = await jobs.runs(job, { limit: 100 });
  console.say(runs, () =>
    runs.length === 0
      ? `No runs of ${quote(job)} are recorded yet.`
      : table(
          ['RUN', 'CAUSE', 'STARTED', 'DURATION', 'OUTCOME', 'REPLICA', 'ERROR'],
          runs.map((run) => [
            run.id,
            run.by === undefined ? run.cause : `${run.cause} by ${run.by}`,
            dateText(run.startedAt),
            tookText(run),
            run.cancelledBy === undefined ? run.outcome : `${run.outcome}, cancelled by ${run.cancelledBy}`,
            run.replica,
            run.error ?? '',
          ]),
        ),
  );
  return 0;
}

export async function step(
  jobs: JobRecords,
  verb: Steering,
  subject: string,
  console: Console,
): Promise<number> {
  switch (verb) {
    case 'trigger': {
      const run = await jobs.trigger(subject);
      console.say(
        { job: subject, run },
        () => `Triggered ${subject}; a replica will run it within seconds: ${run}`,
      );
      return 0;
    }
    case 'pause':
      await jobs.pause(subject);
      console.say({ job: subject, paused: true }, () => `Paused ${subject}; no new runs will start.`);
      return 0;
    case 'resume':
      await jobs.resume(subject);
      console.say(
        { job: subject, paused: false },
        () => `Resumed ${subject}; it runs again from its next tick.`,
      );
      return 0;
    case 'cancel': {
      const cancelled = await jobs.cancel(subject);
      console.say({ run: subject, cancelled }, () =>
        cancelled
          ? 'Cancellation requested; the run will be signalled within seconds.'
          : 'That run has already ended.',
      );
      return cancelled ? 0 : 1;
    }
  }
}

function dateText(date: Date | undefined): string {
  return date === undefined ? '' : date.toISOString().replace(/\.\d+Z$/, 'Z');
}

function tookText({ startedAt, endedAt }: JobRecord): string {
  return endedAt === undefined ? '' : msText(endedAt.getTime() - startedAt.getTime());
}
