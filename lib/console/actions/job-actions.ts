/** The console's admin actions on jobs and runs. */
import { LockUnavailableError, quote } from '../../common/errors/errors.js';
import { patternText } from '../../jobs/definitions/pattern-text.js';
import { jobOfRun } from '../../jobs/records/job-records.js';
import { firstAttemptId } from '../../jobs/records/state/run-id.js';
import { foreignPatternWarning } from '../../jobs/schedule/pattern-review.js';
import { storedDefinitionOf } from '../../jobs/stored/schedule-options.js';
import type { StoredJob } from '../../jobs/stored/stored-job.js';
import { InvalidActionError } from '../http/request-errors.js';
import { runsOnResume, type JobSource } from '../readers/job-health.js';
import type { JobReader } from '../readers/job-reader.js';
import { changeSince, type JobAspect } from '../readers/job-version.js';
import { hasManualOrder } from '../readers/run-rows.js';
import type { ConsoleAnswer } from '../state.js';
import type { SingleAction } from './action-parser.js';
import { done, outdated, refused, unchanged } from './answers.js';
import { parsePayload } from './payload-parser.js';

type JobAction = Extract<SingleAction, { readonly job: string } | { readonly run: string }>;
type Action<Type> = Extract<JobAction, { readonly type: Type }>;

/** The aspects of a job that an operator's decision rests on. A pause is the emergency brake, so it needs the least. */
const DEPENDS_ON: Readonly<Partial<Record<JobAction['type'], readonly JobAspect[]>>> = {
  'trigger-job': ['handler', 'definition', 'manualRuns', 'activity'],
  'pause-job': ['handler'],
  'resume-job': ['handler', 'pause'],
  'delete-job': ['handler', 'definition', 'schedule'],
  'reschedule-job': ['handler', 'schedule'],
  'reset-schedule': ['handler', 'schedule'],
};

/** The job is no longer what the operator saw. */
class OutdatedError extends Error {}

/** Reads the job first, so that the answer can tell when there was nothing to do. */
export class JobActions {
  /** @param pollNow lets this instance, which may have the job, notice a change before its next poll */
  constructor(
    private readonly jobs: JobReader,
    private readonly pollNow: () => void,
  ) {}

  async execute(action: JobAction, by: string): Promise<ConsoleAnswer> {
    const job = 'job' in action ? action.job : jobOfRun(action.run);
    const answer = await this.change(action, job, by).catch((error: unknown) => {
      if (error instanceof OutdatedError) return outdated(error.message);
      throw error;
    });
    this.pollNow();
    // updates the index; after a failure, the next scan does
    await this.jobs.stored.read([job]).catch(() => undefined);
    return answer;
  }

  private async change(action: JobAction, job: string, by: string): Promise<ConsoleAnswer> {
    const { jobs } = this;
    const name = quote(job);
    let source: JobSource | undefined;
    try {
      source = await jobs.read(job);
    } catch (error) {
      if (!(error instanceof LockUnavailableError)) throw error;
      return refused(`Nothing was done to ${name}, because the lock server could not be read.`);
    }
    const idle = source && this.nothingToDo(action, source);
    if (idle) return idle;
    if (source) this.assertAsSeen(action, source);
    // a stored job is checked again as part of its write; the log of a declared job has no conditional entries
    const check = (stored: StoredJob): void =>
      this.assertAsSeen(action, { name: job, state: stored.history, stored });
    const records = jobs.recordsWith(check);
    switch (action.type) {
      case 'trigger-job': {
        const run = await records.trigger(job, { by });
        if (source?.state.run(run))
          return { ...unchanged(`${name} was triggered a moment ago: ${run}`), run };
        return { ...done(`Triggered ${name}; the run is pending until an instance starts it: ${run}`), run };
      }
      case 'rerun-tick': {
        const run = await records.rerun(action.run, { by });
        return { ...done(`Requested a rerun; it is pending until an instance starts it: ${run}`), run };
      }
      case 'cancel-run': {
        const run = quote(action.run);
        const isPending = source?.state.order(action.run) !== undefined;
        if (!(await records.cancel(action.run, { by }))) return refused(`${run} has already ended.`);
        return isPending
          ? done(`Cancelled the pending run ${run}.`)
          : done(`Requested cancellation of ${run}; the run will be notified within seconds.`);
      }
      case 'pause-job':
        await records.pause(job, { by });
        return done(`Paused ${name}; no new scheduled runs will start.`);
      case 'resume-job':
        await records.resume(job, { by });
        return done(
          `Resumed ${name}; ${source && runsOnResume(source, jobs.logs.nowMs) ? 'its time has passed, so it runs now' : 'it follows its schedule again'}.`,
        );
      case 'delete-job':
        // `remove` would also stop a live job that was registered at run time
        if (jobs.logs.replicas.withJob(job, jobs.logs.nowMs).length > 0)
          return refused(`${name} was not deleted, because a live instance has it. Pause it instead.`);
        await records.remove(job, { by });
        return done(`Deleted ${name} and its history.`);
      case 'reschedule-job': {
        const { cron, timeZone, every, at } = action;
        if (cron === undefined || (every ?? at) !== undefined)
          return this.setIntervalOrTime(action, source, by, check);
        await records.reschedule(job, { cron, timeZone }, { by });
        const zone = timeZone === undefined ? '' : ` in ${quote(timeZone)}`;
        return done(`Changed the schedule of ${name} to ${quote(cron)}${zone}.${noteOn(job, cron)}`);
      }
      case 'reset-schedule':
        await records.reschedule(job, null, { by });
        return done(`Reset ${name} to its original schedule.`);
      case 'create-job':
        return this.create(action, source !== undefined);
    }
  }

