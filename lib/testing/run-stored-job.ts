/** Runs the handler of a stored job in a test. */
import type { INestApplicationContext } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { LockError, quote } from '../common/errors/errors.js';
import { jobHandlersIn, type JobContext } from '../jobs/job-handler.decorator.js';
import type { JobService } from '../jobs/job.service.js';
import { jobServiceToken } from '../jobs/job.tokens.js';
import { wallNowMs } from '../jobs/wall-clock.js';
import { NestProviders } from '../nest/discovery/nest-providers.js';

/** The options of `runStoredJob`. The others replace members of the handler's argument. */
export interface RunStoredJobOptions extends Partial<
  Pick<JobContext, 'tick' | 'attempt' | 'signal' | 'log'>
> {
  /** The `name` of the lock service to use. Default: the unnamed service. */
  readonly locks?: string;
}

/**
 * Calls the `@JobHandler` of a job that `JobService.schedule` has stored, with the job's data and next tick. Nothing is
 * recorded, and the schedule stays as it is.
 *
 * @returns what the handler returns; its error is passed through
 * @throws LockError if the job or its handler does not exist
 *
 * @example
 * await app.get(Reports).subscribe('42');
 * await runStoredJob(app, 'report:42');
 */
export async function runStoredJob(
  app: Pick<INestApplicationContext, 'get'>,
  name: string,
  { locks, ...overrides }: RunStoredJobOptions = {},
): Promise<unknown> {
  const jobs = app.get<JobService>(jobServiceToken(locks), { strict: false });
  // a name precedes all longer ones that start with it
  const [stored] = (await jobs.schedules({ prefix: name, limit: 1 })).jobs;
  if (stored?.job !== name)
    throw new LockError(`No job ${quote(name)} is stored; call JobService.schedule first.`, {
      code: 'JOB_NOT_FOUND',
    });
  const providers = new NestProviders(app.get(ModulesContainer, { strict: false }));
  const handler = jobHandlersIn(providers, locks).find((one) => one.name === stored.handler);
  if (!handler)
    throw new LockError(
      `No provider has @JobHandler(${quote(stored.handler)}); add its class to the testing module.`,
      {
        code: 'JOB_NO_REPLICA',
      },
    );
  const { tick = stored.nextTick ?? new Date(wallNowMs()) } = overrides;
  const { result } = await handler.call({
    id: `${name}@${tick.toISOString()}`,
    job: name,
    name,
    data: stored.data,
    cause: 'cron',
    attempt: 1,
    signal: new AbortController().signal,
    log: () => undefined,
    ...overrides,
    tick,
  });
  return result;
}
