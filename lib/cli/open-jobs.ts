import type { LockSettings } from '../core/settings.js';
import { JobRecords } from '../jobs/records/job-records.js';
import { LockService } from '../locks/lock.service.js';
import { runnerOf } from '../nest/invocation/runner-of.js';
import type { LockBackend } from '../spi/lock-backend.js';

/** Opens the job records of a lock server. A separate module, so that other commands do not load Nest. */
export function openJobs(
  backend: LockBackend,
  settings: LockSettings,
): { readonly jobs: JobRecords; readonly close: () => Promise<void> } {
  const locks = new LockService(backend, settings);
  return { jobs: new JobRecords(runnerOf(locks).server), close: () => locks.stop() };
}
