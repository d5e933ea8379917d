/** Sends the lock updates and reads to MongoDB, and interprets the responses. */
import { randomUUID } from 'node:crypto';
import { chunksOf } from '../../common/chunks.js';
import { quote } from '../../common/errors.js';
import type { Claim, LockSnapshot, RenewOutcome } from '../../spi/lock-backend.js';
import type { AdminOperations } from '../shared/consensus-backend.js';
import { abandoned } from '../shared/denied-claim.js';
import type { MongodbConnection } from './connection/mongodb-connection.js';
import { blockedPosition, leaseOf, snapshotOf, type LockDocument } from './lock-document.js';
import * as updates from './lock-updates.js';

/** The number of claims per renewal or heartbeat command. */
const BATCH = 500;
/** The number of documents that one step of a listing examines, unused ones included. */
const PAGE = 2_000;
/** The lowest key character, which excludes versioned documents, and one above the highest. */
const FIRST = '-';
const LAST = '\x7f';
/** The number of waiters that `inspectAll` names. */
const MAX_LISTED_WAITERS = 100;

export class LockStore implements AdminOperations {
  constructor(private readonly connection: MongodbConnection) {}

  /** Returns the document after the claim. */
  async acquire(claim: Claim, lockDelayMs: number, channel: string): Promise<LockDocument> {
    const fields = { now: 1, holders: 1, queue: 1, abandoned: { $elemMatch: { owner: claim.owner } } };
    const lock = await this.findAndModify<LockDocument & { abandoned?: unknown }>(
      `acquire ${quote(claim.key)}`,
      updates.acquire(claim, lockDelayMs, channel),
      { new: true, fields },
    );
    if (lock.abandoned) throw abandoned(claim);
    return lock;
  }

  async release(claim: Claim, lingerMs: number): Promise<boolean> {
    return (
      (await this.update(`release ${quote(claim.key)}`, updates.release(claim, Math.ceil(lingerMs)))) > 0
    );
  }

  async abandon(claim: Claim): Promise<void> {
    await this.update(`abandon ${quote(claim.key)}`, updates.abandon(claim));
  }

  renew(all: readonly Claim[]): Promise<RenewOutcome[]> {
    return inBatches(all, async (claims) => {
      const what = 'renew leases';
      const id = randomUUID();
      const matched = await this.update(what, updates.renew(claims, id), claims.length > 1);
      if (matched === claims.length || matched === 0)
        return claims.map(() => (matched > 0 ? 'renewed' : 'gone'));
      // The server only counts documents, so the leases must be read.
      const locks = await this.read(what, claims);
      return claims.map(({ owner }, index) => {
        const lock = locks[index];
        const lease = lock && leaseOf(lock, owner);
        if (!lease) return 'gone';
        return lease.renewal === id ? 'renewed' : 'unknown';
      });
    });
  }

  /** Returns, for each claim, whether it should be retried. */
  heartbeat(all: readonly Claim[], timeoutMs: number): Promise<boolean[]> {
    return inBatches(all, async (claims) => {
      await this.update(
        'send the heartbeats of waiters',
        updates.heartbeat(claims, timeoutMs),
        claims.length > 1,
      );
      return (await this.positions(claims)).map((position) => position === undefined);
    });
  }

  /** Returns the {@link blockedPosition} of each claim. */
  async positions(claims: readonly Claim[]): Promise<(number | undefined)[]> {
    const locks = await this.read('read wait queues', claims);
    return claims.map((claim, index) => blockedPosition(locks[index], claim));
  }

  async reserve(claim: Claim, count: number): Promise<bigint | undefined> {
    const what = `reserve fencing tokens of ${quote(claim.key)}`;
    const lock = await this.findAndModify<{ fence: number } | null>(what, updates.reserve(claim, count), {
      new: true,
      fields: { fence: 1 },
    });
    return lock ? BigInt(lock.fence - count + 1) : undefined;
  }

  async evict(key: string): Promise<string[]> {
    const before = await this.findAndModify<LockDocument | null>(
      `force-release ${quote(key)}`,
      updates.evict(key),
      { new: false },
    );
    return before?.holders.map(({ owner }) => owner) ?? [];
  }

  async inspect(key: string): Promise<LockSnapshot | null> {
    const [lock] = await this.read(`inspect ${quote(key)}`, [{ key }]);
    return lock ? snapshotOf(lock) : null;
  }

  async inspectAll(keys: readonly string[]): Promise<(LockSnapshot | null)[]> {
    const locks = await this.read(
      'inspect locks',
      keys.map((key) => ({ key })),
    );
    return locks.map((lock) => {
      const snapshot = lock && snapshotOf(lock);
      return snapshot
        ? { ...snapshot, line: lock.queue.slice(0, MAX_LISTED_WAITERS).map(({ owner }) => owner) }
        : null;
    });
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined, void> {
    let from: object = { $gte: prefix || FIRST };
    for (;;) {
      const page = await this.connection.aggregate<LockDocument>('list the locks', [
        { $match: { _id: { ...from, $lt: prefix + LAST } } },
        { $sort: { _id: 1 } },
        { $limit: PAGE },
        { $project: updates.CURRENT },
      ]);
      yield* page.flatMap((lock) => snapshotOf(lock) ?? []);
      if (page.length < PAGE) return;
      from = { $gt: page.at(-1)?._id };
      yield undefined;
    }
  }

  /** Reads the primary's latest data. A majority read could miss acknowledged writes just after an election. */
  private async read(
    what: string,
    wanted: readonly { key: string }[],
  ): Promise<(LockDocument | undefined)[]> {
    const keys = wanted.map(({ key }) => key);
    const pipeline = [{ $match: { _id: { $in: keys } } }, { $project: updates.CURRENT }];
    const locks = await this.connection.aggregate<LockDocument>(what, pipeline, 'local');
    const byKey = new Map(locks.map((lock) => [lock._id, lock]));
    return keys.map((key) => byKey.get(key));
  }

  /** Returns the number of matched documents. */
  private async update(
    what: string,
    { query, update, upsert }: updates.LockUpdate,
    multi = false,
  ): Promise<number> {
    const command = {
      update: this.connection.collection,
      updates: [{ q: query, u: update, upsert: upsert ?? false, multi }],
    };
    return (await this.connection.write<{ n: number }>(what, command)).n;
  }

  private async findAndModify<T>(
    what: string,
    update: updates.LockUpdate,
    result: { new: boolean; fields?: object },
  ): Promise<T> {
    const command = { findAndModify: this.connection.collection, ...update, ...result };
    return (await this.connection.write<{ value: T }>(what, command)).value;
  }
}

async function inBatches<T>(
  claims: readonly Claim[],
  send: (batch: readonly Claim[]) => Promise<T[]>,
): Promise<T[]> {
  return (await Promise.all(chunksOf(claims, BATCH).map(send))).flat();
}
