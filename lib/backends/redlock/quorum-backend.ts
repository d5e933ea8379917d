import { BackendError } from '../../spi/backend-error.js';
import type {
  BackendContext,
  BackendTraits,
  Claim,
  Grant,
  LockBackend,
  LockSnapshot,
  NodeHealth,
  Place,
  RenewOutcome,
} from '../../spi/lock-backend.js';
import { BackendUsers } from '../shared/backend-users.js';
import { PendingReleases } from '../shared/pending-releases.js';
import { Claims } from './claims.js';
import { Endings } from './endings.js';
import type { Assembly } from './poll.js';
import { Renewals } from './renewals.js';
import { Survey } from './survey.js';
import { TimeLimits } from './time-limits.js';
import type { Panel } from './voter.js';

/** Between questions of who waits; hints come sooner. */
const POLL_MS = 400;

/** Where the nodes come from. */
export interface Nodes {
  readonly isFenced: boolean;
  readonly nodeTimeoutMs: number;
  /** No renewed lock may be longer. */
  longestTtlMs(context: BackendContext): number;
  /** Resolves when a majority can be asked. */
  open(context: BackendContext): Promise<OpenNodes>;
}

export interface OpenNodes {
  readonly panel: Panel;
  close(): Promise<void>;
}

/** What there is between the start and the stop. */
interface Running {
  readonly nodes: OpenNodes;
  readonly limits: TimeLimits;
  readonly longestTtlMs: number;
  readonly claims: Claims;
  readonly renewals: Renewals;
  readonly endings: Endings;
  readonly survey: Survey;
}

/**
 * Locks that a majority of independent nodes grants. A step of the seam is one or two questions to all nodes side by side,
 * each with a time limit of its own; waiting, repeating and cleaning up are left to the core, as with one server.
 */
export class QuorumBackend implements LockBackend {
  readonly traits: BackendTraits;
  private readonly users = new BackendUsers('redlock');
  private readonly releases = new PendingReleases();
  private opening: Promise<Running> | undefined;
  private running: Running | undefined;

  constructor(private readonly plan: Nodes) {
    this.traits = {
      name: 'redlock',
      modes: ['exclusive'],
      whyNoOthers:
        'Independent nodes can establish a majority for one holder, but cannot count several holders.',
      fence: plan.isFenced ? 'clocked' : 'none',
      wakeUp: 'notify',
      pollMs: POLL_MS,
      remote: true,
    };
  }

  async start(context: BackendContext): Promise<void> {
    this.users.add(context);
    try {
      this.opening ??= this.open(this.users.combinedContext(context));
      this.running = await this.opening;
    } catch (error) {
      this.opening = undefined;
      this.users.remove();
      throw error;
    }
  }

  private async open(context: BackendContext): Promise<Running> {
    const nodes = await this.plan.open(context);
    const { nodeTimeoutMs, isFenced } = this.plan;
    const limits = new TimeLimits(context.clock, nodeTimeoutMs);
    const assembly: Assembly = { panel: nodes.panel, clock: context.clock, nodeTimeoutMs, limits };
    const endings = new Endings(assembly);
    return {
      nodes,
      limits,
      longestTtlMs: this.plan.longestTtlMs(context),
      claims: new Claims(assembly, isFenced, endings, this.releases),
      renewals: new Renewals(assembly),
      endings,
      survey: new Survey(assembly),
    };
  }

  async claim(claim: Claim): Promise<Grant | Place> {
    const { claims, longestTtlMs } = this.opened;
    this.assertPossible(claim, longestTtlMs);
    return claims.claim(claim);
  }

  async abandon(claim: Claim): Promise<void> {
    this.releases.flush();
    const { endings, nodes, renewals } = this.opened;
    renewals.end(claim.owner);
    for (const voter of nodes.panel.voters) voter.forget(claim.owner);
    await endings.abandon(claim);
  }

  async renew(grants: readonly Grant[]): Promise<readonly RenewOutcome[]> {
    const { renewals, longestTtlMs } = this.opened;
    this.releases.flush();
    for (const { claim, ticket } of grants)
      this.assertPossible(claim, Math.max(longestTtlMs, Number(ticket ?? 0)));
    return renewals.renew(grants);
  }

  async release(grant: Grant, lingerMs = 0, followed = false): Promise<'released' | 'gone'> {
    const { claim } = grant;
    const { claims, endings, renewals } = this.opened;
    renewals.end(claim.owner);
    const nextFence = claims.fenceAfter(grant);
    const send = (): Promise<'released' | 'gone'> =>
      endings.release(claim, (voter) => voter.release(claim, lingerMs, nextFence));
    return followed && lingerMs === 0 ? this.releases.defer(claim, send) : send();
  }

  async inspect(key: string): Promise<LockSnapshot | null> {
    this.releases.flush();
    return this.opened.survey.inspect(key);
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined> {
    this.releases.flush();
    yield* this.opened.survey.list(prefix);
  }

  async evict(key: string): Promise<boolean> {
    this.releases.flush();
    return this.opened.endings.evict(key);
  }

  async nodes(limitMs?: number): Promise<readonly NodeHealth[]> {
    const voters = this.running?.nodes.panel.voters;
    if (voters) return Promise.all(voters.map((voter) => voter.health(limitMs)));
    return [
      { node: 'redlock', role: 'unknown', state: 'down', error: 'The redlock backend is not running.' },
    ];
  }

  async stop(): Promise<void> {
    if (!this.users.remove()) return;
    this.releases.flush();
    const { running } = this;
    this.opening = undefined;
    this.running = undefined;
    await running?.nodes.close();
    running?.limits.close();
  }

  /** A node that was restarted waits for the longest lock; one that nobody renews tells how long that is itself. */
  private assertPossible({ key, mode, ttlMs, firm }: Claim, longestTtlMs: number): void {
    const refuse = (why: string): never => {
      throw new BackendError(`Cannot lock "${key}": ${why}`, 'denied', { isFinal: true });
    };
    if (mode !== 'exclusive') refuse(`redlock() does not support ${mode} locks. ${this.traits.whyNoOthers}`);
    if (ttlMs <= longestTtlMs || firm) return;
    refuse(
      `its ttl of ${ttlMs} ms is longer than ${longestTtlMs} ms, the time for which a restarted node does not vote; raise maxTtl of redlock() to the same value in all processes.`,
    );
  }

  private get opened(): Running {
    if (this.running) return this.running;
    throw new BackendError('The redlock backend is not running: call start() before using it.', 'denied');
  }
}
