import { BackendError } from '../../spi/backend-error.js';
import type { Clock, Timer } from '../../common/clock.js';
import type { BackendContext } from '../../spi/lock-backend.js';
import { canFailOver } from '../redis/client/redis-client.js';
import { RedisConnection } from '../redis/client/redis-connection.js';
import type { Nodes, OpenNodes } from './quorum-backend.js';
import type { NodePlan, ResolvedRedlock } from './quorum-settings.js';
import { RedisVoter } from './redis-voter.js';
import type { ServerIdentity } from './server-identity.js';
import { Tenure } from './tenure.js';
import { VoteAcks } from './vote-acks.js';
import { voteScripts } from './vote-scripts.js';
import { Panel } from './voter.js';

/** When a majority is there, the others have so long before the locks begin without them. */
const LATECOMERS_MS = 500;
/** Between tries to reach a node that was away at the start. */
const RETRY_MS = 1_000;
/** Of a service that does not say what its locks last. */
const USUAL_TTL_MS = 30_000;

/** The nodes of `redlock()`, each behind a connection of its own. */
export class RedisNodes implements Nodes {
  readonly isFenced: boolean;
  readonly nodeTimeoutMs: number;

  constructor(private readonly settings: ResolvedRedlock) {
    this.isFenced = settings.isFenced;
    this.nodeTimeoutMs = settings.nodeTimeoutMs;
  }

  longestTtlMs({ ttlMs = USUAL_TTL_MS }: BackendContext): number {
    return this.settings.maxTtlMs ?? ttlMs;
  }

  async open(context: BackendContext): Promise<OpenNodes> {
    const opening = new Opening(this.settings, context, this.longestTtlMs(context));
    try {
      await opening.reachMajority();
    } catch (error) {
      await opening.close();
      throw error;
    }
    opening.tell();
    return opening;
  }
}

/** Reaches for the nodes: a majority before the start is over, and the others whenever they are there. */
class Opening implements OpenNodes {
  readonly panel: Panel;
  private readonly voters: readonly RedisVoter[];
  private readonly timers = new Set<Timer>();
  private readonly identities: ServerIdentity[] = [];
  private isClosed = false;
  /** That two nodes are one server. */
  private twin: BackendError | undefined;

  constructor(
    private readonly settings: ResolvedRedlock,
    private readonly context: BackendContext,
    private readonly longestTtlMs: number,
  ) {
    this.voters = settings.nodes.map(
      (_, nth) => new RedisVoter(`node ${nth + 1}`, context.clock, settings.isFenced),
    );
    this.panel = new Panel(this.voters);
  }

  private get clock(): Clock {
    return this.context.clock;
  }

  /** @throws BackendError that says what is wrong with each node, when too many are, or two of them are one */
  async reachMajority(): Promise<void> {
    const { voters, panel, settings } = this;
    let settled = 0;
    let reached = 0;
    const tries = settings.nodes.map((plan, nth) => this.reach(plan, nth));
    await new Promise<void>((resolve) => {
      for (const tried of tries)
        void tried.then((isReached) => {
          settled++;
          if (isReached) reached++;
          if (settled === voters.length) resolve();
          else if (reached === panel.majority) this.after(LATECOMERS_MS, resolve);
        });
    });
    if (this.twin) throw this.twin;
    if (reached >= panel.majority) {
      tries.forEach((tried, nth) => {
        // one that hangs may be on its way still
        if (!voters[nth]?.seated) void tried.then((isReached) => this.goOn(nth, isReached));
      });
      return;
    }
    const troubles = voters.map(({ trouble }) => trouble).filter((trouble) => trouble !== undefined);
    const mayPass = troubles.some(
      (trouble) => !(trouble instanceof BackendError) || trouble.certainty === 'unknown',
    );
    throw new BackendError(
      `${reached} of ${voters.length} nodes can be used, and ${panel.majority} are needed. ${troubles.map(({ message }) => message).join(' ')}`,
      mayPass ? 'unknown' : 'denied',
      { code: 'BACKEND_NO_QUORUM' },
    );
  }

