/** Acquires and releases many uncontended keys together, for `LockBackend.tryBatch`. */
import type { Clock } from '../../common/time/clock.js';
import { afterPartialWrite } from '../../storage/documents/partial-write.js';
import { isDenied } from '../../spi/backend-error.js';
import { claimOf, failedResult } from '../../spi/contended-batch.js';
import type { BatchEntry, BatchResult, Claim } from '../../spi/lock-backend.js';
import type { MongodbConnection } from './connection/mongodb-connection.js';
import { DUPLICATE_KEY, type WriteReply } from './connection/mongodb-error.js';
import { keysOf, NOW } from './expressions.js';
import * as fastUpdates from './fast-updates.js';
import type { StoredHolder } from './lock-document.js';

const ACQUIRE = 'acquire locks';
const RELEASE = 'release locks';

/** The existing keys of a batch, and the server's time. */
interface Survey {
  readonly now: number;
  readonly locks: readonly { readonly _id: string; readonly isHeld: boolean }[];
}

/** The stored fields that show what a batch has done, including expired holders. */
interface StoredLock {
  readonly _id: string;
  readonly holders: readonly StoredHolder[];
  readonly released?: readonly string[];
}

/** Rejects if the outcome of the entry is unknown. */
export type EntryResult = BatchResult | Promise<never>;

/** The results of the claims that were applied, or may have been. */
type Applied = (readonly [Claim, EntryResult])[];

/**
 * Sends one insert for the new keys, one multi-document update for the other claims, and one for the releases. Such an
 * update costs the server half as much as a statement per key. It reports only how many documents it has changed,
 * though, so a read afterwards finds out which.
 */
export class LockBatches {
  constructor(
    private readonly connection: MongodbConnection,
    private readonly clock: Clock,
    private readonly lockDelayMs: number,
  ) {}

  /**
   * Tries the first entry of each eligible key, and returns one result per entry: `skipped` for those that were not
   * applied. Rejects only if the outcome of every entry is unknown.
   */
  async apply(entries: readonly BatchEntry[], isEligible: (key: string) => boolean): Promise<EntryResult[]> {
    const firsts = new Map<string, BatchEntry>();
    for (const entry of entries) {
      const { key } = claimOf(entry);
      if (!firsts.has(key) && isEligible(key)) firsts.set(key, entry);
    }
    const claimsOf = (type: BatchEntry['type']): Claim[] =>
      [...firsts.values()].filter((entry) => entry.type === type).map(claimOf);
    const [claims, releases] = [claimsOf('claim'), claimsOf('release')];
    const applied = new Map(
      await appliedOf([claims, this.acquire(claims)], [releases, this.release(releases)]),
    );
    const results = entries.map((entry): EntryResult => {
      const claim = claimOf(entry);
      return (firsts.get(claim.key) === entry && applied.get(claim)) || 'skipped';
    });
    // A result is a Promise only if its outcome is unknown. If all are, the whole batch rejects, so that the request
    // limiter learns that the server does not respond.
    if (results.every((result) => result instanceof Promise)) await Promise.all(results);
    return results;
  }

  /**
   * Inserts the keys that have no document yet, and updates those that are free. A multi-document update cannot insert,
   * so a read first tells the two apart. It also returns the server's time, which the new documents need.
   */
  private async acquire(claims: readonly Claim[]): Promise<Applied> {
    if (claims.length === 0) return [];
    const sentAtMs = this.clock.now();
    const [survey] = await this.connection.aggregate<Survey>(ACQUIRE, [
      { $match: { _id: keysOf(claims) } },
      // Yields one document, even if no key exists.
      { $facet: { locks: [{ $project: { isHeld: { $gt: ['$holders', []] } } }] } },
      { $set: { now: NOW } },
    ]);
    if (!survey) return [];
    const isHeld = new Map(survey.locks.map((lock) => [lock._id, lock.isHeld]));
    const missing = claims.filter(({ key }) => !isHeld.has(key));
    const free = claims.filter(({ key }) => isHeld.get(key) === false);
    return appliedOf(
      [missing, this.insert(missing, sentAtMs, survey.now)],
      [free, this.update(free, sentAtMs)],
    );
  }

