/** The in-process server that holds the state of memory backends. */
import type { Clock } from '../../common/time/clock.js';
import { BackendError } from '../../spi/backend-error.js';
import { abandoned, assertPossible } from '../shared/denied-claim.js';
import type { Busy, Claim, Grant, LockSnapshot, RenewOutcome, HolderId } from '../../spi/lock-backend.js';
import { OwnerTombstones } from '../shared/owner-tombstones.js';
import { Waker } from '../shared/waker.js';
import { Lock, type Holder, type Waiter } from './lock.js';
import { queueMicrotask } from '../../common/async/native-scheduling.js';
import type { MemoryLink } from '../../spi/server-link.js';

/** Each claim also checks other keys, so that expired locks do not accumulate. */
const KEYS_SWEPT_PER_CLAIM = 2;

/** Receives notifications from a server. */
export interface MemoryClient {
  revalidate(owner: string): void;
  report(error: Error): void;
}

/** Result of a claim: the lease, or the current holder and, if queued, the queue entry. */
export type ClaimResult = Holder | { readonly busy: Busy; readonly waiter?: Waiter };

/**
 * An in-process lock server. Its operations are synchronous and therefore atomic.
 *
 * Pass one instance to several `memory({ server })` backends to get mutual exclusion between independent
 * services, such as simulated instances in a test.
 */
export class MemoryServer {
  private readonly locks = new Map<string, Lock>();
  private sweeper = this.locks.values();
  private readonly tombstones = new OwnerTombstones();
  private readonly clients = new Set<MemoryClient>();
  /** One counter for all keys, so tokens increase per key without keeping state for free keys. */
  private lastFence = 0n;
  private clock: Clock | undefined;
  /** State of features other than locks. */
  private readonly parts = new Map<string, object>();

  /**
   * @param options.clock the server's time; default: the clock of the first service that starts with it
   */
  constructor(options: { readonly clock?: Clock } = {}) {
    this.clock = options.clock;
  }

  /** Number of keys with holders or waiters (`keys`) and of owner tombstones (`marks`). */
  get size(): { readonly keys: number; readonly marks: number } {
    return { keys: this.locks.size, marks: this.tombstones.size };
  }

  /** @internal */
  connect(client: MemoryClient, clock: Clock): void {
    this.clock ??= clock;
    this.clients.add(client);
  }

  /** @internal */
  disconnect(client: MemoryClient): void {
    this.clients.delete(client);
  }

  /** @internal */
  link(): MemoryLink {
    return { kind: 'memory', clock: this.time, part: (name, make) => this.part(name, make) };
  }

  /** @internal */
  claim(claim: Claim, delayMs: number, waker?: Waker): ClaimResult {
    const nowMs = this.now();
    if (this.tombstones.hasAbandoned(claim, nowMs)) throw abandoned(claim);
    assertPossible(claim);
    this.sweep(nowMs);
    const lock = this.find(claim.key, nowMs) ?? new Lock(claim.key);
    const held = lock.heldBy(claim.owner, nowMs);
    if (held) {
      lock.keepUntil(held, nowMs + claim.ttlMs);
      return held;
    }
    // `lockDelay` also applies to the owner whose lease expired.
    if (!lock.holders.has(claim.owner) && lock.canGrant(claim)) {
      this.locks.set(claim.key, lock);
      return lock.grant(claim, ++this.lastFence, delayMs, nowMs);
    }
    if (!claim.queue) return { busy: lock.busy(claim, nowMs) };
    const waiter = lock.enqueue(claim, waker ?? new Waker((error) => this.report(error)), nowMs);
    return { busy: lock.busy(claim, nowMs), waiter };
  }

  /**
   * Records a waiter heartbeat. Returns true if the claim should be retried.
   *
   * @param longerMs keeps the entry for this much longer than usual
   * @internal
   */
  heartbeat(claim: Claim, longerMs = 0): boolean {
    const nowMs = this.now();
    return this.find(claim.key, nowMs)?.heartbeat(claim, nowMs + longerMs) ?? true;
  }

