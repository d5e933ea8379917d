import type { MongodbServer } from '../servers/mongodb-server.js';

/** The stored state of a key. Times are in Unix milliseconds. */
export interface StoredLock {
  readonly _id: string;
  readonly holders?: readonly { owner: string; fence: number; expiresAt: number; freeAt: number }[];
  readonly queue?: readonly { owner: string; expiresAt: number }[];
  readonly abandoned?: readonly { owner: string; expiresAt: number }[];
  readonly fence?: number;
  readonly deleteAt?: Date;
}

/**
 * Lists the lock documents that have a live holder or waiter, or that the TTL index would never delete. Last fencing
 * tokens, tombstones and expired entries are documented to remain until then.
 */
export async function mongodbLeftovers(server: MongodbServer, collection?: string): Promise<string[]> {
  const isLive = { $gt: Date.now() };
  const filter = {
    _id: { $regex: '^[^#]' },
    $or: [
      { 'holders.freeAt': isLive },
      { 'queue.expiresAt': isLive },
      { deleteAt: { $not: { $type: 'date' } } },
    ],
  };
  const documents = await server
    .collection(collection)
    .aggregate([{ $match: filter }])
    .toArray();
  return documents.map((document) => JSON.stringify(document));
}
