/** Parses and validates the CLI arguments. */
import { parseArgs } from 'node:util';
import { durationMs } from '../common/input/duration.js';
import { errorMessage, quote, show } from '../common/errors/errors.js';
import { hasUrlPassword } from './password-mask.js';

/** The positional argument of each command. Only PREFIX is optional. */
const SUBJECTS = {
  ls: 'PREFIX',
  inspect: 'KEY',
  release: 'KEY',
  watch: 'PREFIX',
  jobs: undefined,
  schedules: 'PREFIX',
  runs: 'JOB',
  trigger: 'JOB',
  pause: 'JOB',
  resume: 'JOB',
  cancel: 'RUN',
  show: 'RUN',
  rerun: 'RUN',
  reschedule: 'JOB',
  remove: 'JOB',
  contention: undefined,
  'inspect-once': 'KEY',
  'clear-once': 'KEY',
  lock: 'KEY',
  doctor: undefined,
  console: undefined,
  queues: undefined,
  messages: 'QUEUE',
  reject: 'QUEUE',
  'pause-queue': 'QUEUE',
  'resume-queue': 'QUEUE',
  purge: 'QUEUE',
  dead: 'QUEUE',
  'retry-dead': 'QUEUE',
  'delete-dead': 'QUEUE',
  redrive: 'QUEUE',
  'purge-dead': 'QUEUE',
  sql: 'DATABASE',
} as const;
export type CommandName = keyof typeof SUBJECTS;
const COMMAND_NAMES = Object.keys(SUBJECTS) as CommandName[];

/** The location of the locks: `schema` and `name` in a SQL database, `database` and `collection` in MongoDB. */
export interface StorageOptions {
  readonly schema?: string;
  readonly name?: string;
  readonly database?: string;
  readonly collection?: string;
}

/** A parsed command line. */
export interface CommandCall {
  readonly command: CommandName;
  /** The first positional argument, if any. */
  readonly subject: string | undefined;
  /** The message to reject, or the dead letter to retry or delete. */
  readonly messageId: string | undefined;
  /** The program that `lock` runs, and its arguments. */
  readonly childCommand: readonly string[] | undefined;
  /** The page of messages or stored jobs to list. */
  readonly cursor: string | undefined;
  /** The filters of `schedules`. `messages` also takes `state`. */
  readonly handler: string | undefined;
  readonly state: string | undefined;
  readonly url: string | undefined;
  readonly prefix: string | undefined;
  readonly storage: StorageOptions;
  /** For `reschedule`; absent with `--reset`. */
  readonly schedule?: { readonly cron: string; readonly timeZone: string | undefined };
  /** The only holder that `release` may evict. */
  readonly fence: bigint | undefined;
  readonly json: boolean;
  /** Whether to skip the confirmation. */
  readonly yes: boolean;
  /** Whether `clear-once` also evicts a running call. */
  readonly force: boolean;
  readonly intervalMs: number;
  /** The time limit of `watch`, `console`, and `lock` without a command. */
  readonly forMs: number | undefined;
  /** How long `lock` waits for its key; `Infinity` without a limit. */
  readonly waitMs: number;
  readonly ttlMs: number | undefined;
  /** Whether `lock` creates missing storage. */
  readonly create: boolean;
  /** The port of the web console. */
  readonly port: number;
  readonly write: boolean;
  /** Describes the flags that have no effect on this call. */
  readonly warnings: readonly string[];
}

/** An invalid command line. */
export class UsageError extends Error {}