  /** @internal */
  abandon(claim: Claim): void {
    const nowMs = this.now();
    this.tombstones.markAbandoned(claim, nowMs);
    const lock = this.find(claim.key, nowMs);
    if (!lock) return;
    lock.dequeue(claim.owner);
    const held = lock.heldBy(claim.owner, nowMs);
    if (held) lock.removeHolders([held]);
    this.forgetIfIdle(lock);
  }

  /** @internal */
  renew({ claim }: Grant): RenewOutcome {
    const nowMs = this.now();
    const lock = this.find(claim.key, nowMs);
    const held = lock?.heldBy(claim.owner, nowMs);
    if (!lock || !held) return 'gone';
    lock.keepUntil(held, nowMs + claim.ttlMs);
    return 'renewed';
  }

  /** @internal */
  release({ claim }: Grant, lingerMs: number): 'released' | 'gone' {
    const nowMs = this.now();
    const lock = this.find(claim.key, nowMs);
    const held = lock?.heldBy(claim.owner, nowMs);
    if (!lock || !held) return this.tombstones.hasReleased(claim, nowMs) ? 'released' : 'gone';
    this.tombstones.markReleased(claim, nowMs);
    if (lingerMs > 0) {
      held.lingering = true;
      lock.keepUntil(held, nowMs + lingerMs);
    } else {
      lock.removeHolders([held]);
      this.forgetIfIdle(lock);
    }
    return 'released';
  }

  /** @internal */
  reserve({ claim }: Grant, count: number): bigint | undefined {
    const nowMs = this.now();
    if (!this.find(claim.key, nowMs)?.heldBy(claim.owner, nowMs)) return undefined;
    const first = this.lastFence + 1n;
    this.lastFence += BigInt(count);
    return first;
  }

  /** @internal */
  evict(key: string, only?: HolderId): boolean {
    const lock = this.find(key, this.now());
    const holders = [...(lock?.holders.values() ?? [])].filter(
      ({ claim, fence }) => !only || (claim.owner === only.owner && fence === only.fence),
    );
    if (!lock || holders.length === 0) return false;
    lock.removeHolders(holders);
    this.forgetIfIdle(lock);
    for (const { claim, lingering } of holders) if (!lingering) this.revalidate(claim.owner);
    return true;
  }

  /** @internal */
  inspect(key: string): LockSnapshot | null {
    const nowMs = this.now();
    return this.find(key, nowMs)?.snapshot(nowMs) ?? null;
  }

  /** @internal */
  lineOf(key: string): string[] {
    return [...(this.find(key, this.now())?.queue.keys() ?? [])];
  }

  /** @internal */
  keys(prefix: string): string[] {
    return [...this.locks.keys()].filter((key) => key.startsWith(prefix));
  }

  /** @internal */
  report(error: Error): void {
    for (const client of this.clients) client.report(error);
  }

  private now(): number {
    return this.time.now();
  }

  private get time(): Clock {
    if (this.clock) return this.clock;
    throw new BackendError('The memory server has no clock yet: no service has started.', 'denied');
  }

  private part<T extends object>(name: string, make: () => T): T {
    const known = this.parts.get(name) as T | undefined;
    const part = known ?? make();
    if (!known) this.parts.set(name, part);
    return part;
  }

  /** The state of a key as of now; undefined when it is free. */
  private find(key: string, nowMs: number): Lock | undefined {
    const lock = this.locks.get(key);
    if (!lock) return undefined;
    lock.purge(nowMs);
    return this.forgetIfIdle(lock) ? undefined : lock;
  }

  private forgetIfIdle(lock: Lock): boolean {
    if (lock.idle) this.locks.delete(lock.key);
    return lock.idle;
  }

  private sweep(nowMs: number): void {
    for (let swept = 0; swept < KEYS_SWEPT_PER_CLAIM; swept++) {
      const { value: lock, done } = this.sweeper.next();
      if (done) {
        this.sweeper = this.locks.values();
        return;
      }
      lock.purge(nowMs);
      this.forgetIfIdle(lock);
    }
  }

  private revalidate(owner: string): void {
    queueMicrotask(() => {
      for (const client of this.clients) client.revalidate(owner);
    });
  }
}
