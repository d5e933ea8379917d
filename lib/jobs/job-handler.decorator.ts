/** `@JobHandler`: marks a method as the handler of stored jobs. */
import { applyDecorators } from '@nestjs/common';
import { LockConfigurationError, quote, show } from '../common/errors/errors.js';
import { readOptions } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { markedMethods, markMethod } from '../nest/discovery/marked-method.js';
import type { NestProviders } from '../nest/discovery/nest-providers.js';
import type { JobHandler as RegisteredHandler } from './definitions/registered-job.js';
import type { CurrentJobRun } from './run-scope.js';
import { checkHandlerName } from './stored/schedule-options.js';
import { requireModule } from '../nest/discovery/unserved-handlers.js';
import { jobServiceToken } from './job.tokens.js';
import type { Refusal } from '../nest/methods/job-tracker.js';

const JOB_HANDLERS = Symbol.for('nestjs-interlock.job-handlers');
const OPTIONS = optionNames<JobHandlerOptions>({ concurrency: true, locks: true });
const MAX_CONCURRENCY = 10_000;

/** The argument of a `@JobHandler` method. */
export interface JobContext<T = unknown> extends CurrentJobRun {
  /** The name given to `schedule`. */
  readonly name: string;
  /** The job's `data` when the run started, after a round trip through JSON. */
  readonly data: T;
}

/** The options of `@JobHandler`. */
export interface JobHandlerOptions {
  /** The most runs at once on each instance. Default 10. */
  readonly concurrency?: number;
  /** The `name` of the lock service to use. Default: the unnamed service. */
  readonly locks?: string;
}

/** A `@JobHandler` method. */
export interface HandlerMethod {
  readonly name: string;
  readonly site: string;
  readonly concurrency: number;
  /** Whether one of its decorators, such as `@LeaderOnly`, would refuse a call now. */
  isRefused(): boolean;
  call(context: JobContext): Promise<{ readonly result: unknown; readonly skipped: Refusal | undefined }>;
}

interface HandlerMetadata extends Pick<HandlerMethod, 'name' | 'concurrency'> {
  readonly locks: string | undefined;
}

/** The work of a registered job. The run ends when its result settles. */
export type JobHandler = RegisteredHandler;

/**
 * Runs the jobs that `JobService.schedule` has stored with this handler's name. Each run takes place on one of the
 * instances that have it.
 *
 * >```ts
 * >@JobHandler('report', { concurrency: 20 })
 * >async send({ data }: JobContext<{ customer: string }>) {}
 * >```
 *
 * @throws LockConfigurationError at class definition, if an argument is invalid
 */
export function JobHandler(name: string, options: JobHandlerOptions = {}): MethodDecorator {
  const mark = markMethod<HandlerMetadata>(JOB_HANDLERS, '@JobHandler', (site) => {
    checkHandlerName(name, `The name of @JobHandler on ${site}`);
    const { concurrency = 10, locks } = readOptions(`option of @JobHandler on ${site}`, options, OPTIONS);
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > MAX_CONCURRENCY)
      throw new LockConfigurationError(
        `concurrency of ${site} is ${show(concurrency)}; expected an integer from 1 to ${MAX_CONCURRENCY}.`,
      );
    return { name, concurrency, locks };
  });
  return applyDecorators(
    mark,
    requireModule({
      decorator: '@JobHandler',
      module: 'LockModule',
      token: jobServiceToken,
      locks: options.locks,
    }),
  );
}

/**
 * Lists the handlers of a lock service.
 *
 * @throws LockConfigurationError if two methods have the same name
 */
export function jobHandlersIn(providers: NestProviders, locks: string | undefined): HandlerMethod[] {
  const handlers = new Map<string, HandlerMethod>();
  for (const { site, note, eligibility, evaluate } of markedMethods<HandlerMetadata>(
    JOB_HANDLERS,
    providers,
  )) {
    const { name, concurrency } = note;
    const other = handlers.get(name)?.site;
    // a class that is provided twice has one handler
    if (note.locks !== locks || other === site) continue;
    if (other !== undefined)
      throw new LockConfigurationError(
        `${other} and ${site} are both the job handler ${quote(name)}; give them different names.`,
      );
    const isRefused = (): boolean => eligibility().some((condition) => condition.isRefused());
    handlers.set(name, {
      name,
      site,
      concurrency,
      isRefused,
      call: (context) => evaluate(context.signal, context),
    });
  }
  return [...handlers.values()];
}