export const USAGE = `nestjs-interlock <command> [options]

  ls [PREFIX]           List locks that have holders or waiters
  inspect KEY           Show the holders of a lock, their methods and waits, and its waiters
  release KEY           Force-release the shown holders after confirmation, and notify them
  watch [PREFIX]        Print lock changes until interrupted
  lock KEY              Acquire a lock, and hold it until interrupted
  lock KEY -- COMMAND   Run a command with its arguments under a lock; exit code 75 if it is not acquired
  inspect-once KEY      Show whether the work of a once-per-key key is running or done
  clear-once KEY        Clear its marker after confirmation, so that the work can run again
  contention            Show stuck locks, deadlocks and the most contended keys of the last hour
  jobs                  List guarded jobs with their schedule, instances and last outcome
  schedules [PREFIX]    List stored jobs, optionally by --handler NAME and --state STATE
  runs JOB              List recent runs and failures of a job
  trigger JOB           Run a job once, now, on an instance that has registered it
  pause JOB             Stop all instances from starting new runs of a job
  resume JOB            Resume a paused job
  cancel RUN            Signal the run with this ID to stop
  show RUN              Print the error, stack trace and log of a run
  rerun RUN             Run the tick of a failed or missed run again
  reschedule JOB        Override a schedule with --cron EXPRESSION [--time-zone ZONE], or undo that with --reset
  remove JOB            Delete a stored, registered or retired job and its history after confirmation
  doctor                Check the connection, every server, locking and handoff
  console               Serve the web console on localhost
  sql DATABASE          Print the migration SQL for postgres, mysql or mariadb;
                          with --url, only the changes that database needs
  queues                List the queues with their message counts and pause state
  messages QUEUE        List the waiting messages, or others with --state in-flight, delayed or dead
  reject QUEUE ID       Move one message to the dead letters after confirmation, even if it is in flight
  pause-queue QUEUE     Stop all instances from receiving the messages of a queue
  resume-queue QUEUE    Resume a paused queue
  purge QUEUE           Delete the waiting and delayed messages after confirmation
  dead QUEUE            List the dead letters of a queue with their errors, oldest first
  retry-dead QUEUE ID   Move one dead letter back to its queue
  delete-dead QUEUE ID  Delete one dead letter after confirmation
  redrive QUEUE         Move all dead letters back to their queue
  purge-dead QUEUE      Delete all dead letters after confirmation

  --url URL             Lock server URL; default: $INTERLOCK_URL
                          redis://[user:password@]host[:port][/db]   rediss:// with TLS
                          redis+sentinel://[user:password@]host:port,host:port/NAME
                          redis+cluster://[user:password@]host:port,host:port
                          redis+redlock://[user:password@]host:port,host:port,host:port[/db]
                          postgres://[user:password@]host[:port]/database
                          mysql://[user:password@]host[:port]/database, also for MariaDB
                          zookeeper://[user:password@]host:port,host:port[/path]
                          etcd://[user:password@]host:port,host:port[/folder]  etcds:// with TLS
                          mongodb://[user:password@]host:port,host:port/database[?options]
                          mongodb+srv://[user:password@]host/database[?options]
  --prefix PREFIX       Prefix of the LockModule, required except for \`sql\`; default: $INTERLOCK_PREFIX
  --schema SCHEMA       Schema of the tables, as passed to postgres() or mysql(); also for \`sql\`;
                          required on PostgreSQL
  --name NAME           Prefix of the table names, also for \`sql\`; default: interlock
  --database NAME       Database, as passed to mongodb(); default: the one in the URL
  --collection NAME     Collection, as passed to mongodb(); default: interlock
  --json                Print JSON; \`watch\` prints one line per change
  --fence TOKEN         Let \`release\` evict only the holder with this fencing token
  --yes                 Skip the confirmation
  --force               Let \`clear-once\` also evict a call that is still running
  --cursor CURSOR       Continue \`messages\`, \`dead\` or \`schedules\` after the previous page
  --interval DURATION   Poll interval of \`watch\`; default: 1s
  --for DURATION        Stop \`watch\`, \`console\`, or \`lock\` without a command, after this time
  --wait DURATION       How long \`lock\` waits for a busy key, 0 for one attempt; default: no limit
  --ttl DURATION        Lease of \`lock\`, which it renews; default: as in the LockModule
  --create              Let \`lock\` create missing tables, as on a first deployment
  --port PORT           Port of \`console\`, 0 for any free port; default: 4680
  --write               Enable admin actions in \`console\`: release, pause, run, cancel
  -h, --help            Show this help
  -v, --version         Show the package version

  A DURATION has a unit, as in 500ms, 30s or 5m. Only 0 needs none.`;

/** After a timeout, these may still have taken effect. `lock` reports its own failures. */
export const CHANGES_STATE: ReadonlySet<CommandName> = new Set([
  'release',
  'clear-once',
  'trigger',
  'pause',
  'resume',
  'cancel',
  'rerun',
  'reschedule',
  'remove',
  'reject',
  'pause-queue',
  'resume-queue',
  'purge',
  'retry-dead',
  'delete-dead',
  'redrive',
  'purge-dead',
]);
/** These write any name that they are given to the server, from which other commands and the console list it. */
const STORES_SUBJECT: ReadonlySet<CommandName> = new Set(['lock', 'pause-queue']);
const TAKES_MESSAGE_ID: ReadonlySet<string> = new Set(['reject', 'retry-dead', 'delete-dead']);
/** About one generated message ID in 64 starts with a dash. No option has this form. */
const DASHED_MESSAGE_ID = /^-[\w-]{11}-[\da-z]+$/;

