/** Renews, releases and adopts locks held on ZooKeeper. */
import type { Claim, Grant, RenewOutcome } from '../../spi/lock-backend.js';
import { outcomesAfter } from '../shared/renewal-parts.js';
import { MAX_READS } from '../shared/tracked-claim.js';
import { check, multi, setData, type Request } from './client/requests.js';
import { ZookeeperConnectionLoss } from './client/zookeeper-failure.js';
import { textOf, type LockTree } from './lock-tree.js';
import { ownerIdOf, type LockNode } from './node-name.js';
import type { ClaimState } from './claim-state.js';
import type { SessionClaimRegistry } from './session-claim-registry.js';

/** Limits of one renewal transaction. With the data of the nodes, it stays below the server's 1 MB. */
const MAX_BATCH_SIZE = 500;
const MAX_BATCH_PATH_BYTES = 512 * 1024;
const MAX_ROUNDS = 3;

interface Held {
  readonly index: number;
  readonly grant: Grant;
  readonly claimState: ClaimState;
  readonly name: string;
}

/** A grant from another process or session is adopted by replacing its node with one of this session. */
export class GrantManager {
  constructor(
    private readonly tree: LockTree,
    private readonly registry: SessionClaimRegistry,
  ) {}

  /** @param isLasting whether a TTL exceeds the longest session */
  async renew(grants: readonly Grant[], isLasting: (grant: Grant) => boolean): Promise<RenewOutcome[]> {
    const outcomes = grants.map((): RenewOutcome => 'unknown');
    const held: Held[] = [];
    const others: Promise<void>[] = [];
    for (const [index, grant] of grants.entries()) {
      const claimState = this.registry.find(grant.claim);
      if (claimState?.held !== undefined && (claimState.isLasting || !isLasting(grant)))
        held.push({ index, grant, claimState, name: claimState.held });
      else
        others.push(this.adopt(grant, isLasting(grant)).then((outcome) => void (outcomes[index] = outcome)));
    }
    const batches: Promise<void>[] = [];
    const pathBytes = held.reduce((max, { grant }) => Math.max(max, this.tree.pathBytes(grant.claim.key)), 1);
    const size = Math.min(MAX_BATCH_SIZE, Math.ceil(MAX_BATCH_PATH_BYTES / pathBytes));
    for (let at = 0; at < held.length; at += size)
      batches.push(this.confirm(held.slice(at, at + size), outcomes));
    return outcomesAfter([...batches, ...others], outcomes);
  }

  /** Releases an untracked lock: one acquired elsewhere, or one whose release is being retried. */
  async release({ claim }: Grant, lingerMs: number): Promise<boolean> {
    // An extension that has timed out can still replace the node after it was read.
    for (let reads = 0; reads < MAX_READS; reads++) {
      const nodes = await this.nodesOf(claim);
      const own = nodes.find(({ timed }) => timed !== 'lingering');
      if (!own) {
        // the response to an earlier attempt was lost, so its node is not scheduled for removal yet
        if (lingerMs > 0) for (const { name } of nodes) await this.scheduleRemoval(claim.key, name);
        return nodes.length > 0;
      }
      if (await this.releaseNode(claim, own, lingerMs)) return true;
    }
    throw new ZookeeperConnectionLoss('other sessions keep replacing its node', true);
  }

  /** Returns the owner's node, whichever client created it, unless it is lingering. */
  async findUnreleased(claim: Claim): Promise<LockNode | undefined> {
    return (await this.nodesOf(claim)).find(({ timed }) => timed !== 'lingering');
  }

  /** Deletes the owner's nodes, whichever client created them. */
  async remove(claim: Claim): Promise<void> {
    const own = (await this.nodesOf(claim)).filter(({ timed }) => timed !== 'lingering');
    await Promise.all(own.map(({ name }) => this.tree.remove(claim.key, name)));
  }

  /**
   * Renews with a transaction. It needs a quorum and so proves that the session is alive, unlike a read from a
   * partitioned follower.
   */
  private async confirm(held: readonly Held[], outcomes: RenewOutcome[]): Promise<void> {
    let left = held;
    for (let round = 0; round < MAX_ROUNDS && left.length > 0; round++) {
      const rejected = await this.tree.session.call(multi(left.map((one) => this.renewalRequest(one))));
      if (!rejected) {
        for (const { index, claimState, grant } of left) {
          claimState.hold(grant.claim.ttlMs);
          // it may have expired here while the renewal was in flight, and is then being deleted
          outcomes[index] = claimState.hasEnded ? 'gone' : 'renewed';
        }
        return;
      }
      // The rejection names only the first node at fault. One that still exists, as after a change of its ACL, stays unknown.
      const areGone = await Promise.all(left.map((one) => this.isGone(one)));
      for (const [at, { index, claimState, name }] of left.entries()) {
        // An overlapping extension may have replaced the node with a timed one, which has another name.
        if (areGone[at] && (claimState.hasEnded || claimState.held === name)) outcomes[index] = 'gone';
      }
      left = left.filter((_, at) => !areGone[at] && at !== rejected.index);
    }
  }

  private isGone({ grant, name }: Held): Promise<boolean> {
    return this.tree.read(grant.claim.key, name).then(
      (found) => !found,
      () => false,
    );
  }

  private renewalRequest({ grant, claimState, name }: Held): Request<void> {
    const { key, owner, ttlMs } = grant.claim;
    const path = this.tree.pathOf(key, name);
    if (ttlMs === claimState.ttlMs && !claimState.isLasting) return check(path);
    return setData(path, textOf({ owner, ttlMs, fence: String(grant.fence) }));
  }

  private async adopt(grant: Grant, isLasting: boolean): Promise<RenewOutcome> {
    const ending = this.registry.findEnding(grant.claim);
    if (ending) {
      // Reported as gone only after the server confirms the deletion.
      await ending.end();
      return 'gone';
    }
    if (!this.registry.accepts(grant.claim)) return 'unknown';
    return (await this.registry.getOrCreate(grant.claim).adopt(grant, isLasting)) ? 'renewed' : 'gone';
  }

  /** Returns false if the node is gone. */
  private async releaseNode({ key, owner }: Claim, node: LockNode, lingerMs: number): Promise<boolean> {
    if (lingerMs === 0) return this.tree.remove(key, node.name);
    const name = await this.tree.replace(key, node, 'lingering', { owner, ttlMs: lingerMs });
    if (name !== undefined) this.registry.linger(key, name, lingerMs);
    return name !== undefined;
  }

  private async scheduleRemoval(key: string, name: string): Promise<void> {
    const state = await this.tree.read(key, name);
    if (state) this.registry.linger(key, name, Math.max(0, this.tree.leftMs(state)));
  }

  private async nodesOf({ key, owner }: Claim): Promise<LockNode[]> {
    return (await this.tree.readQueue(key)).filter((node) => isOf(node, owner));
  }
}

function isOf(node: LockNode, owner: string): boolean {
  return node.ownerId === ownerIdOf(owner);
}
