/**
 * The stored state of one key (format 1), and how a client reads it. Times are the server's, in Unix ms.
 * `lock-updates.ts` describes the fields that only the server uses.
 */
import type { Busy, Claim, HolderSnapshot, LockSnapshot } from '../../spi/lock-backend.js';
import { HolderGroup, type Share } from '../shared/holder-group.js';

export interface StoredHolder extends Share {
  readonly owner: string;
  readonly fence: number;
  /** The start of the current lease. */
  readonly renewedAt: number;
  readonly expiresAt: number;
  /** `expiresAt` plus the lock delay. */
  readonly freeAt: number;
  /** Released, but blocking the key for `minHold`. */
  readonly lingering?: true;
  /** The ID of the last renewal request. */
  readonly renewal?: string;
}

export interface StoredWaiter extends Share {
  readonly owner: string;
  /** Identifies the change stream of the waiter's process. */
  readonly channel: string;
  readonly expiresAt: number;
}

/** A document as of `now`, without expired entries. */
export interface LockDocument {
  readonly _id: string;
  readonly now: number;
  readonly holders: readonly StoredHolder[];
  /** In FIFO order. */
  readonly queue: readonly StoredWaiter[];
}

/** The owner's lease, unless it has expired or been released. */
export function leaseOf({ holders, now }: LockDocument, owner: string): StoredHolder | undefined {
  return holders.find((holder) => holder.owner === owner && !holder.lingering && holder.expiresAt > now);
}

/** The number of waiters ahead of a blocked claim; undefined if it could be granted or has no queue entry. */
export function blockedPosition(lock: LockDocument | undefined, { owner }: Claim): number | undefined {
  const position = lock?.queue.findIndex((waiter) => waiter.owner === owner) ?? -1;
  if (!lock || position < 0) return undefined;
  const group = HolderGroup.of(lock.holders);
  return lock.queue.slice(0, position + 1).every((waiter) => group.tryAdd(waiter)) ? undefined : position;
}

/** Describes what blocks a refused claim. */
export function busyOf({ holders, queue, now }: LockDocument, claim: Claim): Busy {
  const position = queue.findIndex(({ owner }) => owner === claim.owner);
  const ahead = position < 0 ? queue.length : position;
  const own = holders.find(({ owner }) => owner === claim.owner);
  if (own) return { expiresInMs: own.freeAt - now, ahead };
  const group = HolderGroup.of(holders);
  if (group.canGrant(claim)) return { expiresInMs: (queue[0]?.expiresAt ?? now) - now, ahead };
  // The first returned permit may be enough. Other claims wait for the last holder.
  const pick = group.mode === claim.mode ? Math.min : Math.max;
  const freeAt = holders.map((holder) => holder.freeAt).reduce((a, b) => pick(a, b));
  const first = holders.find(({ expiresAt }) => expiresAt > now);
  return { ...(first && { holder: first.owner }), expiresInMs: freeAt - now, ahead };
}

export function snapshotOf({ _id: key, holders, queue, now }: LockDocument): LockSnapshot | null {
  const { mode, of } = HolderGroup.of(holders.length > 0 ? holders : queue.slice(0, 1));
  if (mode === undefined) return null;
  return { key, mode, of, holders: holders.map((holder) => holderOf(holder, now)), waiting: queue.length };
}

function holderOf(
  { owner, take, fence, expiresAt, freeAt, lingering }: StoredHolder,
  now: number,
): HolderSnapshot {
  const holder = { owner, take, fence: BigInt(fence), expiresInMs: expiresAt - now };
  if (lingering) return { ...holder, state: 'lingering' };
  return expiresAt > now ? holder : { ...holder, expiresInMs: freeAt - now, state: 'delayed' };
}
