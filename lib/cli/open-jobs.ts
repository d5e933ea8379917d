import type { LockSettings } from '../core/input/settings.js';
import { CronTicks } from '../jobs/schedule/cron-ticks.js';
import { jobAdminOf, type JobAdmin } from '../jobs/stored/index.js';
import { LockService } from '../locks/lock.service.js';
import { runtimeOf } from '../locks/runtime-of.js';
import type { LockBackend } from '../spi/lock-backend.js';

/** Opens the job records of a lock server. A separate module, so that other commands do not load Nest. */
export function openJobs(
  backend: LockBackend,
  settings: LockSettings,
): JobAdmin & { readonly close: () => Promise<void> } {
  const locks = new LockService(backend, settings);
  const admin = jobAdminOf(runtimeOf(locks).context.server, new CronTicks(() => []));
  return { ...admin, close: () => locks.stop() };
}
