import type { Claim } from '../../spi/lock-backend.js';
import type { EtcdClient } from './client/etcd-client.js';
import { EtcdFailure } from './client/etcd-failure.js';
import type { Compare, KeyValue, Operation, Outcome, RangeRequest } from './client/messages.js';
import { TxnBatcher } from './client/txn-batcher.js';
import { EntryNames, queueOf, unchanged, valueOf, type Entry, type Timed } from './entry.js';
import type { ProcessEpochKey } from './process-epoch-key.js';
import type { Lease } from './lease.js';

/** A line as it was at one revision: whoever is of interest, first come first. */
export interface QueueView {
  readonly waitQueue: readonly Entry[];
  readonly revision: bigint;
  /** Nobody is left out who is before whoever looks. */
  readonly isComplete: boolean;
  /** The claim joined it in this step. */
  readonly isNew: boolean;
  /** How many are in it, where all were counted. */
  readonly count?: number | undefined;
}

/** The lines of all keys, and single steps on them. */
export class WaitQueues {
  readonly batcher = new TxnBatcher();
  /** How many claims in a row, of whichever keys, met nobody. */
  private foundEmpty = 0;
  /** Whether the latest line that was read was a short one. */
  private wasShort = true;

  constructor(
    readonly client: EtcdClient,
    readonly names: EntryNames,
    private readonly epochKey: ProcessEpochKey,
  ) {}

  /**
   * Joins the line of a key, and looks at it, in one step. Where nobody is in it there is nothing to look at: a process that
   * has found it so many times in a row expects it, and joins on that condition.
   *
   * @param onlyIfEmpty else it only looks, and the line is without this claim
   * @param leaving goes in the same step, where it can
   * @returns undefined when the gate had changed, or `leaving`, or the line was not as expected; now it would do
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
    // those two seldom fail, and then the next try asks
    const readsOnFailure = !expectsEmpty && !leaving;
    const { key, rangeEnd } = this.names.rangeOf(claim.key);
    const timed: Timed | undefined = lease.isShared ? undefined : 'lasting';
    const epoch = this.epochKey.revision;
    const compare: Compare[] = [
      this.epochKey.condition,
      // of all in the line: there is none, or none but the one that leaves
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
    const isChanged = epochKey?.modRevision !== this.epochKey.revision;
    this.epochKey.observe(epochKey, epoch);
    // one that is there already is of an answer that was lost on the way
    if (!own && (isChanged || !onlyIfEmpty)) return undefined;
    return this.viewOf(claim.key, revision, responses.slice(2), false);
  }

  /** The line up to one who is in it already. */
  async view(claim: Claim, own: Pick<Entry, 'created'>): Promise<QueueView> {
    const response = await this.client.txn({ success: this.readOperations(claim, String(own.created)) });
    return this.viewOf(claim.key, response.header.revision, response.responses, false);
  }

  /** All of it. */
  async all(key: string): Promise<Entry[]> {
    return queueOf((await this.client.call('KV/Range', this.names.rangeOf(key))).kvs);
  }

  async read({ key, owner }: Claim): Promise<Entry | undefined> {
    return (await this.all(key)).find((entry) => entry.owner === owner);
  }

  /**
   * True when it was there.
   *
   * @param lease only if it is in this one still: whoever has the handle of a lock may have taken it to another process
   */
  async remove(entry: EntryRef, lease?: string): Promise<boolean> {
    const { responses } = await this.client.txn({
      compare: same(entry, lease),
      success: [{ requestDeleteRange: { key: entry.name } }],
    });
    return responses[0]?.responseDeleteRange?.deleted === '1';
  }

  /** The same for an entry in its lease. Mostly it is as it was, and each condition is one more read for the server. */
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

  /** Changes nothing, and tells those who watch it; with the revision of that, unless it has gone. */
  async touch(entry: Entry): Promise<string | undefined> {
    const requestPut = { key: entry.name, ignoreValue: true, ignoreLease: true };
    const { succeeded, header } = await this.client.txn({ compare: same(entry), success: [{ requestPut }] });
    return succeeded ? header.revision : undefined;
  }

  /**
   * Moves an entry to another lease, where it keeps its place and its fence; undefined when it has changed meanwhile.
   */
  async move(entry: Entry, lease: Lease, ttlMs: number, timed?: Timed): Promise<Entry | undefined> {
    const { name } = entry;
    const value = valueOf(entry, ttlMs, timed);
    const { succeeded, header } = await this.client.txn({
      compare: [unchanged(entry)],
      success: [{ requestPut: { key: name, value, lease: lease.id } }],
    });
    return succeeded ? { ...entry, ttlMs, timed, lease: lease.id, modified: header.revision } : undefined;
  }

  /** Why a claim did not join: the gate, its own entry, the line. */
  private diagnosticReads(key: string, name: string): Operation[] {
    const ranges = [{ key: this.epochKey.name }, { key: name }, this.names.rangeOf(key)];
    return ranges.map((requestRange) => ({ requestRange }));
  }

  /**
   * Whoever is alone or waits for it goes by the first and by those before, and not by all of a long line.
   *
   * @param until the creation revision of whoever looks; default: the latest
   * @param isShort probably, so that the first is among those before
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
    // the first was not asked for, or what is no lock hides who stands before it
    if (!isComplete && (ranges.length === 1 || waitQueue.length < kvs.size)) {
      const response = await this.client.txn({ success: [{ requestRange: this.names.rangeOf(key) }] });
      return { ...(await this.viewOf(key, response.header.revision, response.responses, false)), isNew };
    }
    const count = isNew && ranges[0] ? Number(ranges[0].count) : undefined;
    return { waitQueue, revision: BigInt(revision), isComplete, isNew, count };
  }
}

/** So many of a line are read by whoever wants the key for itself; it is mostly shorter. */
export const SHORT_QUEUE = 8;
/** To expect an empty line in vain costs a call, which is what three or four save where it is right. */
const EMPTY_IN_A_ROW = 8;
/** The creation revision of what is not there. */
const ABSENT = '0';

/** Whatever kept it from reading the line, the claim is in it. */
function rethrowAsUnknown(error: unknown): never {
  const { message, shouldFailOver } = EtcdFailure.of(error);
  throw new EtcdFailure(message, false, shouldFailOver);
}

/** An entry; without its creation revision, whichever has that name. */
type EntryRef = Pick<Entry, 'name'> & Partial<Pick<Entry, 'created'>>;

/** Whether it is not a later one of the same name, and still in that lease. */
function same({ name: key, created }: EntryRef, lease?: string): Compare[] {
  const all: Compare[] = [];
  if (created !== undefined) all.push({ key, target: 'CREATE', createRevision: String(created) });
  if (lease !== undefined) all.push({ key, target: 'LEASE', lease });
  return all;
}