  /** The answer if the job is already as the action would leave it. */
  private nothingToDo({ type }: JobAction, source: JobSource): ConsoleAnswer | undefined {
    const { jobs } = this;
    const name = quote(source.name);
    const { data } = source.state;
    if (type === 'trigger-job' && hasManualOrder(data) && jobs.instancesOf(source).length > 0)
      return unchanged(`${name} already has a manual run that waits to start.`);
    if (type === 'pause-job' && data.paused)
      return unchanged(`${name} was already paused by ${quote(data.paused.by)}.`);
    if (type === 'resume-job' && !data.paused) return unchanged(`${name} is not paused.`);
    if (type === 'reset-schedule' && jobs.scheduleOf(source).by === undefined)
      return refused(`The schedule of ${name} is not overridden.`);
    return undefined;
  }

  /** @throws OutdatedError */
  private assertAsSeen(action: JobAction, source: JobSource): void {
    let change: string | undefined;
    if (action.type === 'rerun-tick' && action.ifLast) change = laterAttemptOf(action.run, source);
    if ('version' in action && action.version !== undefined)
      change = changeSince(
        action.version,
        source,
        this.jobs.scheduleOf(source),
        DEPENDS_ON[action.type] ?? [],
      );
    if (change !== undefined)
      throw new OutdatedError(
        `Nothing was done, because ${quote(source.name)} has changed since you saw it: ${change}.`,
      );
  }

  /** Stores the same kind of override as `reschedule`, which accepts only cron expressions. */
  private async setIntervalOrTime(
    { type: _type, version: _version, job, ...fields }: Action<'reschedule-job'>,
    source: JobSource | undefined,
    by: string,
    check: (stored: StoredJob) => void,
  ): Promise<ConsoleAnswer> {
    const { admin, logs, times } = this.jobs;
    const { pattern } = storedDefinitionOf('this job', { ...fields, handler: 'any' }, times).schedule;
    if (!source) return refused(`${quote(job)} does not exist, or has been deleted.`);
    if (source.stored)
      await admin.stored.change(job, (stored, nowMs) => {
        check(stored);
        stored.override({ pattern, by }, nowMs);
      });
    else if (!source.state.data.plan?.isOncePerTick)
      throw new InvalidActionError(
        `${job} cannot be rescheduled, because it does not run once per tick; add @OncePerTick to it.`,
      );
    else if (fields.at !== undefined)
      throw new InvalidActionError(
        `${job} is declared in code, so it cannot be given a single time; give it a cron expression or an interval.`,
      );
    else await logs.addControl(job, { type: 'reschedule', override: { pattern, by } });
    return done(`Changed the schedule of ${quote(job)} to ${quote(patternText(pattern))}.`);
  }

  private async create(action: Action<'create-job'>, exists: boolean): Promise<ConsoleAnswer> {
    const { admin, times } = this.jobs;
    const { type: _, job, data, ...rest } = action;
    const name = quote(job);
    const definition = storedDefinitionOf(job, { ...rest, data: parsePayload(data) }, times);
    const { pattern } = definition.schedule;
    const handler = quote(definition.handler);
    if (admin.stored.instancesOf(definition.handler).length === 0)
      return refused(`${name} was not created, because no live instance has the handler ${handler}.`);
    if (exists || !(await admin.stored.schedule(job, definition, { replaces: false })))
      return refused(`${name} was not created, because a job has that name. Choose another.`);
    return done(
      `Created ${name} for the handler ${handler}, with the schedule ${quote(patternText(pattern))}.${noteOn(job, pattern)}`,
    );
  }
}

/** A warning to append to a message, or ''. */
function noteOn(job: string, pattern: string): string {
  const warning = foreignPatternWarning(job, pattern);
  return warning === undefined ? '' : ` ${warning}`;
}

/** Describes an attempt of the same tick that has ended after this one. */
function laterAttemptOf(id: string, { state }: JobSource): string | undefined {
  const { attempt = Infinity } = state.run(id) ?? {};
  const later = state.data.runs.findLast(
    (run) => firstAttemptId(run.id) === firstAttemptId(id) && run.attempt > attempt && run.outcome,
  );
  return later && `attempt ${later.attempt} of this tick has ended as ${quote(later.outcome ?? '')}`;
}
