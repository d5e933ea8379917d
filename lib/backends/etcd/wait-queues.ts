/** The etcd transactions that join, read and leave wait queues. */
import type { Claim } from '../../spi/lock-backend.js';
import type { EtcdClient } from './client/etcd-client.js';
import { EtcdFailure } from './client/etcd-failure.js';
import type { Compare, KeyValue, Operation, Outcome, RangeRequest } from './client/messages.js';
import { TxnBatcher } from './client/txn-batcher.js';
import { EntryNames, queueOf, unchanged, valueOf, type Entry, type Timed } from './entry.js';
import type { ProcessEpochKey } from './process-epoch-key.js';
import type { Lease } from './lease.js';

/** The relevant entries of a queue at one revision, in FIFO order. */
export interface QueueView {
  readonly waitQueue: readonly Entry[];
  readonly revision: bigint;
  /** Whether `waitQueue` includes every entry ahead of the claim that has read it. */
  readonly isComplete: boolean;
  /** Whether this request has created the claim's entry. */
  readonly isNew: boolean;
  /** The length of the whole queue, if known. */
  readonly count?: number | undefined;
}

export class WaitQueues {
  readonly batcher = new TxnBatcher();
  /** Consecutive claims, on any key, that found an empty queue. */
  private foundEmpty = 0;
  /** Whether the last queue that was read, of any key, had at most `SHORT_QUEUE` entries. */
  private wasShort = true;

  constructor(
    readonly client: EtcdClient,
    readonly names: EntryNames,
    private readonly epochKey: ProcessEpochKey,
  ) {}

  /**
   * Joins and reads a queue in one transaction. After several uncontended claims it skips the read, and joins on the
   * condition that the queue is empty.
   *
   * @param onlyIfEmpty whether to join only an empty queue; one that has entries is then just read
   * @param leaving an entry to delete in the same transaction
   * @returns undefined if the caller must retry, because the epoch, `leaving` or the queue was not as expected
   */
  async join(
    claim: Claim,
    name: string,
    lease: Lease,
    onlyIfEmpty: boolean,
    leaving?: Entry,
  ): Promise<QueueView | undefined> {
    const expectsEmpty = !leaving && this.foundEmpty >= EMPTY_IN_A_ROW;
    const needsEmpty = onlyIfEmpty || expectsEmpty;
    // A failed transaction normally reads why it has failed. One that expects an empty queue or deletes `leaving`
    // rarely fails, so it saves those reads and leaves them to the caller's retry.
    const readsOnFailure = !expectsEmpty && !leaving;
    const { key, rangeEnd } = this.names.rangeOf(claim.key);
    // An entry with a lease of its own is marked `lasting`, which means that it is held and not yet released.
    const timed: Timed | undefined = lease.isShared ? undefined : 'lasting';
    const epoch = this.epochKey.revision;
    const compare: Compare[] = [
      this.epochKey.condition,
      // A range comparison: the queue has no entry other than `leaving`.
      needsEmpty
        ? { key, rangeEnd, target: 'CREATE', createRevision: leaving?.created.toString() ?? ABSENT }
        : { key: name, target: 'CREATE', createRevision: ABSENT },
    ];
    const writes: Operation[] = [
      { requestPut: { key: name, value: valueOf(claim, claim.ttlMs, timed), lease: lease.id } },
    ];
    if (leaving) {
      compare.unshift(unchanged(leaving));
      writes.push({ requestDeleteRange: { key: leaving.name } });
    }
    const { succeeded, header, responses } = await this.client.txn({
      compare,
      success: needsEmpty
        ? writes
        : [...writes, ...this.readOperations(claim, undefined, leaving && this.wasShort)],
      failure: readsOnFailure ? this.diagnosticReads(claim.key, name) : [],
    });
    const { revision } = header;
    // The claim is alone if the queue had to be empty, or if the read after the writes has counted only its entry.
    const isAlone = succeeded && (needsEmpty || responses[writes.length]?.responseRange?.count === '1');
    this.foundEmpty = isAlone ? this.foundEmpty + 1 : 0;
    if (isAlone) {
      const created = BigInt(revision);
      const { owner, mode, take, of, ttlMs } = claim;
      const own = { name, owner, created, modified: revision, lease: lease.id, mode, take, of, ttlMs, timed };
      return { waitQueue: [own], revision: created, isComplete: true, isNew: true, count: 1 };
    }
    if (succeeded)
      return this.viewOf(claim.key, revision, responses.slice(writes.length), true).catch(rethrowAsUnknown);
    if (!readsOnFailure) return undefined;
    const [epochKey, own] = responses.map((one) => one.responseRange?.kvs[0]);
    // Every join is conditional on the revision of this process's epoch key, which advances to invalidate delayed
    // requests. A different revision therefore explains the failure.
    const isChanged = epochKey?.modRevision !== this.epochKey.revision;
    this.epochKey.observe(epochKey, epoch);
    // If the claim's entry exists, an earlier request has created it and its response was lost, so the claim has
    // joined. Without one, the caller must retry, unless it wanted only an empty queue and the epoch is unchanged.
    if (!own && (isChanged || !onlyIfEmpty)) return undefined;
    return this.viewOf(claim.key, revision, responses.slice(2), false);
  }

