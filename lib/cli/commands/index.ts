import { BackendError } from '../../spi/backend-error.js';
import { LockError } from '../../common/errors/errors.js';
import { Locks } from '../../core/locks.js';
import type { LockSettings } from '../../core/input/settings.js';
import type { JobRecords } from '../../jobs/records/job-records.js';
import { underPrefix, type CommandCall, type CommandName } from '../command-line.js';
import type { CommandIo, Terminal } from '../command-io.js';
import { doctor } from './doctor.js';
import {
  listJobs,
  listRuns,
  listSchedules,
  removeJob,
  reschedule,
  showRun,
  runJobAction,
  type JobAction,
} from './jobs.js';
import { backendAt, migrationOf, warningsAt } from '../lock-url.js';
import { LockCommand } from './lock.js';
import { clearOnce, inspectOnce } from './once.js';
import { contention, inspect, ls, release } from './locks.js';
import { deleteDead, listDead, redrive, retryDead } from './dead-letters.js';
import { listMessages, listQueues, pauseQueue, purge, reject, resumeQueue } from './queues.js';
import type { QueueService } from '../../queues/queue.service.js';
import { watch } from './watch.js';
import { webConsole } from './web-console.js';
import type { StoredJobs } from '../../jobs/stored/stored-jobs.js';

type Command = (call: CommandCall, io: CommandIo, environment: Terminal['environment']) => Promise<number>;

/** The handler of each CLI command. It resolves with the exit code. */
export const COMMANDS: Readonly<Record<CommandName, Command>> = {
  ls: (call, io) => withFolderCheck(call, io, (locks) => ls(locks, call, io)),
  inspect: (call, io) => withFolderCheck(call, io, (locks) => inspect(locks, call, io)),
  release: (call, io) => withFolderCheck(call, io, (locks) => release(locks, call, io)),
  watch: (call, io) => withFolderCheck(call, io, (locks) => watch(locks, call, io)),
  lock: (call, io, environment) => new LockCommand(call, io, environment).run(),
  'inspect-once': (call, io) => withFolderCheck(call, io, ({ markers }) => inspectOnce(markers, call, io)),
  'clear-once': (call, io) => withFolderCheck(call, io, ({ markers }) => clearOnce(markers, call, io)),
  contention: (call, io) => withFolderCheck(call, io, (locks) => contention(locks, call, io)),
  jobs: (call, io) => withJobs(call, (jobs) => listJobs(jobs, call, io)),
  schedules: (call, io) => withJobs(call, (_, stored) => listSchedules(stored, call, io)),
  runs: (call, io) => withJobs(call, (jobs) => listRuns(jobs, call, io)),
  trigger: jobAction('trigger'),
  pause: jobAction('pause'),
  resume: jobAction('resume'),
  cancel: jobAction('cancel'),
  show: (call, io) => withJobs(call, (jobs) => showRun(jobs, call, io)),
  rerun: jobAction('rerun'),
  reschedule: (call, io) => withJobs(call, (jobs) => reschedule(jobs, call, io)),
  remove: (call, io) => withJobs(call, (jobs) => removeJob(jobs, call, io)),
  doctor: (call, io) =>
    withLocks(call, (locks) => doctor(locks, io, () => warningsAt(call.url, call.storage))),
  console: async (call, io) =>
    webConsole(await backendAt(call.url, call.storage), settingsOf(call), call, io),
  sql: async ({ subject = '', storage, url }, io) => {
    const sql = await migrationOf(subject, storage, url);
    io.print({ database: subject, sql }, () => (sql.trimEnd() || '-- nothing is missing').split('\n'));
    return 0;
  },
  queues: queueCommand(listQueues),
  messages: queueCommand(listMessages),
  reject: queueCommand(reject),
  'pause-queue': queueCommand(pauseQueue),
  'resume-queue': queueCommand(resumeQueue),
  purge: queueCommand(purge),
  dead: queueCommand(listDead),
  'retry-dead': queueCommand(retryDead),
  'delete-dead': queueCommand(deleteDead),
  redrive: queueCommand(redrive),
  'purge-dead': queueCommand(purge),
};

/** Imports the queues on demand, because they load Nest. */
function queueCommand(
  run: (queues: QueueService, call: CommandCall, io: CommandIo) => Promise<number>,
): Command {
  return async (call, io) => {
    const { openQueues } = await import('../open-features.js');
    const { queues, close } = openQueues(await backendAt(call.url, call.storage), settingsOf(call), io);
    try {
      return await run(queues, call, io);
    } finally {
      await close();
    }
  };
}

async function withLocks(call: CommandCall, work: (locks: Locks) => Promise<number>): Promise<number> {
  const locks = new Locks(await backendAt(call.url, call.storage), settingsOf(call));
  try {
    return await work(locks);
  } finally {
    await locks.stop();
  }
}

/** Like `withLocks`, but warns on stderr if the locks may be in an etcd folder that the command does not see. */
function withFolderCheck(
  call: CommandCall,
  io: CommandIo,
  work: (locks: Locks) => Promise<number>,
): Promise<number> {
  return withLocks(call, (locks) => {
    locks.events$.subscribe((event) => {
      const error = event.type === 'backend-error' ? event.error : undefined;
      if (error instanceof BackendError && error.code === 'ETCD_TWIN_FOLDER') io.note(error.message);
    });
    return work(locks);
  });
}

function settingsOf({ prefix }: CommandCall): LockSettings {
  return { prefix, identity: `cli:${process.pid}`, startTimeout: '3s', shutdownTimeout: '1s' };
}

/** Imports the job records on demand, because they load Nest. */
async function withJobs(
  call: CommandCall,
  work: (jobs: JobRecords, stored: StoredJobs) => Promise<number>,
): Promise<number> {
  const { openJobs } = await import('../open-features.js');
  const { records, stored, close } = openJobs(await backendAt(call.url, call.storage), settingsOf(call));
  try {
    return await work(records, stored);
  } catch (error) {
    if (error instanceof LockError && error.code === 'JOB_NOT_FOUND')
      error.message = error.message.replace(/(?=; use a name[^;]*$)/, () => ` ${underPrefix(call)}`);
    throw error;
  } finally {
    await close();
  }
}

function jobAction(verb: JobAction): Command {
  return (call, io) => withJobs(call, (jobs) => runJobAction(jobs, verb, call.subject ?? '', io));
}
