/** Sends the lock updates and reads to MongoDB, and interprets the responses. */
import { randomUUID } from 'node:crypto';
import { Batcher } from '../../common/async/batcher.js';
import { chunksOf } from '../../common/collections/chunks.js';
import type { Clock } from '../../common/time/clock.js';
import { quote } from '../../common/errors/errors.js';
import { ExpiringSet } from '../../common/collections/expiring-set.js';
import { settledWithin } from '../../common/time/timeouts.js';
import type { BackendError } from '../../spi/backend-error.js';
import type {
  BatchEntry,
  Claim,
  Grant,
  LockSnapshot,
  RenewOutcome,
  HolderId,
} from '../../spi/lock-backend.js';
import type { AdminOperations } from '../shared/connected-backend.js';
import { abandoned } from '../shared/denied-claim.js';
import type { MongodbConnection } from './connection/mongodb-connection.js';
import { DUPLICATE_KEY, failureOf } from './connection/mongodb-error.js';
import * as fastUpdates from './fast-updates.js';
import { LockBatches, type EntryResult } from './lock-batches.js';
import { blockedPosition, leaseOf, snapshotOf, type LockDocument } from './lock-document.js';
import { claimOf } from '../../spi/contended-batch.js';
import * as updates from './lock-updates.js';

/** The number of claims per renewal or heartbeat command. */
const BATCH = 500;
/** The number of documents that one step of a listing examines, unused ones included. */
const PAGE = 5_000;
/** The lowest key character, which excludes versioned documents, and one above the highest. */
const FIRST = '-';
const LAST = '\x7f';
/** The number of waiters that `inspectAll` names. */
const MAX_LISTED_WAITERS = 100;
/** The number of steps per update. */
const MAX_STEPS = 50;
/** How long an update without a response holds back the next one on its key. */
const STALL_MS = 250;
/** A key skips the fast path for at least this long after contention was seen. */
const CONTENDED_MS = 1_000;
const MAX_CONTENDED_KEYS = 10_000;
/** A lock held for longer may well have waiters, whose handoff should not take a second request. */
const MAX_FAST_HOLD_MS = 50;

const UPDATED = { new: true, fields: { abandoned: 0 } };

type Updated = LockDocument & updates.StepResults;

interface Operation {
  readonly verb: 'acquire' | 'release' | 'abandon';
  /** Builds the step for the general case. */
  readonly step: () => updates.LockStep;
  /** Builds a smaller update that applies only without contention. */
  readonly fast?: (() => updates.LockUpdate) | undefined;
}

export class LockStore implements AdminOperations {
  /** By key, while an update is in flight. */
  private readonly batchers = new Map<string, Batcher<Operation, Updated>>();
  /** Affects only speed: a fast update of a contended key changes nothing. */
  private readonly contended = new ExpiringSet(CONTENDED_MS, MAX_CONTENDED_KEYS);
  private readonly batches: LockBatches;

  constructor(
    private readonly connection: MongodbConnection,
    private readonly clock: Clock,
    private readonly lockDelayMs: number,
  ) {
    this.batches = new LockBatches(connection, clock, lockDelayMs);
  }

  /** Returns the document after the claim. */
  async acquire(claim: Claim, channel: string, isQueued: boolean): Promise<LockDocument> {
    const { lockDelayMs } = this;
    const isFast = claim.mode === 'exclusive' && !isQueued;
    const lock = await this.apply(claim.key, {
      verb: 'acquire',
      step: () => updates.acquire(claim, lockDelayMs, channel),
      fast: isFast ? () => fastUpdates.acquire(claim, lockDelayMs) : undefined,
    });
    if (lock.denied.includes(claim.owner)) throw abandoned(claim);
    const isAlone = lock.queue.length === 0 && lock.holders.every(({ owner }) => owner === claim.owner);
    if (isQueued || !isAlone) this.contended.add(claim.key, this.clock.now());
    return lock;
  }

  async release({ claim, sentAtMs }: Grant, lingerMs: number): Promise<boolean> {
    const isBrief = this.clock.now() - sentAtMs <= MAX_FAST_HOLD_MS;
    const isFast = claim.mode === 'exclusive' && lingerMs === 0 && isBrief;
    const { released, queue } = await this.apply(claim.key, {
      verb: 'release',
      step: () => updates.release(claim, Math.ceil(lingerMs)),
      fast: isFast ? () => fastUpdates.release(claim) : undefined,
    });
    if (queue.length > 0) this.contended.add(claim.key, this.clock.now());
    return released.includes(claim.owner);
  }

  async abandon(claim: Claim): Promise<void> {
    await this.apply(claim.key, { verb: 'abandon', step: () => updates.abandon(claim) });
  }

  async tryBatch(entries: readonly BatchEntry[]): Promise<EntryResult[]> {
    const { clock, contended } = this;
    // Batches rely on the counts of their updates.
    if (this.connection.isSharded) return entries.map(() => 'skipped');
    const results = await this.batches.apply(entries, (key) => !contended.has(key, clock.now()));
    // The fast update of a skipped entry would not match either.
    entries.forEach((entry, index) => {
      const { key } = claimOf(entry);
      if (results[index] === 'skipped' && !contended.has(key, clock.now())) contended.add(key, clock.now());
    });
    return results;
  }

