/** Finds the classes of database libraries, among the loaded modules or through a client, and tracks their transactions. */
import { isProxy } from 'node:util/types';
import { LockConfigurationError } from '../../common/errors/errors.js';
import { enableManualTransactions } from '../../core/boundaries/manual-transaction.js';
import { targetOf } from '../../nest/internals/instrumented-providers.js';
import { drizzle } from './adapters/drizzle.js';
import { knex } from './adapters/knex.js';
import { kysely } from './adapters/kysely.js';
import { mikroOrm } from './adapters/mikro-orm.js';
import { mongodb } from './adapters/mongodb.js';
import { mongoose } from './adapters/mongoose.js';
import { nestjsCls } from './adapters/nestjs-cls.js';
import { prisma8 } from './adapters/prisma-8.js';
import { prisma } from './adapters/prisma.js';
import { sequelize } from './adapters/sequelize.js';
import { typeOrm } from './adapters/typeorm.js';
import { classOf, fieldsOf, inheritsFromProxy, isObject } from '../../common/reflection.js';
import { watchLoadedModules } from './loaded-modules.js';
import { copyOfTarget, forwardedClient } from './proxied-clients.js';
import { noteTracked } from './tracking-log.js';
import type { Candidate, Tracking, TransactionLibrary } from './transaction-library.js';

const LIBRARIES = [
  nestjsCls,
  typeOrm,
  mikroOrm,
  prisma,
  prisma8,
  drizzle,
  sequelize,
  knex,
  kysely,
  mongoose,
  mongodb,
];

const SIGNATURE_METHODS = LIBRARIES.flatMap(({ signature }) =>
  'method' in signature ? signature.method : [],
);
const SIGNATURE_FIELDS = LIBRARIES.flatMap(({ signature }) => ('field' in signature ? signature.field : []));
/** The prototypes that have none of those methods. */
const otherClasses = new WeakSet<object>();

/** Reaches `service.db`, `service.db.client` and `service.clients.get(tenant)`. */
const FIELD_DEPTH = 2;

const newModules = watchLoadedModules();

/**
 * Tracks the transactions of a client that `LockModule` cannot find, such as a constant of an ES module or a bundle.
 * The client may be behind a proxy. Call it before the first transaction.
 *
 * @returns the client
 * @throws LockConfigurationError if the object belongs to no library or version that can be tracked
 *
 * @example
 * export const db = trackTransactionsOf(drizzle(url));
 */
export function trackTransactionsOf<Client extends object>(client: Client): Client {
  const tracks = (candidate: Candidate | undefined): boolean =>
    candidate !== undefined && [...trackClients([candidate]).values()].includes('tracked');
  if (tracks(candidateOf(targetOf(client))) || (isProxy(client) && tracks(forwardedClient(client))))
    return client;
  throw new LockConfigurationError(
    'trackTransactionsOf() received no client of a library and version that it can track. Pass a connected client of TypeORM, MikroORM, Prisma, Drizzle, Sequelize, Knex, Kysely, Mongoose or MongoDB, or describe its transactions to trackTransaction().',
  );
}

/**
 * Tracks the libraries that the process has loaded as CommonJS, wherever their clients are. An unsupported version is
 * not reported, because the application may not use it.
 */
export function trackLoadedLibraries(): void {
  for (const { path, module } of newModules())
    for (const library of LIBRARIES)
      if (library.files?.test(path) && library.trackExports?.(module.exports) === 'tracked') enable(library);
}

export function candidateOf(instance: unknown): Candidate {
  return { instance, prototype: isProxy(instance) ? undefined : classOf(instance) };
}

/** Searches the objects and their fields. Returns the libraries that it found, by name. */
export function trackClients(roots: Iterable<Candidate>): Map<string, Tracking> {
  const found = new Map<string, Tracking>();
  const seen = new Set<unknown>();
  let candidates = [...roots];
  for (let depth = 0; candidates.length > 0; depth++) {
    const next: Candidate[] = [];
    for (const candidate of candidates) {
      const identity = candidate.instance ?? candidate.prototype;
      if (seen.has(identity)) continue;
      seen.add(identity);
      if (track(candidate, found)) continue;
      const target = isProxy(candidate.instance) ? copyOfTarget(candidate.instance as object) : undefined;
      if ((target && track(target, found)) || depth === FIELD_DEPTH) continue;
      for (const field of fieldsOf((target ?? candidate).instance))
        if (isObject(field) && !seen.has(field)) next.push(candidateOf(field));
    }
    candidates = next;
  }
  return found;
}

function track(candidate: Candidate, found: Map<string, Tracking>): boolean {
  if (!hasSignature(candidate)) return false;
  for (const library of LIBRARIES) {
    const tracking = library.track(candidate);
    if (!tracking) continue;
    if (tracking === 'tracked') enable(library);
    if (found.get(library.name) !== 'unsupported') found.set(library.name, tracking);
    return true;
  }
  return false;
}

/** A quick test that spares the adapters nearly all objects of an application. A proxy may hide its signature. */
function hasSignature({ prototype, instance }: Candidate): boolean {
  if (
    isObject(instance) &&
    (isProxy(instance) || SIGNATURE_FIELDS.some((name) => Object.hasOwn(instance, name)))
  )
    return true;
  if (!prototype || otherClasses.has(prototype)) return false;
  if (!inheritsFromProxy(prototype) && SIGNATURE_METHODS.some((name) => name in prototype)) return true;
  otherClasses.add(prototype);
  return false;
}

function enable({ name, hasManualForm }: TransactionLibrary): void {
  if (hasManualForm) enableManualTransactions();
  noteTracked(name);
}
