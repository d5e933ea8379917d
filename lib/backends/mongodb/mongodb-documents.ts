/** Stores versioned documents (format 1) in the lock collection, as `{ _id, version, text }`. */
import { randomUUID } from 'node:crypto';
import { quote } from '../../common/errors/errors.js';
import { BackendError } from '../../spi/backend-error.js';
import type { DocumentCollection, DocumentRequest, DocumentSnapshot } from '../../spi/document-link.js';
import { DOCUMENT_MARK, type ChangeFeed } from './change-feed.js';
import type { MongodbConnection } from './connection/mongodb-connection.js';
import { DUPLICATE_KEY, failureOf } from './connection/mongodb-error.js';
import { NOW } from './expressions.js';

const PAGE = 1_000;

interface Row {
  readonly _id: string;
  readonly version: string;
  readonly text?: string;
  readonly now: number;
}

export function idPrefixOf(collection: string): string {
  return `${DOCUMENT_MARK}${collection}/`;
}

export class MongodbDocuments implements DocumentCollection {
  /** Far below the server's 16 MB, because each write copies the text to the oplog. */
  readonly maxBytes = 1_000_000;
  readonly watch?: (name: string, onChange: () => void) => () => void;
  private readonly prefix: string;

  constructor(
    name: string,
    private readonly connection: MongodbConnection,
    feed: ChangeFeed | undefined,
  ) {
    this.prefix = idPrefixOf(name);
    if (feed) this.watch = (document, onChange) => feed.watch(this.prefix + document, onChange);
  }

  async read(requests: readonly DocumentRequest[]): Promise<DocumentSnapshot> {
    const { connection, prefix } = this;
    if (requests.length === 0) return { nowMs: await connection.serverTimeMs(), documents: [] };
    const ids = requests.map(({ name }) => prefix + name);
    const known = { $literal: requests.map(({ knownVersion }) => knownVersion ?? '') };
    const isKnown = {
      $eq: ['$version', { $arrayElemAt: [known, { $indexOfArray: [{ $literal: ids }, '$_id'] }] }],
    };
    // Requests for the same name may know different versions.
    const text = new Set(ids).size < ids.length ? 1 : { $cond: [isKnown, '$$REMOVE', '$text'] };
    const rows = await connection.readLinearizably<Row>('read documents', ids, {
      version: 1,
      text,
      now: NOW,
    });
    const byId = new Map(rows.map((row) => [row._id, row]));
    const documents = requests.map(({ name, knownVersion }) => {
      const row = byId.get(prefix + name);
      return row && { name, version: row.version, text: row.version === knownVersion ? undefined : row.text };
    });
    return { nowMs: rows[0]?.now ?? (await connection.serverTimeMs()), documents };
  }

  async compareAndSet(
    name: string,
    expected: string | undefined,
    text: string | null,
  ): Promise<string | undefined> {
    const what = `write the document ${quote(name)}`;
    if (text !== null && Buffer.byteLength(text) > this.maxBytes)
      throw new BackendError(`Could not ${what}: it exceeds ${this.maxBytes} bytes.`, 'denied');
    if (text === null && expected === undefined)
      return (await this.read([{ name }])).documents[0] ? undefined : '';
    const version = text === null ? '' : randomUUID();
    try {
      const { n } = await this.connection.write<{ n: number }>(
        what,
        this.commandOf(name, expected, version, text),
      );
      return n > 0 ? version : undefined;
    } catch (error) {
      if (failureOf(error).code === DUPLICATE_KEY) return undefined;
      throw error;
    }
  }

  async *list(prefix: string): AsyncGenerator<readonly string[]> {
    const start = this.prefix + prefix;
    let from: object = { $gte: start };
    for (;;) {
      const pipeline = [
        { $match: { _id: from } },
        { $sort: { _id: 1 } },
        { $limit: PAGE },
        { $project: { _id: 1 } },
      ];
      const rows = await this.connection.aggregate<Pick<Row, '_id'>>('list documents', pipeline);
      const ids = rows.map(({ _id }) => _id).filter((id) => id.startsWith(start));
      yield ids.map((id) => id.slice(this.prefix.length));
      if (ids.length < PAGE) return;
      from = { $gt: ids.at(-1) };
    }
  }

  private commandOf(
    name: string,
    expected: string | undefined,
    version: string,
    text: string | null,
  ): object {
    const { collection } = this.connection;
    const _id = this.prefix + name;
    if (expected === undefined) return { insert: collection, documents: [{ _id, version, text }] };
    const q = { _id, version: expected };
    if (text === null) return { delete: collection, deletes: [{ q, limit: 1 }] };
    return { update: collection, updates: [{ q, u: { $set: { version, text } } }] };
  }
}
