import { identityOf } from '../core/owner.js';
import { BackendError } from '../spi/backend-error.js';
import { quote } from '../common/errors.js';
import type { HolderSnapshot, LockSnapshot } from '../spi/lock-backend.js';
import { Locks } from '../core/locks.js';
import type { LockSettings } from '../core/settings.js';
import type { JobRecords } from '../jobs/records/job-records.js';
import type { CommandCall, CommandName } from './command-line.js';
import { msText, oneLine, table, type Console } from './console.js';
import { doctor } from './doctor.js';
import { listJobs, listRuns, removeJob, reschedule, showRun, step, type Steering } from './job-commands.js';
import { backendAt, migrationOf, warningsAt } from './lock-url.js';
import { modeText, waitingText } from './mode-text.js';
import { watch } from './watch.js';
import { webConsole } from './web-console.js';

type Command = (call: CommandCall, console: Console) => Promise<number>;

/** What each command does; resolves with the exit code. */
export const COMMANDS: Readonly<Record<CommandName, Command>> = {
  ls: (call, console) => withFolderCheck(call, console, (locks) => ls(locks, call, console)),
  inspect: (call, console) =>
    withFolderCheck(call, console, (locks) => inspect(locks, call.subject ?? '', console)),
  release: (call, console) =>
    withFolderCheck(call, console, (locks) => release(locks, call.subject ?? '', call.yes, console)),
  watch: (call, console) => withFolderCheck(call, console, (locks) => watch(locks, call, console)),
  jobs: (call, console) => withJobs(call, (jobs) => listJobs(jobs, console)),
  runs: (call, console) => withJobs(call, (jobs) => listRuns(jobs, call.subject ?? '', console)),
  trigger: steer('trigger'),
  pause: steer('pause'),
  resume: steer('resume'),
  cancel: steer('cancel'),
  show: (call, console) => withJobs(call, (jobs) => showRun(jobs, call.subject ?? '', console)),
  rerun: steer('rerun'),
  reschedule: (call, console) => withJobs(call, (jobs) => reschedule(jobs, call, console)),
  remove: (call, console) => withJobs(call, (jobs) => removeJob(jobs, call, console)),
  doctor: (call, console) =>
    withLocks(call, (locks) => doctor(locks, console, () => warningsAt(call.url, call.tables))),
  console: async (call, console) =>
    webConsole(await backendAt(call.url, call.tables), settingsOf(call), call, console),
  sql: async ({ subject = '', tables, url }, console) => {
    const sql = await migrationOf(subject, tables, url);
    console.say({ database: subject, sql }, () => sql.trimEnd() || '-- nothing is missing');
    return 0;
  },
  dead: deadLetters,
  'retry-dead': deadLetters,
  'delete-dead': deadLetters,
};

/** Imported on demand, because it loads Nest. */
async function deadLetters(call: CommandCall, console: Console): Promise<number> {
  const { runDeadLetterCommand } = await import('./dead-letter-commands.js');
  return runDeadLetterCommand(await backendAt(call.url, call.tables), settingsOf(call), call, console);
}

async function withLocks(call: CommandCall, work: (locks: Locks) => Promise<number>): Promise<number> {
  const locks = new Locks(await backendAt(call.url, call.tables), settingsOf(call));
  try {
    return await work(locks);
  } finally {
    await locks.stop();
  }
}

/** Like `withLocks`, but warns on stderr if the locks may be in an etcd folder that the command does not see. */
function withFolderCheck(
  call: CommandCall,
  console: Console,
  work: (locks: Locks) => Promise<number>,
): Promise<number> {
  return withLocks(call, (locks) => {
    locks.events$.subscribe((event) => {
      const error = event.type === 'backend-error' ? event.error : undefined;
      if (error instanceof BackendError && error.code === 'ETCD_TWIN_FOLDER') console.note(error.message);
    });
    return work(locks);
  });
}

