/** Opens the jobs and queues of a lock server. A separate module, so that other commands do not load Nest. */
import type { LockSettings } from '../core/input/settings.js';
import { CronTicks } from '../jobs/schedule/cron-ticks.js';
import { jobAdminOf, type JobAdmin } from '../jobs/stored/index.js';
import { LockService } from '../locks/lock.service.js';
import { runtimeOf } from '../locks/runtime-of.js';
import type { LockBackend } from '../spi/lock-backend.js';
import { QueueService } from '../queues/queue.service.js';
import type { CommandIo } from './command-io.js';

export function openJobs(
  backend: LockBackend,
  settings: LockSettings,
): JobAdmin & { readonly close: () => Promise<void> } {
  const locks = new LockService(backend, settings);
  const admin = jobAdminOf(runtimeOf(locks).context.server, new CronTicks(() => []));
  return { ...admin, close: () => locks.stop() };
}

export function openQueues(
  backend: LockBackend,
  settings: LockSettings,
  io: CommandIo,
): { readonly queues: QueueService; readonly close: () => Promise<void> } {
  // Nest's logger writes to stdout, where a warning would break the JSON.
  const note = (line: string): void => io.note(line);
  const logSink = { log: note, warn: note, error: note, debug: () => undefined };
  const locks = new LockService(backend, settings, undefined, { logSink });
  const queues = new QueueService(locks);
  const close = (): Promise<void> => {
    queues.onApplicationShutdown();
    return locks.stop();
  };
  return { queues, close };
}