const OPTIONS = {
  url: { type: 'string' },
  prefix: { type: 'string' },
  schema: { type: 'string' },
  cron: { type: 'string' },
  'time-zone': { type: 'string' },
  reset: { type: 'boolean', default: false },
  name: { type: 'string' },
  database: { type: 'string' },
  collection: { type: 'string' },
  json: { type: 'boolean', default: false },
  fence: { type: 'string' },
  yes: { type: 'boolean', default: false },
  force: { type: 'boolean', default: false },
  cursor: { type: 'string' },
  handler: { type: 'string' },
  state: { type: 'string' },
  interval: { type: 'string', default: '1s' },
  for: { type: 'string' },
  wait: { type: 'string' },
  ttl: { type: 'string' },
  create: { type: 'boolean', default: false },
  port: { type: 'string', default: '4680' },
  write: { type: 'boolean', default: false },
  help: { type: 'boolean', short: 'h', default: false },
  version: { type: 'boolean', short: 'v', default: false },
} as const;

type Flag = keyof typeof OPTIONS;

/** The commands that use each flag. A script may pass those marked `all` to any command. */
const COMMANDS_BY_FLAG: Readonly<Record<Flag, readonly CommandName[] | 'all'>> = {
  url: 'all',
  prefix: 'all',
  schema: 'all',
  name: 'all',
  database: 'all',
  collection: 'all',
  json: 'all',
  yes: 'all',
  help: 'all',
  version: 'all',
  cron: ['reschedule'],
  'time-zone': ['reschedule'],
  reset: ['reschedule'],
  fence: ['release'],
  force: ['clear-once'],
  cursor: ['messages', 'dead', 'schedules'],
  handler: ['schedules'],
  state: ['messages', 'schedules'],
  interval: ['watch'],
  for: ['watch', 'console', 'lock'],
  wait: ['lock'],
  ttl: ['lock'],
  create: ['lock'],
  port: ['console'],
  write: ['console'],
};

/** @throws UsageError */
export function parseCommandLine(
  args: readonly string[],
  environment: Readonly<Record<string, string | undefined>>,
): CommandCall | 'help' | 'version' {
  const { values, positionals, tokens } = parse(args);
  const childCommand = positionals[0] === 'lock' ? childCommandOf(args) : undefined;
  const [command, subject, ...more] = positionals.slice(0, positionals.length - (childCommand?.length ?? 0));
  // Checked before --help, or `lock KEY psql -h HOST` would succeed without running anything.
  if (command === 'lock' && more.length > 0)
    throw new UsageError('lock takes one KEY; put -- before the command to run.');
  if (childCommand && (values.help || values.version))
    throw new UsageError(
      `lock with ${values.help ? '-h or --help' : '-v or --version'} would not run the command; remove the flag, or move it after the command.`,
    );
  if (values.help || command === 'help') return 'help';
  if (values.version) return 'version';
  if (command === undefined) throw new UsageError('Missing command.');
  const name = COMMAND_NAMES.find((known) => known === command);
  if (!name)
    throw new UsageError(`Unknown command ${show(command)}; valid commands: ${COMMAND_NAMES.join(', ')}.`);
  checkSubject(name, subject, more);
  if (name === 'reschedule' && values.reset === (values.cron !== undefined))
    throw new UsageError('reschedule needs either --cron or --reset.');
  const ignoredFlags = ignoredFlagsOf(name, tokens, childCommand !== undefined);
  return {
    command: name,
    ...(values.cron !== undefined && { schedule: { cron: values.cron, timeZone: values['time-zone'] } }),
    subject: SUBJECTS[name] === 'PREFIX' ? keyPrefixOf(name, subject) : subject,
    messageId: more[0],
    childCommand,
    cursor: values.cursor,
    handler: values.handler,
    state: values.state,
    // `sql` prints the full migration unless --url is given explicitly
    url: values.url ?? (name === 'sql' ? undefined : environment['INTERLOCK_URL']),
    prefix: values.prefix ?? (environment['INTERLOCK_PREFIX'] || undefined),
    storage: {
      ...(values.schema !== undefined && { schema: values.schema }),
      ...(values.name !== undefined && { name: values.name }),
      ...(values.database !== undefined && { database: values.database }),
      ...(values.collection !== undefined && { collection: values.collection }),
    },
    fence: values.fence === undefined ? undefined : fenceOf(values.fence),
    json: values.json,
    yes: values.yes,
    force: values.force,
    intervalMs: duration('--interval', values.interval, 50),
    forMs: values.for === undefined ? undefined : duration('--for', values.for, 0),
    waitMs: values.wait === undefined ? Infinity : duration('--wait', values.wait, 0),
    ttlMs: values.ttl === undefined ? undefined : duration('--ttl', values.ttl, 20),
    create: values.create,
    port: portOf(values.port),
    write: values.write,
    warnings: ignoredFlags.map((flag) => `${name} ignores --${flag} here; see nestjs-interlock --help.`),
  };
}

