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
  leftOut: (site: string, why: string) => void;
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
      const why = hooks.claimedRun() ? hooks.objection(call) : refusalOf(context, hooks, call);
      if (why !== undefined)
        return skipCall(context, tracker, { site: call.site, key: admission.key(), why });
      const steps: AdmissionSteps = {
        ...UNTRACKED,
        enter: (grant) => hooks.account(call, () => UNTRACKED.enter(grant)),
      };
      return context.shutdown.track(() => admission.admit(steps));
    },
    claimedRun: () => hooks.claimedRun(),
    markSkipped: (site, why) => hooks.leftOut(site, why),
  };
  return tracker;
}

/** Returns the reason not to start a call, if any. */
export function refusalOf(
  { shutdown }: RuntimeContext,
  hooks: Readonly<JobHooks>,
  scheduled: ScheduledCall | undefined,
): string | undefined {
  return shutdown.closing.aborted ? CLOSING : scheduled && hooks.objection(scheduled);
}
