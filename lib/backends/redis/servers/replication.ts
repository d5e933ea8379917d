import { BackendError } from '../../../spi/backend-error.js';
import type { Claim, Grant, RenewOutcome } from '../../../spi/lock-backend.js';
import { lockName } from '../steps/key-names.js';
import { keyPrefixOf, type RedisNode } from '../client/redis-client.js';
import type { RedisConnection } from '../client/redis-connection.js';
import type { ResolvedLockSettings } from '../redis-settings.js';
import { ReplicaAcks, type Confirmation } from './replica-acks.js';

/**
 * Sees to it that what a step wrote is on enough replicas before it counts. Releases need none: a fail-over that forgets one
 * leaves the lock to its ttl.
 */
export class Replication {
  private readonly acks: ReplicaAcks;

  constructor(
    private readonly connection: RedisConnection,
    private readonly settings: ResolvedLockSettings,
  ) {
    this.acks = new ReplicaAcks(settings.replicas);
  }

  /** To be asked right before a step on this lock is sent. */
  of(key: string): ReplicatedStep {
    return new ReplicatedStep(this.connection, this.acks, this.settings.replicaTimeoutMs, key);
  }

  /**
   * The same for a step of a feature beside the locks, whose first key is there afterwards.
   *
   * @returns resolves when the replicas have it, and rejects with a BackendError `unknown` when it does not count
   */
  ofStep(what: string, [name = '']: readonly string[]): () => Promise<void> {
    const tag = name.slice(name.indexOf('{') + 1, name.indexOf('}'));
    const step = this.of(tag);
    return () => step.confirmStep(what, name);
  }
}

/** One step, the connection that it goes over, and the socket that this has now. */
export class ReplicatedStep {
  private readonly node: RedisNode | undefined;
  private readonly stream: unknown;

  constructor(
    private readonly connection: RedisConnection,
    private readonly acks: ReplicaAcks,
    private readonly timeoutMs: number,
    key: string,
  ) {
    this.node = connection.servers.nodeOf(key);
    this.stream = this.node?.stream;
  }

  /** @throws BackendError `unknown` when too few replicas have the grant */
  async confirmGrant({ claim }: Grant): Promise<void> {
    await this.acks.confirm(this.confirmation(`granted ${claim.key}`, claim));
  }

  /**
   * What is certain of a renewal. One that too few replicas have is not: a fail-over would shorten the lease again.
   *
   * @param what "lock:a", or "7 locks"
   */
  async confirmRenewal(
    what: string,
    grants: readonly Grant[],
    outcomes: RenewOutcome[],
  ): Promise<RenewOutcome[]> {
    const renewed = grants[outcomes.indexOf('renewed')];
    if (!renewed) return outcomes;
    try {
      await this.acks.confirm(this.confirmation(`renewed ${what}`, renewed.claim));
      return outcomes;
    } catch {
      return outcomes.map((outcome) => (outcome === 'gone' ? 'gone' : 'unknown'));
    }
  }

  /** @throws BackendError `unknown` when too few replicas have what it wrote */
  async confirmStep(what: string, name: string): Promise<void> {
    const isThere = async (node: RedisNode, full: string): Promise<boolean> =>
      Number(await node.call('EXISTS', full)) === 1;
    await this.acks.confirm(this.written(`executed the request (${what})`, name, this.timeoutMs, isThere));
  }

  private confirmation(what: string, claim: Claim): Confirmation {
    const limitMs = Math.max(1, Math.floor(Math.min(this.timeoutMs, claim.ttlMs / 5)));
    return this.written(what, lockName(claim.key), limitMs, (node, name) => isHolder(node, name, claim));
  }

  /** @param isThere whether that server has what was written under that name */
  private written(
    what: string,
    ownName: string,
    limitMs: number,
    isThere: (node: RedisNode, name: string) => Promise<boolean>,
  ): Confirmation {
    const { node, stream } = this;
    const { client, servers } = this.connection;
    if (!node) {
      throw new BackendError(
        `Redis at ${servers.address} ${what}, but the responding server is unknown, so the write is unconfirmed.`,
        'unknown',
      );
    }
    if (!servers.redirects) return { what, node, stream, limitMs };
    // a node that was given the prefix itself puts it before the name
    const name = (keyPrefixOf(node) ? '' : keyPrefixOf(client)) + ownName;
    return { what, node, stream, limitMs, isHere: () => isThere(node, name) };
  }
}

/** Whether that server has the lock of this owner. */
async function isHolder(node: RedisNode, name: string, { mode, owner }: Claim): Promise<boolean> {
  if (mode === 'exclusive') return String(await node.call('GET', name)).startsWith(`${owner}|`);
  return Number(await node.call('HEXISTS', `${name}:group`, owner)) === 1;
}
