/** Verifies that the server, the collection and the user's privileges can support locks. */
import { randomUUID } from 'node:crypto';
import { BackendError } from '../../../spi/backend-error.js';
import { splitUrl } from '../../shared/connection/connection-string.js';
import type { MongodbSettings } from '../mongodb-settings.js';
import type { CommandRunner } from './command-runner.js';
import { serversOf, urlOf, usesRouters } from './driver-internals.js';
import type { DriverClient } from './driver.js';
import { failureOf, isRejection, isUnauthorized, textOf } from './mongodb-error.js';

export interface Capabilities {
  readonly isReplicated: boolean;
  readonly canWatch: boolean;
}

type Warn = (message: string) => void;

interface Listing<T> {
  readonly cursor: { readonly firstBatch: readonly T[] };
}

interface CollectionInfo {
  readonly type: string;
  readonly options: { readonly capped?: boolean; readonly collation?: object };
}

interface IndexInfo {
  readonly name: string;
  readonly key: object;
  readonly unique?: boolean;
  readonly expireAfterSeconds?: number;
}

const NAMESPACE_NOT_FOUND = 26;
const COLLATED = 'has a collation, under which different keys can be equal';
/** Strings that are equal if a collation ignores case, leading zeros or punctuation. */
const LOOKALIKES = [
  ['a', 'A'],
  ['1', '01'],
  ['a-b', 'ab'],
];

/** @throws BackendError `denied` if only a change of configuration helps, otherwise `unknown`, which is retried */
export async function checkServer(
  runner: CommandRunner,
  { create, changeStream }: MongodbSettings,
  warn: Warn,
): Promise<Capabilities> {
  try {
    const isReplicated = await checkTopology(runner, warn);
    if (!create) await requireCollection(runner);
    const hasTtlIndex = await checkCollection(runner);
    if (!hasTtlIndex) await rejectForeignDocuments(runner);
    await checkWrites(runner);
    if (create && !hasTtlIndex) await createTtlIndex(runner, warn);
    else if (hasTtlIndex === false) warn(missingIndex(runner, 'is missing'));
    return {
      isReplicated,
      canWatch: changeStream && isReplicated && (await checkChangeStream(runner, warn)),
    };
  } catch (error) {
    if (!(error instanceof BackendError) || error.isFinal) throw error;
    if (error.code.startsWith('MONGODB_') || isRejection(failureOf(error))) throw error;
    throw new BackendError(error.message, 'unknown', { cause: error.cause, code: 'BACKEND_UNREACHABLE' });
  }
}

/** Hosting providers print URLs without a database, to which applications add a name that the locks may not get. */
export function unnamedDatabaseError(client: DriverClient, database: string): BackendError | undefined {
  const url = urlOf(client);
  if (database !== 'test' || url === undefined || splitUrl(url).path === '/test') return undefined;
  return new BackendError(
    `The MongoDB URL names no database, which selects "test". Locks there do not exclude those of a process that uses another database. Add the name to the URL, or pass it to mongodb() as database; { database: 'test' } keeps existing locks.`,
    'denied',
    { code: 'MONGODB_DATABASE_UNNAMED' },
  );
}

async function checkTopology(runner: CommandRunner, warn: Warn): Promise<boolean> {
  const [only, ...others] = serversOf(runner.client());
  // The only member of a set is a secondary just until it has elected itself.
  if (only && others.length === 0 && !only.isWritable && only.primary)
    throw unsupported(
      `MongoDB at ${only.address} is not the primary, which is ${only.primary}: remove directConnection, and list the members in the URL.`,
    );
  if (only?.type === 'RSGhost' && others.length === 0)
    throw new BackendError(
      `MongoDB at ${only.address} belongs to a replica set that is not initiated: run rs.initiate().`,
      'unknown',
    );
  if (['local', 'config'].includes(runner.database))
    throw unsupported(`MongoDB reserves the database "${runner.database}" for itself: select another.`);
  await runner.read('respond', { ping: 1 });
  const servers = serversOf(runner.client());
  const primary = servers.find(({ isWritable }) => isWritable);
  if (primary && primary.arbiters.length > 0)
    warn(
      'The MongoDB replica set has an arbiter, which cannot confirm writes, so the loss of one data-bearing member can stop all locks. Replace the arbiter with a secondary.',
    );
  else if (primary?.hosts.length === 2 && primary.passives.length === 0)
    warn(
      'The MongoDB replica set lists only two members, so the loss of either can stop all locks. Add a third member.',
    );
  if (primary && primary.hosts.length > 1 && servers.length === 1)
    warn(
      'mongodb() is connected directly to one member of a replica set, so locks stop working after a failover. Remove directConnection, and list the members in the URL.',
    );
  return primary?.type !== 'Standalone';
}

async function requireCollection(runner: CommandRunner): Promise<void> {
  // This form needs no listCollections privilege.
  const command = {
    listCollections: 1,
    filter: { name: runner.collection },
    nameOnly: true,
    authorizedCollections: true,
  };
  const { cursor } = await runner.read<Listing<unknown>>(`find ${runner.namespace}`, command);
  if (cursor.firstBatch.length > 0) return;
  throw new BackendError(
    `The MongoDB collection ${runner.namespace} does not exist, or the user has no access to it: check the database and collection names, or create it.`,
    'denied',
    { code: 'MONGODB_COLLECTION_MISSING' },
  );
}

