import { BackendError } from '../../../../lib/spi/backend-error.js';
import type { Grant } from '../../../../lib/spi/lock-backend.js';
import { confirmationId } from '../network-link.js';
import type { World } from '../servers.js';
import type { NodeServer, VoteChange } from './node-server.js';
import type { QuorumLink } from './quorum-link.js';
import { MAX_TTL_MS } from './quorum-plan.js';

/** A cleanup has reached a healthy node after this time, including the check of a new connection. */
const CLEANUP_MS = 100;

/** The history of one owner's votes, as the nodes have seen it. Sets contain the indexes of nodes. */
class OwnerHistory {
  /** When it was first evicted on a node. */
  evictedAtMs = Infinity;
  /** Whether a node gave it a vote after that. */
  hasVoteAfterEviction = false;
  /** Whether a delayed request has restored a vote on a node that had already released it. */
  isRestoredLate = false;
  readonly releasedOn = new Set<number>();
  readonly lingeredOn = new Set<number>();
  /** When its first release was sent. */
  releasedAtMs = Infinity;
  /** Attempts to release it that are in flight, have succeeded, or have an unknown outcome. */
  possibleReleases = 0;
}

/** An event after which a process has to remove something from every node that it can reach. */
interface Obligation {
  readonly grant: Grant;
  readonly link: QuorumLink;
  readonly atMs: number;
}

/** Checks the verdicts of Redlock releases against the history of the votes. */
export class ReleaseOracle {
  private readonly histories = new Map<string, OwnerHistory>();
  private readonly grants: Obligation[] = [];
  private readonly verdicts: (Obligation & { readonly verdict: 'released' | 'gone' })[] = [];
  /** The latest grant of each key. */
  private readonly holders = new Map<string, Obligation>();
  private readonly keysWithEvictedWaiter = new Set<string>();

  constructor(
    private readonly world: World,
    private readonly servers: readonly NodeServer[],
  ) {}

  private get majority(): number {
    return (this.servers.length >> 1) + 1;
  }

  evictedAtMs(owner = ''): number {
    return this.historyOf(owner).evictedAtMs;
  }

  /** A forced release can hit the vote of an attempt that then fails. That node refuses the waiter from then on. */
  hasEvictedWaiter(key: string): boolean {
    return this.keysWithEvictedWaiter.has(key);
  }

  onChange({ key, before, after, verb }: VoteChange, index: number): void {
    const { nowMs } = this.world.time;
    if (before !== undefined) {
      const history = this.historyOf(before);
      if (verb === 'evict' && this.holders.get(key)?.grant.claim.owner !== before)
        this.keysWithEvictedWaiter.add(key);
      if (verb === 'evict') history.evictedAtMs = Math.min(history.evictedAtMs, nowMs);
      else if (history.releasedAtMs <= nowMs && verb !== 'withdraw') history.releasedOn.add(index);
    }
    if (verb === 'restore' && after !== undefined && this.historyOf(after).releasedOn.has(index))
      this.historyOf(after).isRestoredLate = true;
    if (after?.startsWith('|')) this.historyOf(after.slice(1)).lingeredOn.add(index);
    else if (after !== undefined && verb !== 'restore' && this.evictedAtMs(after) < nowMs)
      this.historyOf(after).hasVoteAfterEviction = true;
  }

  onGrant(grant: Grant, link: QuorumLink): void {
    const obligation = { grant, link, atMs: this.world.time.nowMs };
    this.grants.push(obligation);
    this.holders.set(grant.claim.key, obligation);
  }

