/** Renews, releases and adopts locks held on etcd. */
import type { Claim, Grant, RenewOutcome } from '../../spi/lock-backend.js';
import { outcomesAfter } from '../shared/renewal-parts.js';
import { EtcdFailure } from './client/etcd-failure.js';
import type { Operation } from './client/messages.js';
import { entryOf, unchanged, type Entry, type Timed } from './entry.js';
import type { Lease } from './lease.js';
import type { WaitQueues } from './wait-queues.js';
import type { Reconciler } from './reconciler.js';
import type { ClaimState } from './claim-state.js';
import type { EtcdClaimRegistry } from './etcd-claim-registry.js';

/** Limit of read-then-write attempts on an entry that keeps changing. */
const MAX_ATTEMPTS = 10;

interface Held {
  readonly index: number;
  readonly grant: Grant;
  readonly state: ClaimState;
  readonly entry: Entry;
}

/** A grant from another process is adopted by moving its entry into a lease of this one. */
export class GrantManager {
  constructor(
    private readonly queues: WaitQueues,
    private readonly registry: EtcdClaimRegistry,
    private readonly reconciler: Reconciler,
  ) {}

  async renew(grants: readonly Grant[]): Promise<RenewOutcome[]> {
    const outcomes = grants.map((): RenewOutcome => 'unknown');
    const held: Held[] = [];
    const others: Promise<void>[] = [];
    for (const [index, grant] of grants.entries()) {
      const state = this.registry.find(grant.claim);
      const entry = state?.held;
      if (state && entry?.ttlMs === grant.claim.ttlMs && !state.lease?.hasEnded && !state.unconfirmedMoves)
        held.push({ index, grant, state, entry });
      else others.push(this.adopt(grant).then((outcome) => void (outcomes[index] = outcome)));
    }
    const confirmed = this.extendLeases(held).then((alive) =>
      this.queues.batcher.run(held, (batch) => this.confirm(batch, alive, outcomes)),
    );
    return outcomesAfter([confirmed, ...others], outcomes);
  }

  /** Returns whether the lock was held. */
  async release({ claim }: Grant, lingerMs: number): Promise<boolean> {
    const state = this.registry.find(claim);
    if (state?.held && lingerMs === 0 && (await state.end())) return true;
    const entry = await this.remove(claim, lingerMs);
    if (state && !state.hasEnded) state.detach();
    const lease = entry && dedicatedLeaseOf(entry);
    if (lease !== undefined && lease !== state?.lease?.id) this.registry.leases.revoke(lease);
    return entry !== undefined;
  }