/** Checks as much as the user may list. Returns whether the TTL index exists, if that is known. */
async function checkCollection(runner: CommandRunner): Promise<boolean | undefined> {
  const [info] = await list<CollectionInfo>(runner, {
    listCollections: 1,
    filter: { name: runner.collection },
  });
  if (info && info.type !== 'collection') throw unsuitable(runner, `is a ${info.type}`);
  if (info?.options.capped) throw unsuitable(runner, 'is capped, so held locks could be overwritten');
  if (info?.options.collation) throw unsuitable(runner, COLLATED);
  const indexes = await list<IndexInfo>(runner, { listIndexes: runner.collection });
  if (indexes.length === 0) return undefined;
  let hasTtlIndex = false;
  for (const { name, key, unique, expireAfterSeconds } of indexes) {
    if (unique && !('_id' in key))
      throw unsuitable(runner, `has the unique index "${name}", which would reject locks`);
    if (expireAfterSeconds === undefined) continue;
    if (!('deleteAt' in key))
      throw unsuitable(runner, `has the TTL index "${name}", so it seems to belong to other software`);
    hasTtlIndex = true;
  }
  return hasTtlIndex;
}

async function list<T>(runner: CommandRunner, command: object): Promise<readonly T[]> {
  try {
    return (await runner.read<Listing<T>>(`describe ${runner.namespace}`, command)).cursor.firstBatch;
  } catch (error) {
    const failure = failureOf(error);
    if (isUnauthorized(failure) || failure.code === NAMESPACE_NOT_FOUND) return [];
    throw error;
  }
}

/** The TTL index would delete an application's documents that have a `deleteAt` of their own. Reads a sample. */
async function rejectForeignDocuments(runner: CommandRunner): Promise<void> {
  const isForeign = { $nor: [{ _id: { $regex: '^#' } }, { holders: { $type: 'array' } }] };
  const pipeline = [{ $limit: 100 }, { $match: isForeign }, { $project: { _id: 1 } }];
  if ((await runner.aggregate(`read ${runner.namespace}`, pipeline, 'local')).length > 0)
    throw unsuitable(runner, 'contains other documents, which the TTL index could delete');
}

/** Uses every required action once: an upsert needs find, insert and update. */
async function checkWrites(runner: CommandRunner): Promise<void> {
  const { collection, namespace } = runner;
  const query = { _id: `#startup/${randomUUID()}` };
  const update = [{ $set: { deleteAt: '$$NOW', isCollated: { $or: LOOKALIKES.map(($eq) => ({ $eq })) } } }];
  const { value } = await runner
    .write<{ value: { isCollated: boolean } }>(`write to ${namespace}`, {
      findAndModify: collection,
      query,
      update,
      upsert: true,
      new: true,
    })
    .catch((error: unknown) => {
      const failure = failureOf(error);
      // FailedToParse, TypeMismatch, CommandNotSupported, InvalidPipelineOperator, and DocumentDB's "not supported"
      if (![9, 14, 115, 168, 303].includes(Number(failure.code))) throw error;
      throw unsupported(
        `The server does not support update pipelines (${textOf(failure)}): use MongoDB 4.2 or newer.`,
      );
    });
  await runner.write(`delete from ${namespace}`, { delete: collection, deletes: [{ q: query, limit: 1 }] });
  if (value.isCollated) throw unsuitable(runner, COLLATED);
}

export function createIndexesCommand(runner: CommandRunner, indexes: readonly object[]): object {
  // Since MongoDB 4.4 (wire version 9), a build waits for all members by default, even those that are down.
  const hasQuorum = serversOf(runner.client()).some(
    ({ type, maxWireVersion }) => type !== 'Standalone' && maxWireVersion >= 9,
  );
  return { createIndexes: runner.collection, indexes, ...(hasQuorum && { commitQuorum: 'majority' }) };
}

async function createTtlIndex(runner: CommandRunner, warn: Warn): Promise<void> {
  const { namespace } = runner;
  const command = createIndexesCommand(runner, [
    { key: { deleteAt: 1 }, name: 'deleteAt_1', expireAfterSeconds: 0 },
  ]);
  // Locks work without the index, and on a large collection every attempt would time out.
  await runner
    .write(`create the TTL index of ${namespace}`, command)
    .catch((error: Error) =>
      warn(missingIndex(runner, `cannot be created (${textOf(error.cause ?? error)})`)),
    );
}

function missingIndex({ collection, namespace }: CommandRunner, problem: string): string {
  return `The TTL index of ${namespace} ${problem}. Without it, the documents of unused keys are never deleted. Run db.getCollection('${collection}').createIndex({ deleteAt: 1 }, { expireAfterSeconds: 0 }) as an administrator.`;
}

async function checkChangeStream(runner: CommandRunner, warn: Warn): Promise<boolean> {
  // A router holds each event back until all shards have passed its time, which takes seconds. Polling is faster.
  if (usesRouters(runner.client())) return false;
  const consequence = `Cannot watch ${runner.namespace}, so waiters poll and handoff is slower`;
  if (runner.client().options.maxPoolSize === 1) {
    warn(`${consequence}: a change stream would occupy the only connection. Increase maxPoolSize.`);
    return false;
  }
  try {
    await runner.probeChangeStream();
    return true;
  } catch (error) {
    const failure = failureOf(error);
    // ReadConcernMajorityNotEnabled, and two codes for an unsupported stage
    if (!isRejection(failure) && ![148, 40_324, 40_573].includes(Number(failure.code))) throw error;
    warn(
      `${consequence}: ${textOf(failure)}. ${isUnauthorized(failure) ? 'Grant the action changeStream' : 'Enable change streams'}.`,
    );
    return false;
  }
}

function unsupported(message: string): BackendError {
  return new BackendError(message, 'denied', { code: 'MONGODB_UNSUPPORTED' });
}

function unsuitable({ namespace }: CommandRunner, problem: string): BackendError {
  return unsupported(
    `The MongoDB collection ${namespace} ${problem}: give the locks a collection of their own.`,
  );
}