  /** Reads the queue up to an existing entry. */
  async readUpTo(claim: Claim, own: Pick<Entry, 'created'>): Promise<QueueView> {
    const response = await this.client.txn({ success: this.readOperations(claim, String(own.created)) });
    return this.viewOf(claim.key, response.header.revision, response.responses, false);
  }

  async all(key: string): Promise<Entry[]> {
    return queueOf((await this.client.call('KV/Range', this.names.rangeOf(key))).kvs);
  }

  async read({ key, owner }: Claim): Promise<Entry | undefined> {
    return (await this.all(key)).find((entry) => entry.owner === owner);
  }

  /**
   * Returns whether the entry was deleted.
   *
   * @param lease requires the entry to be in this lease, because another process may have adopted the lock
   */
  async remove(entry: EntryRef, lease?: string): Promise<boolean> {
    const { responses } = await this.client.txn({
      compare: same(entry, lease),
      success: [{ requestDeleteRange: { key: entry.name } }],
    });
    return responses[0]?.responseDeleteRange?.deleted === '1';
  }

  /**
   * Deletes an entry unless it has moved to another lease. It first tries with one comparison, that the entry is
   * unchanged, because each comparison costs the server a read. Only if that fails does it use the two of `remove`.
   */
  async removeOwn(entry: Entry): Promise<boolean> {
    return (await this.removeIfUnchanged(entry)) || this.remove(entry, entry.lease);
  }

  async removeIfUnchanged(entry: Entry): Promise<boolean> {
    const { succeeded } = await this.client.txn({
      compare: [unchanged(entry)],
      success: [{ requestDeleteRange: { key: entry.name } }],
    });
    return succeeded;
  }

  /** Triggers the entry's watchers. Returns the new revision, or undefined if the entry is gone. */
  async touch(entry: Entry): Promise<string | undefined> {
    const requestPut = { key: entry.name, ignoreValue: true, ignoreLease: true };
    const { succeeded, header } = await this.client.txn({ compare: same(entry), success: [{ requestPut }] });
    return succeeded ? header.revision : undefined;
  }

  /** Moves an entry to another lease, keeping its position and fencing token. Undefined if it has changed. */
  async move(entry: Entry, lease: Lease, ttlMs: number, timed?: Timed): Promise<Entry | undefined> {
    const { name } = entry;
    const value = valueOf(entry, ttlMs, timed);
    const { succeeded, header } = await this.client.txn({
      compare: [unchanged(entry)],
      success: [{ requestPut: { key: name, value, lease: lease.id } }],
    });
    return succeeded ? { ...entry, ttlMs, timed, lease: lease.id, modified: header.revision } : undefined;
  }

