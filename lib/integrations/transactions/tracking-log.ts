/** Logs which libraries are tracked and which are not. The state is per process, as the wrapped classes are. */
import { callerContext } from '../../core/boundaries/caller-context.js';
import { nestLogSink } from '../../nest/logging/log-sink.js';
import { onDriverBegin } from './drivers.js';
import { WarnOnce } from '../../common/errors/warn-once.js';

/** The libraries, their folders in a stack trace, and the usual name of their client. */
const LIBRARY_FRAMES = [
  ['MikroORM', '@mikro-orm', 'orm'],
  ['Prisma', '@prisma', 'prisma'],
  ['Drizzle', 'drizzle-orm', 'db'],
  ['TypeORM', 'typeorm', 'dataSource'],
  ['Sequelize', 'sequelize', 'sequelize'],
  ['Kysely', 'kysely', 'db'],
  ['Knex', 'knex', 'knex'],
] as const;

/** A stack trace is costly for code that uses the driver directly, so after this many, only one in this many is read. */
const SAMPLE_SIZE = 100;

const tracked = new Set<string>();
const warned = new WarnOnce();
let hasAnnounced = false;
let untrackedBegins = 0;

/** Records a tracked library, and names it in the log if the startup line has been written without it. */
export function noteTracked(library: string): void {
  if (hasAnnounced && !tracked.has(library))
    nestLogSink('LockModule').log(`The transactions of ${library} are tracked from now on.`);
  tracked.add(library);
}

/** Returns all tracked libraries for the startup line, beginning with those of the application's own clients. */
export function announceLibraries(ofClients: readonly string[]): string[] {
  hasAnnounced = true;
  return [...new Set([...ofClients, ...tracked])];
}

/** From now on, warns once of each library that begins a transaction although none of its classes has been found. */
export function warnOfUntrackedLibraries(): void {
  onDriverBegin(checkBegin);
}

function checkBegin(): void {
  const context = callerContext();
  if (context?.opening || context?.transactions.some(({ isOpen }) => isOpen)) return;
  if (++untrackedBegins > SAMPLE_SIZE && untrackedBegins % SAMPLE_SIZE !== 0) return;
  const stack = String(new Error().stack).replaceAll('\\', '/');
  const [library, , client] =
    LIBRARY_FRAMES.find(([, folder]) => stack.includes(`/node_modules/${folder}/`)) ?? [];
  if (library === undefined || tracked.has(library) || !warned.markIfNew(library)) return;
  nestLogSink('LockModule').warn(
    `${library} began a transaction on a client that LockModule has not found, so a lock inside it is released before the commit. Add trackTransactionsOf(${client}) where you create the client.`,
  );
}
