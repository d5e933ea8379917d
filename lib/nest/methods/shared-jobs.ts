/** The jobs of a lock service, for code that has only that service and no injected job runtime. */
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { CLOSING, skipCall, UNTRACKED, type JobTracker } from './job-tracker.js';

/** The parts of a job runtime that such code calls. */
export interface SharedJobs<Tick> extends JobTracker {
  /** Tells other instances whether the holder of a group's lock records its runs. */
  readonly ownerSuffix: string | undefined;
  runTick(call: Tick): Promise<unknown>;
  poll(): Promise<void>;
}

/** @param shared read on each call, because the job runtime is created later. Without one, the calls only run */
export function createJobTracker(context: RuntimeContext, shared: () => JobTracker | undefined): JobTracker {
  const tracker: JobTracker = {
    run: async (call, admission) => {
      const jobs = shared();
      if (jobs) return jobs.run(call, admission);
      if (context.shutdown.closing.aborted)
        return skipCall(context, tracker, { site: call.site, key: admission.key(), ...CLOSING });
      return context.shutdown.track(() => admission.admit(UNTRACKED));
    },
    claimedRun: () => shared()?.claimedRun(),
    markSkipped: (site, why, code) => shared()?.markSkipped(site, why, code),
  };
  return tracker;
}
