/** Translates the batches of the core into requests of an SQL session, and its replies into results. */
import {
  claimOf,
  type ContendedEntry,
  type ContendedResult,
  type ContendedResults,
} from '../../../spi/contended-batch.js';
import type { BatchEntry, BatchResult, Claim, Grant, PendingClaim } from '../../../spi/lock-backend.js';
import { assertPossible } from '../denied-claim.js';
import { queueEntryOf, type QueueEntry } from '../queue-entry.js';
import { readBatch } from './sql-reply.js';
import type { BatchRow, ContendedRow } from './sql-request.js';
import type { ContendedBatch, SqlSession } from './sql-session.js';

/**
 * How often in succession an entry with a locked row joins a later batch. The row usually belongs to another batch,
 * which is about to commit. After that, a single request waits for it or finds out about a guard.
 */
const MAX_POSTPONEMENTS = 3;
/** The reply for an entry whose row was locked. */
const LOCKED = 'l';
/** The replies for a claim that was granted or refused. */
const DECIDED = /^[gbw] /;

/** The state that batches share with single requests. */
export interface BatchHost {
  readonly lockDelayMs: number;
  /** @throws BackendError if the backend is not running */
  session(): SqlSession;
  /** Sends a request after any deferred release, and watches it for a missing schema. */
  send<Reply>(request: () => Promise<Reply>): Promise<Reply>;
  channelOf(claim: Claim): string;
  onClaimSent(claim: Claim): void;
  /** Follows `onClaimSent` for a claim that had no effect. */
  onClaimSkipped(claim: Claim): void;
  /** Follows `onClaimSent` for any other claim that has a reply. */
  onClaimReply(claim: Claim, reply: string, sentAtMs: number, place?: QueueEntry): Grant | PendingClaim;
  onReleased(claim: Claim): void;
}

export class SqlBatches {
  private readonly postponements = new WeakMap<Claim, number>();

  constructor(private readonly host: BatchHost) {}

  /** Applies the first entry of each key that is not known to be contended. */
  async applyUncontended(entries: readonly BatchEntry[]): Promise<readonly BatchResult[]> {
    const { host } = this;
    const session = host.session();
    const sentAtMs = session.clock.now();
    const firsts = new Map<string, BatchEntry>();
    for (const entry of entries) if (!firsts.has(claimOf(entry).key)) firsts.set(claimOf(entry).key, entry);
    const sent = [...firsts.values()].filter((entry) => !session.fastPath?.isContended(claimOf(entry).key));
    if (sent.length === 0) return entries.map(() => 'skipped');

    const rows = sent.sort(inLockOrder).map(rowOf);
    for (const entry of sent) if (entry.type === 'claim') host.onClaimSent(entry.claim);
    const { lockDelayMs } = host;
    const [reply = ''] = await host.send(() => session.execute({ verb: 'batch', rows, lockDelayMs }));
    const fences = readBatch(reply);
    const resultOf = (entry: BatchEntry): BatchResult => {
      const fence = fences.get(claimOf(entry).key);
      if (fence === undefined) return this.skip(entry);
      if (entry.type === 'release') return 'released';
      return host.onClaimReply(entry.claim, `g ${fence}`, sentAtMs) as Grant;
    };
    const results = new Map(sent.map((entry) => [entry, resultOf(entry)]));
    return entries.map((entry) => results.get(entry) ?? 'skipped');
  }

  async applyContended(
    entries: readonly ContendedEntry[],
    execute: ContendedBatch,
  ): Promise<ContendedResults> {
    const { host } = this;
    const sentAtMs = host.session().clock.now();
    const sent = [...entries.entries()].sort(([, a], [, b]) => inLockOrder(a, b));
    const rows = sent.map(([, entry]) => this.prepare(entry));
    const replies = await host.send(() => execute(rows, host.lockDelayMs));
    const results = entries.map((): ContendedResults[number] => 'skipped');
    sent.forEach(([index, entry], nth) => {
      results[index] = this.whenReplied(entry, replies[nth], sentAtMs);
    });
    return results;
  }

  /** Implements `KeyBatching.tryKeyBatch`. */
  async applyToKey(entries: readonly ContendedEntry[]): Promise<ContendedResults> {
    const { host } = this;
    const [first] = entries;
    if (!first) return [];
    const session = host.session();
    const sentAtMs = session.clock.now();
    const claiming = entries.filter((entry) => entry.type === 'claim');
    for (const { claim } of claiming) assertPossible(claim);
    const request = {
      key: claimOf(first).key,
      released: entries.filter((entry) => entry.type === 'release').map(({ grant }) => grant.claim.owner),
      claims: claiming.map((entry) => ({ claim: entry.claim, channel: this.prepare(entry).channel })),
      lockDelayMs: host.lockDelayMs,
    };
    const replies = await host.send(() => session.executeKeyBatch(request));
    return entries.map((entry, nth) => this.whenReplied(entry, replies[nth], sentAtMs));
  }

  private whenReplied(
    entry: ContendedEntry,
    reply: string | Promise<string> | undefined,
    sentAtMs: number,
  ): ContendedResults[number] {
    if (typeof reply === 'object') return reply.then((text) => this.resultOf(entry, text, sentAtMs));
    return this.resultOf(entry, reply ?? '', sentAtMs);
  }

  private prepare(entry: ContendedEntry): ContendedRow {
    const { key, owner, ttlMs, queue } = claimOf(entry);
    if (entry.type === 'release') return { key, owner, ttlMs: 0, queue: false, channel: '' };
    queueEntryOf(entry.place)?.recordRetry();
    this.host.onClaimSent(entry.claim);
    return { key, owner, ttlMs, queue, channel: this.host.channelOf(entry.claim) };
  }

  private resultOf(entry: ContendedEntry, reply: string, sentAtMs: number): ContendedResult {
    const claim = claimOf(entry);
    const postponements = this.postponements.get(claim) ?? 0;
    if (reply === LOCKED && postponements < MAX_POSTPONEMENTS) {
      this.postponements.set(claim, postponements + 1);
      this.skip(entry);
      return 'postponed';
    }
    if (postponements > 0) this.postponements.delete(claim);
    if (entry.type === 'claim' && DECIDED.test(reply))
      return this.host.onClaimReply(claim, reply, sentAtMs, queueEntryOf(entry.place));
    if (entry.type === 'claim' || reply !== '1') return this.skip(entry);
    this.host.onReleased(claim);
    return 'released';
  }

  private skip(entry: BatchEntry): 'skipped' {
    if (entry.type === 'claim') this.host.onClaimSkipped(entry.claim);
    return 'skipped';
  }
}

function rowOf(entry: BatchEntry): BatchRow {
  const { key, owner, ttlMs } = claimOf(entry);
  return { key, owner, ttlMs: entry.type === 'claim' ? ttlMs : 0 };
}

/** By key, so that the inserts of two batches cannot deadlock. A key's releases precede its claims. */
function inLockOrder(a: BatchEntry, b: BatchEntry): number {
  const first = claimOf(a).key;
  const second = claimOf(b).key;
  if (first !== second) return first < second ? -1 : 1;
  return Number(a.type === 'claim') - Number(b.type === 'claim');
}