  /**
   * Removes the owner's entry, whichever client created it, unless it is already lingering.
   *
   * @param lingerMs delays the removal
   * @returns the entry as it was before, if there was one
   */
  async remove(claim: Claim, lingerMs = 0): Promise<Entry | undefined> {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const entry = await this.queues.read(claim);
      if (!entry || entry.timed === 'lingering') return entry;
      if (await (lingerMs === 0 ? this.queues.removeIfUnchanged(entry) : this.linger(entry, lingerMs)))
        return entry;
    }
    throw new EtcdFailure('another client keeps changing the lock', false, false);
  }

  private async linger(entry: Entry, lingerMs: number): Promise<boolean> {
    const lease = await this.registry.leases.withoutMargin(lingerMs);
    const left = await this.move(entry, lease, lingerMs, 'lingering');
    if (left) this.registry.linger(lease.id, lingerMs);
    return left !== undefined;
  }

  /** Moves an unchanged entry to a lease, and cleans up if that fails. */
  private async move(entry: Entry, lease: Lease, ttlMs: number, timed?: Timed): Promise<Entry | undefined> {
    try {
      const moved = await this.queues.move(entry, lease, ttlMs, timed);
      if (!moved) this.registry.leases.discard(lease);
      return moved;
    } catch (error) {
      if (EtcdFailure.of(error).isDenied) this.registry.leases.discard(lease);
      else {
        lease.mayHoldUntrackedLock = true;
        this.reconciler.requestScan();
      }
      throw error;
    }
  }

  /** Returns the leases that are confirmed to outlast their locks' TTLs. */
  private async extendLeases(held: readonly Held[]): Promise<ReadonlySet<unknown>> {
    const longest = new Map<ClaimState['lease'], number>();
    for (const { state, grant } of held)
      longest.set(state.lease, Math.max(longest.get(state.lease) ?? 0, grant.claim.ttlMs));
    const alive = new Set<unknown>();
    const calls = [...longest].map(async ([lease, ttlMs]) => {
      await lease?.cover(ttlMs);
      alive.add(lease);
    });
    await Promise.allSettled(calls);
    return alive;
  }

  /**
   * Checks the entries, because a live lease may have lost its keys. The read is linearizable, which also proves that
   * the lease was not extended by a deposed leader.
   */
  private async confirm(
    held: readonly Held[],
    alive: ReadonlySet<unknown>,
    outcomes: RenewOutcome[],
  ): Promise<void> {
    const { succeeded, responses } = await this.queues.client.txn({
      compare: held.map(({ entry }) => unchanged(entry)),
      success: [{ requestRange: { key: this.registry.epochKey.name, countOnly: true } }],
      failure: held.map(({ entry }): Operation => ({ requestRange: { key: entry.name } })),
    });
    for (const [at, { index, state, grant, entry }] of held.entries()) {
      const found = succeeded ? undefined : responses[at]?.responseRange?.kvs[0];
      const now = succeeded ? entry : found && entryOf(found);
      if (!now || now.timed === 'lingering' || now.created !== entry.created || isMoveUndone(entry, now)) {
        outcomes[index] = 'gone';
        state.detach();
      } else if (!state.hasEnded && alive.has(state.lease) && now.lease === state.lease?.id) {
        state.hold(now, grant.claim.ttlMs);
        outcomes[index] = 'renewed';
      }
    }
  }

  /** Moves a lock into a sufficiently long lease of this process. */
  private async adopt({ claim }: Grant): Promise<RenewOutcome> {
    const ending = this.registry.findEnding(claim);
    if (ending) {
      // Reported as gone only after etcd confirms the deletion.
      await ending.end();
      return 'gone';
    }
    const tracked = this.registry.find(claim);
    const before = tracked?.held;
    const unconfirmedBefore = tracked?.unconfirmedMoves;
    const entry = await this.queues.read(claim);
    if (!entry || entry.timed === 'lingering') {
      if (tracked?.held) tracked.detach();
      return 'gone';
    }
    const { leases } = this.registry;
    const lease = await leases.for(claim.ttlMs);
    await lease.cover(claim.ttlMs);
    const timed = lease.isShared ? undefined : 'lasting';
    const moved = await this.move(entry, lease, claim.ttlMs, timed).catch((error: unknown) => {
      if (tracked) tracked.unconfirmedMoves++;
      throw error;
    });
    if (!moved) return 'unknown';
    // It expired here meanwhile, and that removal also matches a moved entry in the same lease.
    if (tracked?.hasEnded && tracked.writer.entry?.lease === lease.id) return 'unknown';
    const state = this.registry.getOrCreate(claim);
    // An overlapping extension has moved the entry again, so discarding the state's lease would delete the lock.
    // Only an entry recorded since the start is compared, because a restore from backup lowers the revisions.
    if (state.held && state.held !== before && isOlder(moved, state.held)) return 'unknown';
    // Revoking it now would make a previous process that still renews the lock adopt it back.
    if (entry.lease !== state.lease?.id) state.inheritedLease ??= dedicatedLeaseOf(entry);
    leases.discard(state.lease);
    state.lease = lease;
    // An extension that has failed meanwhile may have moved the entry after this one.
    if (state.unconfirmedMoves === unconfirmedBefore) state.unconfirmedMoves = 0;
    state.hold(moved, claim.ttlMs);
    return 'renewed';
  }
}

/** The lease that this library granted for that entry alone. Leases of other clients may hold more keys. */
function dedicatedLeaseOf({ timed, ttlMs, lease }: Entry): string | undefined {
  return timed === 'lasting' && Number.isFinite(ttlMs) ? lease : undefined;
}

/** True if a restore put the entry back into a previous lease, which its holder no longer renews. */
function isMoveUndone(known: Entry, found: Entry): boolean {
  return found.lease !== known.lease && isOlder(found, known);
}

function isOlder(entry: Entry, other: Entry): boolean {
  return BigInt(entry.modified) < BigInt(other.modified);
}