  /**
   * Acquires new keys by inserting their documents. If another caller has used a key since the read, its document
   * exists by now, so that insert fails and the claim is skipped.
   */
  private async insert(claims: readonly Claim[], sentAtMs: number, nowMs: number): Promise<Applied> {
    if (claims.length === 0) return [];
    const documents = claims.map((claim) => fastUpdates.newDocument(claim, this.lockDelayMs, nowMs));
    const command = { insert: this.connection.collection, documents, ordered: false };
    const { writeErrors = [] } = await this.connection.write<WriteReply>(ACQUIRE, command, DUPLICATE_KEY);
    const failed = new Set(writeErrors.map(({ index }) => index));
    return claims.flatMap((claim, index): Applied =>
      failed.has(index) ? [] : [[claim, { claim, fence: documents[index]!.fence, sentAtMs }]],
    );
  }

  /**
   * Acquires free keys with one update, and reads them back to learn which were granted, with which fencing tokens. A
   * grant can be gone again by then, because its caller has aborted or it was force-released. No caller has seen that
   * grant, so its claim counts as skipped.
   */
  private async update(claims: readonly Claim[], sentAtMs: number): Promise<Applied> {
    if (claims.length === 0) return [];
    const count = await this.connection.updateMany(ACQUIRE, fastUpdates.acquireAll(claims, this.lockDelayMs));
    if (count === 0) return [];
    const after = await this.readBack(ACQUIRE, claims);
    return claims.flatMap((claim): Applied => {
      const holder = holderOf(after, claim);
      return holder ? [[claim, { claim, fence: BigInt(holder.fence), sentAtMs }]] : [];
    });
  }

  /** Releases the claims with one update, and returns the results of those that it has released. */
  private async release(claims: readonly Claim[]): Promise<Applied> {
    if (claims.length === 0) return [];
    const count = await this.connection.updateMany(RELEASE, fastUpdates.releaseAll(claims));
    if (count === 0) return [];
    const released = count === claims.length ? claims : await this.findReleased(claims, count);
    return released.map((claim) => [claim, 'released']);
  }

  /**
   * Finds out which claims an update has released, when it has changed only `count` of their documents.
   *
   * A lease that is gone was either released by the update or lost before it. The document's `released` field tells
   * which, but the next update of the key overwrites it. If fewer or more than `count` releases are on record, all
   * leases that are gone count as released, like a lease that is gone after a release with an unknown outcome.
   */
  private async findReleased(claims: readonly Claim[], count: number): Promise<Claim[]> {
    const after = await this.readBack(RELEASE, claims);
    const gone = claims.filter((claim) => !holderOf(after, claim));
    const recorded = gone.filter(({ key, owner }) => after.get(key)?.released?.includes(owner));
    return recorded.length === count ? recorded : gone;
  }

  /** Reads the locks after an update. That update has been applied, so a failure here means an unknown outcome. */
  private async readBack(what: string, claims: readonly Claim[]): Promise<Map<string, StoredLock>> {
    const keys = claims.map(({ key }) => key);
    try {
      const locks = await this.connection.read<StoredLock>(what, keys, { holders: 1, released: 1 });
      return new Map(locks.map((lock) => [lock._id, lock]));
    } catch (error) {
      throw afterPartialWrite(error);
    }
  }
}

function holderOf(locks: Map<string, StoredLock>, { key, owner }: Claim): StoredHolder | undefined {
  return locks.get(key)?.holders.find((holder) => holder.owner === owner);
}

/**
 * Awaits the commands of a batch, and joins their results. Each command comes with the claims that it carries, so that
 * its failure affects only those claims.
 */
async function appliedOf(...parts: (readonly [readonly Claim[], Promise<Applied>])[]): Promise<Applied> {
  const settled = parts.map(([claims, part]) =>
    part.catch((error: unknown): Applied => {
      // The command had no effect, so its claims count as skipped. They are sent again singly, which reports the error.
      if (isDenied(error)) return [];
      return claims.map((claim) => [claim, failedResult(error)]);
    }),
  );
  return (await Promise.all(settled)).flat();
}
