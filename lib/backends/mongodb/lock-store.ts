/** Sends the lock updates and reads to MongoDB, and interprets the responses. */
import { randomUUID } from 'node:crypto';
import { Batcher } from '../../common/batcher.js';
import { chunksOf } from '../../common/chunks.js';
import type { Clock } from '../../common/clock.js';
import { quote } from '../../common/errors.js';
import { settledWithin } from '../../common/timeouts.js';
import type { Claim, LockSnapshot, RenewOutcome } from '../../spi/lock-backend.js';
import type { AdminOperations } from '../shared/connected-backend.js';
import { abandoned } from '../shared/denied-claim.js';
import type { ReadConcern } from './connection/command-runner.js';
import type { MongodbConnection } from './connection/mongodb-connection.js';
import { blockedPosition, leaseOf, snapshotOf, type LockDocument } from './lock-document.js';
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

type Updated = LockDocument & updates.StepResults;

export class LockStore implements AdminOperations {
  /** By key, while an update is in flight. */
  private readonly batchers = new Map<string, Batcher<updates.LockStep, Updated>>();

  constructor(
    private readonly connection: MongodbConnection,
    private readonly clock: Clock,
  ) {}

  /** Returns the document after the claim. */
  async acquire(claim: Claim, lockDelayMs: number, channel: string): Promise<LockDocument> {
    const lock = await this.apply(claim.key, updates.acquire(claim, lockDelayMs, channel));
    if (lock.denied.includes(claim.owner)) throw abandoned(claim);
    return lock;
  }

  async release(claim: Claim, lingerMs: number): Promise<boolean> {
    const { released } = await this.apply(claim.key, updates.release(claim, Math.ceil(lingerMs)));
    return released.includes(claim.owner);
  }

  async abandon(claim: Claim): Promise<void> {
    await this.apply(claim.key, updates.abandon(claim));
  }

  renew(all: readonly Claim[]): Promise<RenewOutcome[]> {
    return inBatches(all, async (claims) => {
      const what = 'renew leases';
      const id = randomUUID();
      const matched = await this.updateMany(what, updates.renew(claims, id));
      if (matched === claims.length) return claims.map(() => 'renewed');
      // The server only counts documents, so the leases must be read. Even a deposed primary acknowledges an update
      // that matches nothing, but it cannot serve a linearizable read.
      const locks = await this.read(what, claims, 'linearizable');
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
      await this.updateMany('send the heartbeats of waiters', updates.heartbeat(claims, timeoutMs));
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
   * Steps that arrive while the key is being updated share the next update. Concurrent updates of one document would
   * conflict on the server, which retries them in no order and starves some.
   */
  private apply(key: string, step: updates.LockStep): Promise<Updated> {
    let batcher = this.batchers.get(key);
    if (!batcher) {
      batcher = new Batcher({
        send: (steps) => this.sendSteps(key, steps),
        batchSize: () => MAX_STEPS,
        onIdle: () => this.batchers.delete(key),
      });
      this.batchers.set(key, batcher);
    }
    return batcher.add(step);
  }

  private async sendSteps(key: string, steps: readonly updates.LockStep[]): Promise<Promise<Updated>[]> {
    const what = `${[...new Set(steps.map(({ verb }) => verb))].join(' or ')} ${quote(key)}`;
    const updated = this.findAndModify<Updated>(what, updates.combine(key, steps), {
      new: true,
      fields: { abandoned: 0 },
    });
    await settledWithin(this.clock, STALL_MS, updated);
    return steps.map(() => updated);
  }

  /** Reads the primary's latest data. A majority read could miss acknowledged writes just after an election. */
  private async read(
    what: string,
    wanted: readonly { key: string }[],
    concern: ReadConcern = 'local',
  ): Promise<(LockDocument | undefined)[]> {
    const keys = wanted.map(({ key }) => key);
    const pipeline = [{ $match: { _id: { $in: keys } } }, { $project: updates.CURRENT }];
    const locks = await this.connection.aggregate<LockDocument>(what, pipeline, concern);
    const byKey = new Map(locks.map((lock) => [lock._id, lock]));
    return keys.map((key) => byKey.get(key));
  }

  /** Returns the number of matched documents. */
  private async updateMany(what: string, { query, update }: updates.LockUpdate): Promise<number> {
    const command = { update: this.connection.collection, updates: [{ q: query, u: update, multi: true }] };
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
