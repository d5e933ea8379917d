import type { Claim, Grant, RenewOutcome } from '../../spi/lock-backend.js';
import { EtcdFailure } from './client/etcd-failure.js';
import type { Operation } from './client/messages.js';
import { entryOf, unchanged, type Entry, type Timed } from './entry.js';
import type { Lease } from './lease.js';
import type { Lines } from './lines.js';
import type { Reconciler } from './reconciler.js';
import type { Stake } from './stake.js';
import type { Stakes } from './stakes.js';

/** Limit of read-then-write attempts on an entry that keeps changing. */
const MAX_ATTEMPTS = 10;

interface Held {
  readonly nth: number;
  readonly grant: Grant;
  readonly stake: Stake;
  readonly entry: Entry;
}

/** What is held, or was, here or by another process: who has the handle of a lock goes on with it by a lease of its own. */
export class Holdings {
  constructor(
    private readonly lines: Lines,
    private readonly stakes: Stakes,
    private readonly reconciler: Reconciler,
  ) {}

  async renew(grants: readonly Grant[]): Promise<RenewOutcome[]> {
    const outcomes = grants.map((): RenewOutcome => 'unknown');
    const held: Held[] = [];
    const others: Promise<void>[] = [];
    for (const [nth, grant] of grants.entries()) {
      const stake = this.stakes.find(grant.claim);
      const entry = stake?.held;
      if (stake && entry?.ttlMs === grant.claim.ttlMs && !stake.lease?.isOver)
        held.push({ nth, grant, stake, entry });
      else others.push(this.adopt(grant).then((outcome) => void (outcomes[nth] = outcome)));
    }
    const confirmed = this.prolong(held).then((alive) =>
      this.lines.batcher.run(held, (batch) => this.confirm(batch, alive, outcomes)),
    );
    const results = await Promise.allSettled([confirmed, ...others]);
    const failure = results.find((result) => result.status === 'rejected');
    // One failure must not discard the outcomes of the other locks.
    if (failure && outcomes.every((outcome) => outcome === 'unknown')) throw failure.reason;
    return outcomes;
  }

  /** True when it was held. */
  async release({ claim }: Grant, lingerMs: number): Promise<boolean> {
    const stake = this.stakes.find(claim);
    if (stake?.held && lingerMs === 0 && (await stake.end())) return true;
    const entry = await this.remove(claim, lingerMs);
    if (stake?.held) stake.leave();
    const lease = entry && dedicatedLeaseOf(entry);
    if (lease !== undefined && lease !== stake?.lease?.id) this.stakes.leases.revoke(lease);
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
      const entry = await this.lines.read(claim);
      if (!entry || entry.timed === 'lingering') return entry;
      if (await (lingerMs === 0 ? this.lines.removeIfUnchanged(entry) : this.linger(entry, lingerMs)))
        return entry;
    }
    throw new EtcdFailure('another client keeps changing the lock', false, false);
  }

  private async linger(entry: Entry, lingerMs: number): Promise<boolean> {
    const lease = await this.stakes.leases.short(lingerMs);
    const left = await this.move(entry, lease, lingerMs, 'lingering');
    if (left) this.stakes.linger(lease.id, lingerMs);
    return left !== undefined;
  }

  /** Moves an unchanged entry to a lease, and cleans up if that fails. */
  private async move(entry: Entry, lease: Lease, ttlMs: number, timed?: Timed): Promise<Entry | undefined> {
    try {
      const moved = await this.lines.move(entry, lease, ttlMs, timed);
      if (!moved) this.stakes.leases.discard(lease);
      return moved;
    } catch (error) {
      if (EtcdFailure.of(error).isDenied) this.stakes.leases.discard(lease);
      else {
        lease.mayHoldUntrackedLock = true;
        this.reconciler.requestScan();
      }
      throw error;
    }
  }

  /** The leases that last as long as the locks in them are to; the others may, or not. */
  private async prolong(held: readonly Held[]): Promise<ReadonlySet<unknown>> {
    const longest = new Map<Stake['lease'], number>();
    for (const { stake, grant } of held)
      longest.set(stake.lease, Math.max(longest.get(stake.lease) ?? 0, grant.claim.ttlMs));
    const alive = new Set<unknown>();
    const calls = [...longest].map(async ([lease, ttlMs]) => {
      await lease?.cover(ttlMs);
      alive.add(lease);
    });
    await Promise.allSettled(calls);
    return alive;
  }

  /**
   * Asks for the locks themselves: a lease may be alive, and what was in it gone. The question also passes the leader, so it was
   * not one that had been deposed who prolonged the lease.
   */
  private async confirm(
    held: readonly Held[],
    alive: ReadonlySet<unknown>,
    outcomes: RenewOutcome[],
  ): Promise<void> {
    const { succeeded, responses } = await this.lines.client.txn({
      compare: held.map(({ entry }) => unchanged(entry)),
      success: [{ requestRange: { key: this.stakes.gate.name, countOnly: true } }],
      failure: held.map(({ entry }): Operation => ({ requestRange: { key: entry.name } })),
    });
    for (const [at, { nth, stake, grant, entry }] of held.entries()) {
      const found = succeeded ? undefined : responses[at]?.responseRange?.kvs[0];
      const now = succeeded ? entry : found && entryOf(found);
      if (!now || now.timed === 'lingering' || now.created !== entry.created || isMoveUndone(entry, now)) {
        outcomes[nth] = 'gone';
        stake.leave();
      } else if (!stake.isOver && alive.has(stake.lease) && now.lease === stake.lease?.id) {
        stake.hold(now, grant.claim.ttlMs);
        outcomes[nth] = 'renewed';
      }
    }
  }

  /** Takes a lock over into a lease of this process that is as long as it has to be. */
  private async adopt({ claim }: Grant): Promise<RenewOutcome> {
    const ending = this.stakes.ending(claim);
    if (ending) {
      // it has gone when the servers say so
      await ending.end();
      return 'gone';
    }
    const tracked = this.stakes.find(claim);
    const entry = await this.lines.read(claim);
    if (!entry || entry.timed === 'lingering') {
      if (tracked?.held) tracked.leave();
      return 'gone';
    }
    const { leases } = this.stakes;
    const lease = await leases.for(claim.ttlMs);
    await lease.cover(claim.ttlMs);
    const moved = await this.move(entry, lease, claim.ttlMs, lease.isShared ? undefined : 'lasting');
    if (!moved) return 'unknown';
    // It expired here meanwhile, and that removal also matches a moved entry in the same lease.
    if (tracked?.isOver && tracked.foothold.entry?.lease === lease.id) return 'unknown';
    const stake = this.stakes.of(claim);
    // Revoking it now would make a previous process that still renews the lock adopt it back.
    if (entry.lease !== stake.lease?.id) stake.inheritedLease ??= dedicatedLeaseOf(entry);
    leases.discard(stake.lease);
    stake.lease = lease;
    stake.hold(moved, claim.ttlMs);
    return 'renewed';
  }
}

/** The lease that this library granted for that entry alone. Leases of other clients may hold more keys. */
function dedicatedLeaseOf({ timed, ttlMs, lease }: Entry): string | undefined {
  return timed === 'lasting' && Number.isFinite(ttlMs) ? lease : undefined;
}

/** True if a restore put the entry back into a previous lease, which its holder no longer renews. */
function isMoveUndone(known: Entry, found: Entry): boolean {
  return found.lease !== known.lease && BigInt(found.modified) < BigInt(known.modified);
}
