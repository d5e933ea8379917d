/** Builds a job definition from the arguments of `JobService.register`. */
import { assertKnownKeys } from '../../common/input/option-checks.js';
import { optionNames } from '../../common/input/option-names.js';
import { invoke } from '../../nest/methods/invoke.js';
import type { Method } from '../../nest/methods/method-wrapper.js';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { planOf } from './job-plan.js';
import { checkSchedule, type JobSchedule } from './job-schedule.js';
import type { JobDefinition } from './job-definition.js';
import { currentRunScope, type CurrentJobRun } from '../run-scope.js';
import type { TickCall } from './tick-call.js';
import { POLICY_OPTIONS, tickSettings, type OncePerTickOptions } from './tick-settings.js';

/** The options of `JobService.register`: a schedule, and the options of `@OncePerTick`. */
export interface RegisterJobOptions extends JobSchedule, Omit<OncePerTickOptions, 'job' | 'locks'> {}

/** The work of a registered job. The run ends when its result settles. */
export type JobHandler = (run: CurrentJobRun) => unknown;

const OPTIONS: ReadonlySet<string> = new Set([
  ...optionNames<Omit<RegisterJobOptions, keyof OncePerTickOptions>>({ cron: true, timeZone: true }),
  ...POLICY_OPTIONS,
]);

/** @throws LockConfigurationError if an argument is invalid */
export function registeredJob(
  runTick: (call: TickCall) => Promise<unknown>,
  name: string,
  options: RegisterJobOptions,
  handler: JobHandler,
): JobDefinition {
  if (typeof name !== 'string' || name === '')
    throw new LockConfigurationError(`The job name is ${show(name)}; expected a string such as 'sync:42'.`);
  checkSchedule(name, options);
  assertKnownKeys(`option of the job ${name}`, options, OPTIONS);
  if (typeof handler !== 'function')
    throw new LockConfigurationError(`The handler of ${name} is ${show(handler)}; expected a function.`);
  const { cron, timeZone, ...policy } = options;
  const settings = tickSettings(policy, name);
  const schedule = { kind: 'cron', name: undefined, options: { cronTime: cron, timeZone } } as const;
  const plan = { ...planOf(name, schedule, true), isRegistered: true } as const;
  const self = {};
  const body = async (): Promise<unknown> =>
    invoke({ decorator: 'JobService.register()', site: name, lazy: 'reject' }, handler as Method, self, [
      currentRunScope()?.run,
    ]);
  return {
    name,
    plan,
    sites: new Set([name]),
    policy: { ...settings.policy, overlap: settings.overlap },
    isOncePerTick: true,
    isRecorded: true,
    skipsWhileBusy: false,
    call: () =>
      runTick({ site: name, self, guard: handler, schedule, settings, body, waitsByDefault: false }),
    isMine: () => true,
    isStopped: () => false,
    isStarted: () => true,
    stops: () => [],
    wasStopped: () => false,
  };
}