function ignoredFlagsOf(command: CommandName, tokens: Parsed['tokens'], hasChildCommand: boolean): Flag[] {
  const given = new Set(tokens.flatMap((token) => (token.kind === 'option' ? [token.name] : [])));
  return [...given].filter((flag) => {
    if (flag === 'for' && hasChildCommand) return true;
    if (flag === 'time-zone' && given.has('reset')) return true;
    const commands = COMMANDS_BY_FLAG[flag];
    return commands !== 'all' && !commands.includes(command);
  });
}

function childCommandOf(args: readonly string[]): string[] | undefined {
  if (!args.includes('--')) return undefined;
  const command = args.slice(args.indexOf('--') + 1);
  // An empty variable in a script must not hold the lock for ever.
  if (!command[0]) throw new UsageError('lock needs a command after --.');
  return command;
}

function fenceOf(text: string): bigint {
  if (/^\d{1,20}$/.test(text)) return BigInt(text);
  throw new UsageError(`--fence is ${show(text)}; use the fencing token that inspect shows.`);
}

function portOf(text: string): number {
  const port = /^\d{1,5}$/.test(text) ? Number(text) : Infinity;
  if (port < 65_536) return port;
  throw new UsageError(`--port is ${show(text)}; use a number from 0 to 65535.`);
}

type Parsed = ReturnType<typeof parseArgs<{ options: typeof OPTIONS; allowPositionals: true; tokens: true }>>;

function parse(args: readonly string[]): Parsed {
  try {
    return parseArgs({ args: withIdsLast(args), options: OPTIONS, allowPositionals: true, tokens: true });
  } catch (error) {
    // The flag may belong to the user's command, for which the parser's advice would be wrong.
    const isUnknown = (error as NodeJS.ErrnoException).code === 'ERR_PARSE_ARGS_UNKNOWN_OPTION';
    if (isUnknown && args.includes('lock') && !args.includes('--'))
      throw new UsageError(
        `${errorMessage(error).split('. ')[0]}; put -- before the command to run, if any.`,
      );
    throw new UsageError(errorMessage(error));
  }
}

/** Moves message IDs that look like options behind `--`. */
function withIdsLast(args: readonly string[]): string[] {
  if (args.includes('--') || !args.some((arg) => TAKES_MESSAGE_ID.has(arg))) return [...args];
  const ids = args.filter((arg) => DASHED_MESSAGE_ID.test(arg));
  return [...args.filter((arg) => !ids.includes(arg)), '--', ...ids];
}

function checkSubject(command: CommandName, subject: string | undefined, more: readonly string[]): void {
  const wanted = SUBJECTS[command];
  if (!wanted && subject !== undefined) throw new UsageError(`${command} takes no arguments.`);
  if (wanted && wanted !== 'PREFIX' && !subject) throw new UsageError(`${command} needs a ${wanted}.`);
  if (STORES_SUBJECT.has(command) && hasUrlPassword(subject ?? ''))
    throw new UsageError(
      `${command} needs a ${wanted}, not a URL with a password; pass the server as --url.`,
    );
  if (TAKES_MESSAGE_ID.has(command)) {
    if (more.length !== 1) throw new UsageError(`${command} needs a QUEUE and one ID.`);
  } else if (more.length > 0)
    throw new UsageError(`${command} takes one ${wanted ?? 'argument'}, not several.`);
}

/** Accepts a trailing `*`, as in a shell glob. Keys never contain one. */
function keyPrefixOf(command: CommandName, subject: string | undefined): string | undefined {
  const prefix = subject?.replace(/\*+$/, '');
  if (!prefix?.includes('*')) return prefix;
  throw new UsageError(
    `${command} takes a key prefix, such as "seat:" or "seat:*", not a pattern like ${show(subject)}.`,
  );
}

function duration(option: string, text: string, minMs: number): number {
  // The module reads a number without a unit as milliseconds, but `flock` and `etcdctl` read it as seconds.
  const amount = Number(text);
  if (Number.isFinite(amount) && amount > 0)
    throw new UsageError(`${option} ${amount} has no unit; write ${amount}s for seconds, or ${amount}ms.`);
  try {
    return durationMs(option, text, { minMs, maxMs: 86_400_000 });
  } catch (error) {
    throw new UsageError(errorMessage(error).replace('a number of milliseconds, or a string', 'a duration'));
  }
}

/** Ends a negative result. A wrong `--prefix` is its most common cause. */
export function underPrefix({ prefix = '' }: Pick<CommandCall, 'prefix'>): string {
  return `under the prefix ${quote(prefix)}`;
}
