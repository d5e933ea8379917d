/** The holders and wait queue of one key in the memory server. */
import { WAITER_TIMEOUT_MS } from '../shared/tracked-claim.js';
import type { Busy, Claim, HolderSnapshot, LockSnapshot } from '../../spi/lock-backend.js';
import { HolderGroup } from '../shared/holder-group.js';
import type { Waker } from '../shared/waker.js';

/** How often a waiter polls without a notification. */
export const POLL_MS = 300;

export interface Holder {
  readonly claim: Claim;
  readonly fence: bigint;
  expiresAtMs: number;
  /** How long its share stays unavailable after the lease expires. */
  readonly delayMs: number;
  /** Released but still blocking the key for `lingerMs`; can no longer be renewed or released. */
  lingering: boolean;
}

export interface Waiter {
  readonly claim: Claim;
  readonly waker: Waker;
  lastSeenMs: number;
}

/**
 * A claim is granted when it is compatible with the holders and all earlier waiters. So readers at the head acquire
 * together, and neither writers nor large permit requests starve. A waiter is notified as soon as it may qualify.
 */
export class Lock {
  /** By owner, in the order of their grants. */
  readonly holders = new Map<string, Holder>();
  /** By owner, in FIFO order. */
  readonly queue = new Map<string, Waiter>();
  private group = new HolderGroup();
  /** A lower bound for the next expiry of a holder or waiter. */
  private dueAtMs = Infinity;

  constructor(readonly key: string) {}

  get idle(): boolean {
    return this.holders.size === 0 && this.queue.size === 0;
  }

  /** The owner's lease, unless it has expired or been released. */
  heldBy(owner: string, nowMs: number): Holder | undefined {
    const holder = this.holders.get(owner);
    return holder && !holder.lingering && nowMs < holder.expiresAtMs ? holder : undefined;
  }

  canGrant(claim: Claim): boolean {
    if (this.queue.size === 0) return this.group.canGrant(claim);
    const group = this.group.copy();
    for (const [owner, waiter] of this.queue) {
      if (owner === claim.owner) break;
      if (!group.tryAdd(waiter.claim)) return false;
    }
    return group.canGrant(claim);
  }

  grant(claim: Claim, fence: bigint, delayMs: number, nowMs: number): Holder {
    this.queue.get(claim.owner)?.waker.close();
    this.queue.delete(claim.owner);
    const holder: Holder = { claim, fence, expiresAtMs: 0, delayMs, lingering: false };
    this.holders.set(claim.owner, holder);
    this.group.add(claim);
    this.keepUntil(holder, nowMs + claim.ttlMs);
    return holder;
  }

  keepUntil(holder: Holder, expiresAtMs: number): void {
    holder.expiresAtMs = expiresAtMs;
    this.dueAtMs = Math.min(this.dueAtMs, freeAtMs(holder));
  }

  /** Appends a waiter, or refreshes its existing entry. */
  enqueue(claim: Claim, waker: Waker, nowMs: number): Waiter {
    const known = this.queue.get(claim.owner);
    if (known) {
      known.lastSeenMs = nowMs;
      known.waker.reset();
      return known;
    }
    waker.reset();
    const waiter: Waiter = { claim, waker, lastSeenMs: nowMs };
    this.queue.set(claim.owner, waiter);
    this.dueAtMs = Math.min(this.dueAtMs, nowMs + WAITER_TIMEOUT_MS);
    return waiter;
  }

  /** Returns true if the waiter should retry: it is not queued, or is compatible with the holders. */
  heartbeat(claim: Claim, nowMs: number): boolean {
    const waiter = this.queue.get(claim.owner);
    if (!waiter) return true;
    waiter.lastSeenMs = nowMs;
    return this.group.canGrant(claim);
  }

  removeHolders(holders: Iterable<Holder>): void {
    for (const holder of holders) this.holders.delete(holder.claim.owner);
    this.changed();
  }

