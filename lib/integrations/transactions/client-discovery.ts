/** Finds the clients of database libraries, and tracks their transactions. */
import { isProxy } from 'node:util/types';
import { LockConfigurationError } from '../../common/errors.js';
import { enableManualTransactions } from '../../core/boundaries/transaction-tracking.js';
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
import { classOf, fieldsOf, isObject } from '../../common/reflection.js';
import type { Candidate, Tracking } from './transaction-library.js';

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

/** Reaches `service.db`, `service.db.client` and `service.clients.get(tenant)`. */
const FIELD_DEPTH = 2;

/**
 * Tracks the transactions of a client that is neither a provider nor a field of one at startup, such as a module's
 * constant or a client per tenant. Call it before the first transaction.
 *
 * @returns the client
 * @throws LockConfigurationError if the object belongs to no library or version that can be tracked
 *
 * @example
 * export const db = trackTransactionsOf(drizzle(url));
 */
export function trackTransactionsOf<Client extends object>(client: Client): Client {
  const found = trackClients([{ prototype: classOf(client), instance: targetOf(client) }]);
  if ([...found.values()].includes('tracked')) return client;
  throw new LockConfigurationError(
    'trackTransactionsOf() received no client of a library and version that it can track. Pass a connected client of TypeORM, MikroORM, Prisma, Drizzle, Sequelize, Knex, Kysely, Mongoose or MongoDB, or describe its transactions to trackTransaction().',
  );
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
      if (track(candidate, found) || depth === FIELD_DEPTH) continue;
      for (const instance of fieldsOf(candidate.instance))
        if (isObject(instance))
          next.push({ instance, prototype: isProxy(instance) ? undefined : classOf(instance) });
    }
    candidates = next;
  }
  return found;
}

function track(candidate: Candidate, found: Map<string, Tracking>): boolean {
  for (const library of LIBRARIES) {
    const tracking = library.track(candidate);
    if (!tracking) continue;
    if (library.hasManualForm) enableManualTransactions();
    if (found.get(library.name) !== 'unsupported') found.set(library.name, tracking);
    return true;
  }
  return false;
}
