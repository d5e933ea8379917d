/** The jobs of a lock service, for code that has only that service and no injected job runtime. */
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { ScheduledCall } from '../internals/schedule.js';
import {
  CLOSING,
  skipCall,
  UNTRACKED,
  type AdmissionSteps,
  type ClaimedRun,
  type JobTracker,
  type Refusal,
  type RefusalCode,
} from './job-tracker.js';

/** The parts of a job runtime that such code calls. */
export interface SharedJobs<Tick> {
  runTick(call: Tick): Promise<unknown>;
  poll(): Promise<void>;
}

/** Assigned by the job runtime of a lock service. It may belong to another release, so these names must stay. */
export interface JobHooks {
  /** Returns the reason to skip a call, if any. */
  objection: (call: ScheduledCall) => string | undefined;
  claimedRun: () => ClaimedRun | undefined;
  /** Runs an admitted call as a run of its job. */
  account: (call: ScheduledCall, run: () => Promise<unknown>) => Promise<unknown>;
  /** Marks the enclosing run as skipped. */
  leftOut: (site: string, why: string, code?: RefusalCode) => void;
}

/** The hooks of a service without a job runtime, which only run the calls. */
export const NO_JOBS: Readonly<JobHooks> = {
  objection: () => undefined,
  claimedRun: () => undefined,
  account: (_call, run) => run(),
  leftOut: () => undefined,
};

/** @param hooks read on each call, because a job runtime may assign them later */
export function createJobTracker(context: RuntimeContext, hooks: Readonly<JobHooks>): JobTracker {
  const tracker: JobTracker = {
    run: async (call, admission) => {
      const refusal = hooks.claimedRun() ? objectionOf(hooks, call) : refusalOf(context, hooks, call);
      if (refusal) return skipCall(context, tracker, { site: call.site, key: admission.key(), ...refusal });
      const steps: AdmissionSteps = {
        ...UNTRACKED,
        enter: (grant) => hooks.account(call, () => UNTRACKED.enter(grant)),
      };
      return context.shutdown.track(() => admission.admit(steps));
    },
    claimedRun: () => hooks.claimedRun(),
    markSkipped: (site, why, code) => hooks.leftOut(site, why, code),
  };
  return tracker;
}

/** Returns the reason not to start a call, if any. */
export function refusalOf(
  { shutdown }: RuntimeContext,
  hooks: Readonly<JobHooks>,
  scheduled: ScheduledCall | undefined,
): Refusal | undefined {
  return shutdown.closing.aborted ? CLOSING : scheduled && objectionOf(hooks, scheduled);
}

function objectionOf(hooks: Readonly<JobHooks>, call: ScheduledCall): Refusal | undefined {
  const why = hooks.objection(call);
  return why === undefined ? undefined : { why };
}
