import { Lazy } from '../../common/async/lazy.js';
import { afterPartialWrite } from '../../storage/documents/partial-write.js';
import type {
  FieldCondition,
  IndexedChange,
  IndexedCollection,
  IndexedDocument,
  IndexedQuery,
} from '../../spi/indexed-collection.js';
import type { CommandRunner } from './connection/command-runner.js';
import { readLinearizably } from './connection/linearizable-read.js';
import type { MongodbConnection } from './connection/mongodb-connection.js';
import type { WriteReply } from './connection/mongodb-error.js';
import { isInTime } from './expressions.js';
import { provideIndexes } from './provide-indexes.js';

const IMMUTABLE_FIELD = 66;
const OPERATORS = { in: '$in', notIn: '$nin', above: '$gt', atLeast: '$gte', atMost: '$lte' } as const;

type Stored = Readonly<Record<string, string | number | null>> & {
  readonly _id: string;
  readonly version: string;
};

/** Keeps documents in a collection of their own, with `id` as `_id`. Creates the indexes on first use. */
export class MongodbIndexedCollection implements IndexedCollection {
  private readonly runner: Lazy<CommandRunner>;

  constructor(
    private readonly name: string,
    indexes: readonly (readonly string[])[],
    private readonly connection: MongodbConnection,
  ) {
    const keys = indexes.map((fields) => Object.fromEntries(fields.map((field) => [fieldOf(field), 1])));
    this.runner = new Lazy(async () => {
      const runner = connection.runnerFor(name);
      await provideIndexes(runner, keys, connection.creates, (message) => connection.warn(message));
      return runner;
    });
  }

  nowMs(): Promise<number> {
    return this.connection.serverTimeMs();
  }

  async read(ids: readonly string[]): Promise<readonly IndexedDocument[]> {
    if (!this.connection.isReplicated) return this.aggregate([{ $match: { _id: { $in: ids } } }]);
    // Any weaker read can be stale around an election.
    return (await readLinearizably<Stored>(await this.runner.get(), `read ${this.name}`, ids)).map(
      documentOf,
    );
  }

  find({ where, orderBy, offset = 0, limit, omit }: IndexedQuery): Promise<readonly IndexedDocument[]> {
    const conditions = Object.entries(where).map(([field, value]) => [fieldOf(field), conditionOf(value)]);
    const pipeline = [
      { $match: Object.fromEntries(conditions) as object },
      { $sort: { [fieldOf(orderBy)]: 1 } },
      ...(offset > 0 ? [{ $skip: offset }] : []),
      { $limit: limit },
      ...(omit === undefined ? [] : [{ $project: { [fieldOf(omit)]: 0 } }]),
    ];
    return this.aggregate(pipeline);
  }

  /** Sends one command per kind of change, then reads the documents of the changes that were not confirmed. */
  async write(changes: readonly IndexedChange[], notAfterMs?: number): Promise<readonly boolean[]> {
    const runner = await this.runner.get();
    const applied = new Set<IndexedChange>();
    try {
      for (const send of [put, remove])
        for (const change of await send(runner, changes, notAfterMs)) applied.add(change);
      const open = changes.filter((change) => !applied.has(change)).map(({ id }) => id);
      const found = open.length > 0 ? await this.read(open) : [];
      const versions = new Map(found.map(({ id, version }) => [id, version]));
      return changes.map(
        (change) => applied.has(change) || versions.get(change.id) === change.document?.version,
      );
    } catch (error) {
      // Deletions may have been applied without being confirmed.
      throw applied.size > 0 || changes.some(isDeletion) ? afterPartialWrite(error) : error;
    }
  }

  private async aggregate(pipeline: object[]): Promise<IndexedDocument[]> {
    const runner = await this.runner.get();
    return (await runner.aggregate<Stored>(`read ${this.name}`, pipeline, 'local')).map(documentOf);
  }
}

/**
 * The reply counts the matches but does not name them, while it does name failed statements. So a statement whose
 * condition does not hold is made to fail: it attempts to change its own `_id`.
 *
 * @returns the changes whose statements succeeded
 */
async function put(
  runner: CommandRunner,
  changes: readonly IndexedChange[],
  notAfterMs?: number,
): Promise<IndexedChange[]> {
  const own = changes.filter(({ document }) => document);
  if (own.length === 0) return [];
  const updates = own.map(({ id, expected = null, document }) => {
    const isUnchanged = { $eq: [{ $ifNull: ['$version', null] }, { $literal: expected }] };
    const changed = { $mergeObjects: ['$$ROOT', { $literal: fieldsOf(document) }] };
    const next = { $cond: [{ $and: [isUnchanged, isInTime(notAfterMs)] }, changed, { _id: 0 }] };
    return { q: { _id: id }, u: [{ $replaceWith: next }], upsert: true };
  });
  const { writeErrors = [] } = await runner.write<WriteReply>(
    `write to ${runner.namespace}`,
    { update: runner.collection, updates, ordered: false },
    IMMUTABLE_FIELD,
  );
  const failed = new Set(writeErrors.map(({ index }) => index));
  return own.filter((_, index) => !failed.has(index));
}

/** Confirms all deletions or none, because the reply only counts them. */
async function remove(
  runner: CommandRunner,
  changes: readonly IndexedChange[],
  notAfterMs?: number,
): Promise<IndexedChange[]> {
  const own = changes.filter(isDeletion);
  if (own.length === 0) return [];
  const $expr = isInTime(notAfterMs);
  const deletes = own.map(({ id, expected }) => ({ q: { _id: id, version: expected, $expr }, limit: 1 }));
  const command = { delete: runner.collection, deletes, ordered: false };
  const { n } = await runner.write<{ n: number }>(`delete from ${runner.namespace}`, command);
  return n === own.length ? own : [];
}

function isDeletion({ expected, document }: IndexedChange): boolean {
  return !document && expected !== undefined;
}

function documentOf({ _id, ...fields }: Stored): IndexedDocument {
  return { ...fields, id: _id };
}

function fieldsOf(document: IndexedDocument | undefined): object {
  return Object.fromEntries(Object.entries(document ?? {}).filter(([field]) => field !== 'id'));
}

function fieldOf(field: string): string {
  return field === 'id' ? '_id' : field;
}

function conditionOf(condition: string | FieldCondition): string | object {
  if (typeof condition === 'string') return condition;
  const names = Object.keys(condition) as (keyof FieldCondition)[];
  return Object.fromEntries(names.map((name) => [OPERATORS[name], condition[name]]));
}