  /** Reads the possible causes of a failed join: the epoch key, the claim's entry and the queue. */
  private diagnosticReads(key: string, name: string): Operation[] {
    const ranges = [{ key: this.epochKey.name }, { key: name }, this.names.rangeOf(key)];
    return ranges.map((requestRange) => ({ requestRange }));
  }

  /**
   * Returns the reads with which a claim finds its position. An exclusive claim needs only the head of the queue and
   * its own nearest predecessors; any other reads the whole queue.
   *
   * @param until the reader's creation revision; default: the latest
   * @param isShort whether to omit the read of the head, which is probably among those predecessors
   */
  private readOperations(claim: Claim, until?: string, isShort = false): Operation[] {
    const { key, rangeEnd } = this.names.rangeOf(claim.key);
    const part = (sortOrder?: RangeRequest['sortOrder'], limit?: number, latest?: string): Operation => ({
      requestRange: { key, rangeEnd, sortTarget: 'CREATE', sortOrder, limit, maxCreateRevision: latest },
    });
    if (claim.mode !== 'exclusive') return [part()];
    const before = part('DESCEND', SHORT_QUEUE, until);
    return isShort ? [before] : [before, part('ASCEND', 1)];
  }

  /** Merges the reads of a transaction into one view. If they show too little, it reads the whole queue instead. */
  private async viewOf(
    key: string,
    revision: string,
    outcomes: readonly Outcome[],
    isNew: boolean,
  ): Promise<QueueView> {
    const ranges = outcomes.flatMap(({ responseRange }) => responseRange ?? []);
    const kvs = new Map<string, KeyValue>();
    for (const range of ranges) for (const one of range.kvs) kvs.set(one.key, one);
    const waitQueue = queueOf([...kvs.values()]);
    const isComplete = ranges[0]?.more === false;
    this.wasShort = isComplete && kvs.size <= SHORT_QUEUE;
    // Keys without a lease are no queue entries, but count towards the limit of a read, and so can displace the claim's
    // predecessors from it.
    const mayLackPredecessors = waitQueue.length < kvs.size;
    const lacksHead = ranges.length === 1;
    if (!isComplete && (lacksHead || mayLackPredecessors)) {
      const response = await this.client.txn({ success: [{ requestRange: this.names.rangeOf(key) }] });
      return { ...(await this.viewOf(key, response.header.revision, response.responses, false)), isNew };
    }
    const count = isNew && ranges[0] ? Number(ranges[0].count) : undefined;
    return { waitQueue, revision: BigInt(revision), isComplete, isNew, count };
  }
}

/** The number of entries that an exclusive claim reads. Most queues are shorter. */
export const SHORT_QUEUE = 8;
/**
 * After this many claims in a row have found an empty queue, the next one expects that too. A wrong guess costs an
 * extra request, which is as much as three or four correct guesses save.
 */
const EMPTY_IN_A_ROW = 8;
/** The creation revision of a missing key. */
const ABSENT = '0';

/**
 * Rethrows an error as one with an unknown outcome. It is used when a join has created its entry, but the read after it
 * has failed. Reporting a denial would wrongly say that nothing is left on the server.
 */
function rethrowAsUnknown(error: unknown): never {
  const { message, shouldFailOver } = EtcdFailure.of(error);
  throw new EtcdFailure(message, false, shouldFailOver);
}

/** Without `created`, matches any entry of that name. */
type EntryRef = Pick<Entry, 'name'> & Partial<Pick<Entry, 'created'>>;

/** The conditions that the entry has not been recreated or moved to another lease. */
function same({ name: key, created }: EntryRef, lease?: string): Compare[] {
  const all: Compare[] = [];
  if (created !== undefined) all.push({ key, target: 'CREATE', createRevision: String(created) });
  if (lease !== undefined) all.push({ key, target: 'LEASE', lease });
  return all;
}