  renew(all: readonly Claim[]): Promise<RenewOutcome[]> {
    return inBatches(all, async (claims) => {
      const what = 'renew leases';
      const id = randomUUID();
      const matched = await this.connection.updateMany(what, updates.renew(claims, id));
      if (matched === claims.length && !this.connection.isSharded) return claims.map(() => 'renewed');
      // The server only counts documents, so the leases must be read. Even a deposed primary acknowledges an update
      // that matches nothing, but it cannot serve a linearizable read.
      const locks = await this.read(what, claims, 'readLinearizably');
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
      const what = 'send the heartbeats of waiters';
      const update = updates.heartbeat(claims, timeoutMs);
      if (claims.every(({ key }) => key === claims[0]?.key)) {
        // An update of one document can return it, which saves the read.
        const lock = await this.findAndModify<LockDocument | null>(what, update, UPDATED);
        if (lock) return claims.map((claim) => blockedPosition(lock, claim) === undefined);
      } else await this.connection.updateMany(what, update);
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

  async evict(key: string, only?: HolderId): Promise<string[]> {
    const before = await this.findAndModify<LockDocument | null>(
      `force-release ${quote(key)}`,
      updates.evict(key, only),
      { new: false },
    );
    const owners = before?.holders.map(({ owner }) => owner) ?? [];
    return only ? owners.filter((owner) => owner === only.owner) : owners;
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
    for await (const page of this.pages(prefix)) yield* [...page, undefined];
  }

  /** Finds the end of each page in the index first, so that the server can leave out the unused documents. */
  async *pages(prefix: string): AsyncGenerator<LockSnapshot[], void> {
    const what = 'list the locks';
    const isUsed = { $or: [{ 'holders.0': { $exists: true } }, { 'queue.0': { $exists: true } }] };
    const rest = { $gte: prefix || FIRST, $lt: prefix + LAST };
    for (;;) {
      const [next] = await this.connection.aggregate<{ _id: string }>(what, [
        { $match: { _id: rest } },
        { $sort: { _id: 1 } },
        { $skip: PAGE },
        { $limit: 1 },
        { $project: { _id: 1 } },
      ]);
      const page = await this.connection.aggregate<LockDocument>(what, [
        { $match: { _id: { ...rest, ...(next && { $lt: next._id }) }, ...isUsed } },
        { $project: updates.CURRENT },
      ]);
      yield page.flatMap((lock) => snapshotOf(lock) ?? []);
      if (!next) return;
      rest.$gte = next._id;
    }
  }

  /**
   * Operations of one tick share an update, as do those that arrive while the key is being updated. Concurrent updates
   * of one document would conflict on the server, which retries them in no order and starves some.
   */
  private apply(key: string, operation: Operation): Promise<Updated> {
    let batcher = this.batchers.get(key);
    if (!batcher) {
      batcher = new Batcher({
        send: (operations) => this.send(key, operations),
        deferred: true,
        batchSize: () => MAX_STEPS,
        onIdle: () => this.batchers.delete(key),
      });
      this.batchers.set(key, batcher);
    }
    return batcher.add(operation);
  }

  private async send(key: string, operations: readonly Operation[]): Promise<Promise<Updated>[]> {
    const updated = this.update(key, operations);
    await settledWithin(this.clock, STALL_MS, updated);
    return operations.map(() => updated);
  }

  private async update(key: string, operations: readonly Operation[]): Promise<Updated> {
    const what = `${[...new Set(operations.map(({ verb }) => verb))].join(' or ')} ${quote(key)}`;
    const fast = operations.length === 1 ? operations[0]?.fast : undefined;
    if (fast && !this.contended.has(key, this.clock.now())) {
      const updated = await this.findAndModify<Updated | null>(what, fast(), UPDATED).catch(ignoreDuplicate);
      if (updated) return updated;
    }
    const steps = operations.map(({ step }) => step());
    const mayUnblock = operations.some(({ verb }) => verb !== 'acquire');
    return this.findAndModify<Updated>(what, updates.combine(key, steps, mayUnblock), UPDATED);
  }

  private async read(
    what: string,
    wanted: readonly { key: string }[],
    method: 'read' | 'readLinearizably' = 'read',
  ): Promise<(LockDocument | undefined)[]> {
    const keys = wanted.map(({ key }) => key);
    const locks = await this.connection[method]<LockDocument>(what, keys, updates.CURRENT);
    const byKey = new Map(locks.map((lock) => [lock._id, lock]));
    return keys.map((key) => byKey.get(key));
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

/** An upsert whose filter rejects the existing document fails with a duplicate key. */
function ignoreDuplicate(error: BackendError): null {
  if (error.certainty === 'denied' && failureOf(error).code === DUPLICATE_KEY) return null;
  throw error;
}

async function inBatches<T>(
  claims: readonly Claim[],
  send: (batch: readonly Claim[]) => Promise<T[]>,
): Promise<T[]> {
  return (await Promise.all(chunksOf(claims, BATCH).map(send))).flat();
}
