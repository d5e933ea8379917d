import { QuorumBackend } from '../../../../lib/backends/redlock/quorum-backend.js';
import { Quorum } from '../../../../lib/backends/redlock/voter.js';
import {
  isGrant,
  type Claim,
  type Grant,
  type PendingClaim,
  type RenewOutcome,
} from '../../../../lib/spi/lock-backend.js';
import { sumBatchCounts } from '../batches.js';
import type { Host } from '../host.js';
import { confirmationId } from '../network-link.js';
import type { Link } from '../process.js';
import type { World } from '../servers.js';
import type { NodeConnection } from './node-connection.js';
import { MAX_TTL_MS } from './quorum-plan.js';

const NODE_TIMEOUT_MS = 50;

export interface QuorumObserver {
  onClaim(claim: Claim): void;
  onGrant(grant: Grant, link: QuorumLink): void;
  /** Called for each attempt, before any node has received it. */
  onRelease(grant: Grant, lingerMs: number, outcome: Promise<'released' | 'gone'>, link: QuorumLink): void;
}

/** The real Redlock backend of one process, which also records its grants and releases for the checks. */
export class QuorumLink extends QuorumBackend implements Link {
  readonly batches = sumBatchCounts([]);
  readonly lastSuccessAtMs = -Infinity;
  private readonly watched = new WeakSet<PendingClaim>();

  constructor(
    private readonly world: World,
    readonly host: Host,
    readonly connections: readonly NodeConnection[],
    isDurable: boolean,
    private readonly observer: QuorumObserver,
  ) {
    super({
      isFenced: true,
      nodeTimeoutMs: NODE_TIMEOUT_MS,
      maxTtlMs: () => MAX_TTL_MS,
      open: async (context) => {
        const voters = await Promise.all(connections.map((each) => each.open(context, isDurable)));
        return { quorum: new Quorum(voters), close: async () => undefined };
      },
    });
  }

  override async claim(claim: Claim): Promise<Grant | PendingClaim> {
    this.observer.onClaim(claim);
    return this.watch(await super.claim(claim));
  }

  override async renew(grants: readonly Grant[]): Promise<readonly RenewOutcome[]> {
    const { time, ledger } = this.world;
    const sentAtMs = time.nowMs;
    // A shorter TTL applies from sending, because a node may already have executed it.
    for (const grant of grants) {
      const known = ledger.confirmations.get(confirmationId(grant));
      if (known) known.untilMs = Math.min(known.untilMs, sentAtMs + grant.claim.ttlMs);
    }
    const outcomes = await super.renew(grants);
    grants.forEach((grant, index) => outcomes[index] === 'renewed' && this.confirm(grant, sentAtMs));
    return outcomes;
  }

  override release(grant: Grant, lingerMs = 0, followed = false): Promise<'released' | 'gone'> {
    const outcome = super.release(grant, lingerMs, followed);
    this.observer.onRelease(grant, lingerMs, outcome, this);
    return outcome;
  }

  /** Records a grant, or the one that a waiter receives later. */
  private watch<T extends Grant | PendingClaim>(response: T): T {
    if (isGrant(response)) {
      const { host } = this;
      this.confirm(response, host.simulationTimeOf(response.sentAtMs));
      this.observer.onGrant(response, this);
    } else if (!this.watched.has(response)) {
      this.watched.add(response);
      const retry = response.retry.bind(response);
      const takeOver = response.takeOver?.bind(response);
      response.retry = async () => this.watch(await retry());
      response.takeOver = () => {
        const grant = takeOver?.();
        return grant && this.watch(grant);
      };
    }
    return response;
  }

  private confirm(grant: Grant, sentAtMs: number): void {
    const { confirmations } = this.world.ledger;
    const { owner, ttlMs } = grant.claim;
    if ((confirmations.get(confirmationId(grant))?.sentAtMs ?? -Infinity) > sentAtMs) return;
    confirmations.set(confirmationId(grant), { owner, sentAtMs, untilMs: sentAtMs + ttlMs });
  }
}