  onRelease(grant: Grant, lingerMs: number, outcome: Promise<'released' | 'gone'>, link: QuorumLink): void {
    const { time } = this.world;
    const history = this.historyOf(grant.claim.owner);
    history.releasedAtMs = Math.min(history.releasedAtMs, time.nowMs);
    history.possibleReleases++;
    const lingersUntilMs = link.host.now() + lingerMs;
    outcome.then(
      (verdict) => {
        this.verdicts.push({ grant, link, atMs: time.nowMs, verdict });
        // After an attempt with an unknown outcome, the core does not take `gone` for a loss.
        if (verdict === 'gone' && --history.possibleReleases === 0) this.checkLost(grant, history);
        if (verdict === 'released' && link.host.now() < lingersUntilMs) this.checkLingers(grant, history);
      },
      (error: unknown) => {
        if (error instanceof BackendError && error.certainty === 'denied') history.possibleReleases--;
      },
    );
  }

  /** Checks that no healthy node keeps the queue entry of a holder, or the vote of a released lock. */
  sample(): void {
    for (const holder of this.holders.values()) {
      const { key, owner } = holder.grant.claim;
      const isHeld = this.historyOf(owner).releasedAtMs === Infinity;
      if (isHeld)
        this.expectNo('R4: the holder is still queued', holder, ({ node }) => node.isQueued(key, owner));
    }
    for (const release of this.verdicts) {
      if (this.world.time.nowMs > release.atMs + MAX_TTL_MS) continue;
      const { key, owner } = release.grant.claim;
      if (this.historyOf(owner).isRestoredLate) continue;
      this.expectNo(
        'R5: a released lock keeps its vote',
        release,
        ({ node }) => node.holderOf(key) === owner,
      );
    }
  }

  /** @param wasWiped whether a node has lost its data, and with it the signs of a forced release */
  checkReleased(wasWiped: boolean): void {
    const losses = new Set(this.world.processes.flatMap((process) => process.losses));
    for (const { grant, verdict } of this.verdicts) {
      const { evictedAtMs, releasedAtMs, hasVoteAfterEviction } = this.historyOf(grant.claim.owner);
      if (verdict !== 'released' || losses.has(confirmationId(grant))) continue;
      if (hasVoteAfterEviction || (wasWiped && evictedAtMs < Infinity)) continue;
      const isDisplacedBy = ({ grant: { claim, fence }, atMs }: Obligation): boolean =>
        claim.key === grant.claim.key && fence > grant.fence && atMs < releasedAtMs;
      if (this.grants.some(isDisplacedBy)) this.report('R1: released, although it had a successor', grant);
    }
  }

  private checkLost(grant: Grant, { releasedOn }: OwnerHistory): void {
    const { key, owner } = grant.claim;
    const voters = this.servers.filter(
      ({ node }, index) => releasedOn.has(index) || node.holderOf(key) === owner,
    );
    if (voters.length >= this.majority) this.report('R2: lost, although a majority had its vote', grant);
  }

  private checkLingers(grant: Grant, { lingeredOn }: OwnerHistory): void {
    if (lingeredOn.size < this.majority) this.report('R3: released, although only a minority lingers', grant);
  }

  private expectNo(
    problem: string,
    { grant, link, atMs }: Obligation,
    has: (server: NodeServer) => boolean,
  ): void {
    const { host, connections } = link;
    const process = this.world.processes.find((each) => each.host === host);
    // After a jump of its clock, a process takes its pending cleanups for expired.
    if (!host.isAwake || process?.stopped || host.jumpedAtMs >= atMs) return;
    this.servers.forEach((server, index) => {
      const sinceMs = Math.max(atMs, host.resumedAtMs, connections[index]?.faultyUntilMs ?? 0);
      if (this.world.time.nowMs > sinceMs + CLEANUP_MS && has(server))
        this.report(`${problem} on ${server.host.name}`, grant);
    });
  }

  private report(problem: string, grant: Grant): void {
    this.world.reportViolation(`${problem}: ${confirmationId(grant)}`);
  }

  private historyOf(owner: string): OwnerHistory {
    const history = this.histories.get(owner) ?? new OwnerHistory();
    this.histories.set(owner, history);
    return history;
  }
}
