import type { Claim, Grant, RenewOutcome } from '../../seam/lock-backend.js';
import type { Operation } from './client/messages.js';
import { entryOf, unchanged, type Entry } from './entry.js';
import type { Lines } from './lines.js';
import type { Stake } from './stake.js';
import { MOST_AT_ONCE, type Stakes } from './stakes.js';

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
    const alive = await this.prolong(held);
    const batches: Promise<void>[] = [];
    for (let at = 0; at < held.length; at += MOST_AT_ONCE)
      batches.push(this.confirm(held.slice(at, at + MOST_AT_ONCE), alive, outcomes));
    await Promise.all([...batches, ...others]);
    return outcomes;
  }

  /** True when it was held. */
  async release({ claim }: Grant, lingerMs: number): Promise<boolean> {
    const stake = this.stakes.find(claim);
    if (stake?.held && lingerMs === 0 && (await stake.end())) return true;
    const entry = await this.lines.read(claim);
    if (!entry) return false;
    if (entry.timed === 'lingering') return true;
    const wasHeld = lingerMs === 0 ? await this.lines.remove(entry) : await this.linger(entry, lingerMs);
    stake?.leave();
    return wasHeld;
  }

  /** Removes whatever that owner has, by whichever client it came. */
  async remove(claim: Claim): Promise<void> {
    const entry = await this.lines.read(claim);
    if (entry && entry.timed !== 'lingering') await this.lines.remove(entry);
  }

  private async linger(entry: Entry, lingerMs: number): Promise<boolean> {
    const lease = await this.stakes.leases.short(lingerMs);
    const left = await this.lines.move(entry, lease, lingerMs, 'lingering');
    if (left) this.stakes.linger(lease.id, lingerMs);
    return left !== undefined;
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
      if (!now || now.timed === 'lingering' || now.created !== entry.created) {
        outcomes[nth] = 'gone';
        stake.leave();
      } else if (alive.has(stake.lease) && now.lease === stake.lease?.id) {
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
    const entry = await this.lines.read(claim);
    if (!entry || entry.timed === 'lingering') return 'gone';
    const lease = await this.stakes.leases.for(claim.ttlMs);
    await lease.cover(claim.ttlMs);
    const moved = await this.lines.move(entry, lease, claim.ttlMs, lease.isShared ? undefined : 'lasting');
    if (!moved) return 'unknown';
    const stake = this.stakes.of(claim);
    stake.lease = lease;
    stake.hold(moved, claim.ttlMs);
    return 'renewed';
  }
}