  dequeue(owner: string): void {
    const waiter = this.queue.get(owner);
    if (!waiter) return;
    waiter.waker.close();
    this.queue.delete(owner);
    this.wakeNext();
  }

  /** Removes expired holders and waiters. */
  purge(nowMs: number): void {
    // A lease expires exactly at its TTL; the holder applies its own safety margin.
    if (nowMs < this.dueAtMs) return;
    let dropped = false;
    this.dueAtMs = Infinity;
    for (const [owner, holder] of this.holders) {
      const atMs = freeAtMs(holder);
      if (atMs <= nowMs) dropped = this.holders.delete(owner);
      else this.dueAtMs = Math.min(this.dueAtMs, atMs);
    }
    for (const [owner, { lastSeenMs }] of this.queue) {
      if (lastSeenMs + WAITER_TIMEOUT_MS <= nowMs) dropped = this.queue.delete(owner);
      else this.dueAtMs = Math.min(this.dueAtMs, lastSeenMs + WAITER_TIMEOUT_MS);
    }
    if (dropped) this.changed();
  }

  /** Describes what blocks a claim. */
  busy(claim: Claim, nowMs: number): Busy {
    const ahead = this.ahead(claim.owner);
    const own = this.holders.get(claim.owner);
    if (own) return { expiresInMs: freeAtMs(own) - nowMs, ahead };
    if (this.group.canGrant(claim)) return { expiresInMs: this.headSkippedInMs(nowMs), ahead };
    const first = [...this.holders.values()].find((holder) => holder.lingering || nowMs < holder.expiresAtMs);
    const ends = [...this.holders.values()].map(freeAtMs);
    // The first returned permit may be enough. Other claims wait for the last holder.
    const endMs = this.group.mode === claim.mode ? Math.min(...ends) : Math.max(...ends);
    return { ...(first && { holder: first.claim.owner }), expiresInMs: endMs - nowMs, ahead };
  }

  snapshot(nowMs: number): LockSnapshot | null {
    const [first] = this.queue.values();
    const mode = this.group.mode ?? first?.claim.mode;
    if (mode === undefined) return null;
    return {
      key: this.key,
      mode,
      of: this.group.mode === undefined ? (first?.claim.of ?? 0) : this.group.of,
      holders: [...this.holders.values()].map((holder) => snapshotOf(holder, nowMs)),
      waiting: this.queue.size,
    };
  }

  private changed(): void {
    this.group = HolderGroup.of([...this.holders.values()].map((holder) => holder.claim));
    this.wakeNext();
  }

  private wakeNext(): void {
    const group = this.group.copy();
    for (const waiter of this.queue.values()) {
      if (!group.tryAdd(waiter.claim)) return;
      waiter.waker.notify();
    }
  }

  private ahead(owner: string): number {
    let ahead = 0;
    for (const other of this.queue.keys()) {
      if (other === owner) break;
      ahead++;
    }
    return ahead;
  }

  private headSkippedInMs(nowMs: number): number {
    const [head] = this.queue.values();
    return head ? head.lastSeenMs + WAITER_TIMEOUT_MS - nowMs : 0;
  }
}

/** When the key, or the holder's share of it, is free. */
function freeAtMs({ expiresAtMs, delayMs, lingering }: Holder): number {
  return lingering ? expiresAtMs : expiresAtMs + delayMs;
}

function snapshotOf(holder: Holder, nowMs: number): HolderSnapshot {
  const { claim, fence, expiresAtMs, lingering } = holder;
  const snapshot = { owner: claim.owner, take: claim.take, fence };
  if (lingering) return { ...snapshot, expiresInMs: expiresAtMs - nowMs, state: 'lingering' };
  if (nowMs < expiresAtMs) return { ...snapshot, expiresInMs: expiresAtMs - nowMs };
  return { ...snapshot, expiresInMs: freeAtMs(holder) - nowMs, state: 'delayed' };
}