  /** What had better be known of these nodes. */
  tell(): void {
    const { length } = this.voters;
    if (length % 2 === 0)
      this.report(
        `redlock() has ${length} nodes, which tolerate the loss of ${length / 2 - 1}, the same as ${length - 1} nodes; use an odd number.`,
      );
    const waitMs = this.voters.map(({ seated }) => seated?.tenure.waitMs ?? 0).sort((a, b) => a - b)[
      this.panel.majority - 1
    ];
    if (waitMs)
      this.report(
        `Too few nodes of redlock() have been up for ${this.longestTtlMs} ms, so no locks are granted until ${new Date(Date.now() + waitMs).toISOString()}: a restarted node may have lost its votes. Cron ticks due before then are refused, and an unrenewed lock longer than maxTtl needs nodes that have been up for its whole ttl. If every node syncs each write to disk, set \`durable: true\` to skip the wait.`,
      );
  }

  async close(): Promise<void> {
    this.isClosed = true;
    for (const timer of this.timers) timer.clear();
    await Promise.all(this.voters.map((voter) => voter.close()));
  }

  private async reach({ target, settings }: NodePlan, nth: number): Promise<boolean> {
    const voter = this.voters[nth];
    if (!voter) return false;
    const { context } = this;
    const doubt = (owner?: string): void => {
      if (owner === undefined) voter.restored();
      context.doubt(owner);
    };
    try {
      const own: BackendContext = { ...context, clock: context.clock, doubt };
      const connection = await RedisConnection.open(target, own, settings.replicas);
      const isReplicated = settings.replicas > 0;
      const tenure = new Tenure(
        connection,
        this.longestTtlMs,
        this.settings.isDurable,
        isReplicated,
        () => this.identities,
      );
      try {
        const primaries = connection.servers.primaries();
        await Promise.all(primaries.flatMap((node) => voteScripts.map((script) => script.load(node))));
        await tenure.begin();
        if (this.isClosed) throw new Error('it was closed');
        this.assertDifferent(connection.servers.address, tenure);
      } catch (error) {
        await connection.close();
        throw error;
      }
      const acks = isReplicated ? new VoteAcks(connection, settings) : undefined;
      // what somebody else passes on is known to no replica, and a cluster does not tell whether anybody hears a message
      const handsOver = !acks && !connection.servers.isDivided && !canFailOver(connection.client);
      this.identities.push(tenure.identity);
      voter.sit({ connection, tenure, handsOver, acks });
      this.warnOfFailover(connection, isReplicated);
      return true;
    } catch (error) {
      voter.trouble = error as Error;
      return false;
    }
  }

  /** After the start: one that is there takes part, and any other is tried again. */
  private goOn(nth: number, isReached: boolean, isKnown = false): void {
    const { trouble } = this.voters[nth] ?? {};
    if (this.isClosed) return;
    if (isReached) return this.context.doubt();
    if (trouble && !isKnown) this.context.report(trouble);
    const plan = this.settings.nodes[nth];
    if (!plan) return;
    this.after(RETRY_MS, () => void this.reach(plan, nth).then((isThere) => this.goOn(nth, isThere, true)));
  }

  /** @throws BackendError when one server would have two votes */
  private assertDifferent(name: string, { runIds }: Tenure): void {
    for (const { seated, name: other } of this.voters) {
      if (!seated || ![...runIds].some((runId) => runId !== '' && seated.tenure.runIds.has(runId))) continue;
      this.twin = new BackendError(
        `The nodes ${other} and ${name} of redlock() are the same server, which would vote twice; list each server once.`,
        'denied',
      );
      throw this.twin;
    }
  }

  private warnOfFailover({ client, servers }: RedisConnection, isReplicated: boolean): void {
    if (isReplicated || !canFailOver(client)) return;
    this.report(
      `A failover of the redlock() node ${servers.address} can lose its votes, so it does not vote for ${this.longestTtlMs} ms after a failover or after this startup; set \`replicas: 1\` for that node, or use a standalone server.`,
    );
  }

  private report(message: string): void {
    this.context.report(new Error(message));
  }

  private after(delayMs: number, then: () => void): void {
    const timer = this.clock.setTimer(
      () => {
        this.timers.delete(timer);
        then();
      },
      delayMs,
      true,
    );
    this.timers.add(timer);
  }
}