function settingsOf({ prefix }: CommandCall): LockSettings {
  const own = { identity: `cli:${process.pid}`, startTimeout: '3s', shutdownTimeout: '1s' } as const;
  return { ...own, ...(prefix !== undefined && { prefix }) };
}

/** What others do with Nest, which takes a while to load. */
async function withJobs(call: CommandCall, work: (jobs: JobRecords) => Promise<number>): Promise<number> {
  const { openJobs } = await import('./open-jobs.js');
  const { jobs, close } = openJobs(await backendAt(call.url, call.tables), settingsOf(call));
  try {
    return await work(jobs);
  } finally {
    await close();
  }
}

function steer(verb: Steering): Command {
  return (call, console) => withJobs(call, (jobs) => step(jobs, verb, call.subject ?? '', console));
}

async function ls(locks: Locks, call: CommandCall, console: Console): Promise<number> {
  const { subject, prefix = 'interlock' } = call;
  const found: LockSnapshot[] = [];
  for await (const snapshot of locks.list(subject)) found.push(snapshot);
  found.sort((a, b) => (a.key < b.key ? -1 : 1));
  console.say(found, () =>
    found.length === 0
      ? subject
        ? `No locks starting with ${quote(subject)} have holders or waiters under the prefix "${prefix}".`
        : `No locks have holders or waiters under the prefix "${prefix}".`
      : table(
          ['KEY', 'MODE', 'HELD BY', 'FENCE', 'EXPIRES IN', 'WAITING PROCESSES'],
          found.map((snapshot) => [
            snapshot.key,
            modeText(snapshot),
            ...holderCells(snapshot),
            `${snapshot.waiting}`,
          ]),
        ),
  );
  return 0;
}

async function inspect(locks: Locks, key: string, console: Console): Promise<number> {
  const snapshot = await locks.inspect(key);
  console.say(snapshot, () => (snapshot ? describe(snapshot) : `${quote(key)} has no holders or waiters.`));
  return snapshot ? 0 : 1;
}

async function release(locks: Locks, key: string, yes: boolean, console: Console): Promise<number> {
  const snapshot = await locks.inspect(key);
  if (!snapshot || snapshot.holders.length === 0) {
    console.say({ key, released: false }, () => `${quote(key)} is not held.`);
    return 1;
  }
  if (!yes) {
    console.note(describe(snapshot));
    const question =
      'Force-release this lock? The holder is notified, but its work may continue concurrently with the next holder.';
    if (!(await console.confirm(question))) {
      console.say({ key, released: false }, () => 'Nothing was released.');
      return 1;
    }
  }
  const released = await locks.forceRelease(key);
  console.say({ key, released }, () =>
    released ? `${quote(key)} was released.` : `${quote(key)} is no longer held.`,
  );
  return released ? 0 : 1;
}

function describe(snapshot: LockSnapshot): string {
  const { key, holders, waiting } = snapshot;
  const lines = [`${oneLine(key)}  ${modeText(snapshot)}  ${waitingText(waiting)}`];
  if (holders.length === 0) return `${lines.join('')}\nNo current holder.`;
  const rows = holders.map((holder) => [
    identityOf(holder.owner),
    stateOf(holder),
    `${holder.take}`,
    `${holder.fence}`,
    msText(holder.expiresInMs),
    holder.owner,
  ]);
  return `${lines.join('')}\n${table(['HELD BY', 'STATE', 'PERMITS', 'FENCE', 'EXPIRES IN', 'OWNER'], rows)}`;
}

function holderCells({ holders }: LockSnapshot): [string, string, string] {
  const [first, ...more] = holders;
  if (!first) return ['none', '', ''];
  const others = more.length > 0 ? ` and ${more.length} more` : '';
  return [`${identityOf(first.owner)}${others}`, `${first.fence}`, msText(first.expiresInMs)];
}

function stateOf({ state }: HolderSnapshot): string {
  return state ?? 'held';
}
