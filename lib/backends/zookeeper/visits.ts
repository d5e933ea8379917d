import type { Timer } from '../../common/clock.js';
import type { BackendContext, Claim, Grant, Place } from '../../spi/lock-backend.js';
import type { Host } from './client/connection.js';
import { ANYBODY, CREATOR } from './client/requests.js';
import { Session } from './client/session.js';
import { Holdings } from './holdings.js';
import { LockTree, type KnownServers } from './lock-tree.js';
import { OrphanCleaner } from './orphan-cleaner.js';
import { Overview } from './overview.js';
import { SimpleTree } from './simple-tree.js';
import { Stakes } from './stakes.js';
import type { ResolvedZookeeperSettings } from './zookeeper-settings.js';

/** Of a service that sets nothing; its session begins with the backend. */
const USUAL_TTL_MS = 30_000;
/**
 * Longer leases go by the servers' clock: for a claim of minutes, as on the tick of a job, a process that is dead should
 * not need a session.
 */
const LONGEST_SESSION_MS = 60_000;
const SHORTEST_PING_MS = 50;
/** A session is good enough for a lease that needs one a little shorter. */
const MOST_ROOM = 1.5;
/** Beyond this many sessions, timeouts are rounded up, so that computed TTLs do not each open a connection. */
const MAX_EXACT_SESSIONS = 8;
const TIMEOUT_STEP = 1.25;
/** A session that nobody needs any more is ended after that. */
const IDLE_MS = 60_000;

/** How often it looks for what the dead have left, and at how many keys. */
const SWEEP_MINUTES = 10;
const SWEPT_KEYS = 1_000;

const ROLLBACK =
  'ZooKeeper has lost transactions, so it was wiped or restored from a backup. Locks may be lost, and fencing tokens went backwards; reset the tokens that your resources have stored.';

/** All that belongs to one session. */
export interface Visit {
  readonly session: Session;
  readonly stakes: Stakes;
  readonly holdings: Holdings;
  readonly overview: Overview;
  readonly orphans: OrphanCleaner;
  /** When it was needed last. */
  usedAtMs: number;
}

/**
 * The sessions of one process. The servers end a session as a whole, after a silence that was agreed on at its beginning; so
 * leases of one length share one, and most applications have no other.
 */
export class Visits {
  private readonly open = new Set<Visit>();
  private readonly opening = new Map<number, Promise<Visit | undefined>>();
  /** What the servers count silence in; known from the shortest session that they allow, which is two of them. */
  private tickMs = 0;
  private mostMs = Infinity;
  private readonly servers: KnownServers = { aheadMs: 0, hasContainers: true };
  private timer: Timer | undefined;
  private minutes = 0;
  private isClosed = false;

  constructor(
    private readonly settings: ResolvedZookeeperSettings,
    private readonly context: BackendContext,
    private readonly ask: (claim: Claim) => Promise<Grant | Place>,
  ) {}

  /** The server that one of them is connected to. */
  get hosts(): readonly Host[] {
    return [...this.open].flatMap(({ session }) => session.host ?? []);
  }

  /** Begins the usual one. */
  async start(): Promise<void> {
    const shortest = await this.begin(1);
    this.tickMs = shortest.timeoutMs / 2;
    await shortest.close();
    const usual = await this.some();
    await usual.stakes.tree.prepare(this.settings.create);
    this.watchIdle();
  }

  /** Where that claim has something. */
  of(claim: Claim): Visit | undefined {
    for (const visit of this.open) if (visit.stakes.find(claim)) return visit;
    return undefined;
  }

  /** Any of them will do. */
  some(): Promise<Visit> {
    const [first] = this.open;
    return first ? Promise.resolve(first) : this.for(USUAL_TTL_MS);
  }

  /** One that ends soon after such a lease, and not before, if the servers allow one of that length. */
  for(leaseMs: number): Promise<Visit> {
    const ttlMs = Math.min(leaseMs, this.isTooLong(leaseMs) ? USUAL_TTL_MS : Infinity, this.longestTtlMs);
    for (const visit of this.open) {
      if (visit.stakes.isFull || !this.suits(visit, ttlMs)) continue;
      visit.usedAtMs = this.context.clock.now();
      return Promise.resolve(visit);
    }
    const timeoutMs = this.timeoutFor(ttlMs);
    let opening = this.opening.get(timeoutMs);
    if (!opening) {
      opening = this.make(timeoutMs).finally(() => this.opening.delete(timeoutMs));
      this.opening.set(timeoutMs, opening);
    }
    // opening a session can reveal other server limits than were assumed
    return opening.then((visit) => (visit && this.allows(visit, ttlMs) ? visit : this.for(ttlMs)));
  }

  /** Whether a lease of that length is as well there as anywhere. */
  allows({ session }: Visit, ttlMs: number): boolean {
    return this.isTooLong(ttlMs) || ttlMs + this.marginMs <= session.timeoutMs;
  }

  /** Whether a lease has to last longer than any session can. */
  isTooLong(ttlMs: number): boolean {
    return ttlMs > Math.min(this.longestTtlMs, LONGEST_SESSION_MS);
  }

  async stop(): Promise<void> {
    this.isClosed = true;
    this.timer?.clear();
    await Promise.allSettled(this.opening.values());
    await Promise.all(
      [...this.open].map(async ({ stakes, session, orphans }) => {
        orphans.stop();
        // a lease whose handle is under way lasts until the servers end the session
        if (await stakes.leave()) session.leave();
        else await session.close();
      }),
    );
    this.open.clear();
  }

  /**
   * The leader hears of us by a follower, every half a tick. One that fails may not have told of our last request, and then
   * the session counts from the one before.
   */
  private get marginMs(): number {
    return this.tickMs / 2 + this.pingMs;
  }

  private get pingMs(): number {
    return Math.max(SHORTEST_PING_MS, this.tickMs / 2);
  }

  private get longestTtlMs(): number {
    return Math.floor(this.mostMs - this.marginMs);
  }

  private suits(visit: Visit, ttlMs: number): boolean {
    // the servers allow none that are shorter than two ticks
    const mostMs = Math.max(MOST_ROOM * (ttlMs + this.marginMs), 2 * this.tickMs);
    return this.allows(visit, ttlMs) && visit.session.timeoutMs <= mostMs;
  }

  private timeoutFor(ttlMs: number): number {
    const exactMs = Math.ceil(Math.max(ttlMs + this.marginMs, 2 * this.tickMs));
    if (
      this.open.size + this.opening.size < MAX_EXACT_SESSIONS ||
      this.opening.has(exactMs) ||
      exactMs === 2 * this.tickMs
    )
      return exactMs;
    const roundedMs = Math.ceil(TIMEOUT_STEP ** Math.ceil(Math.log(exactMs) / Math.log(TIMEOUT_STEP)));
    return Math.min(roundedMs, this.mostMs);
  }

  /** Returns undefined if the servers allow no session of that length. */
  private async make(timeoutMs: number): Promise<Visit | undefined> {
    const { clock } = this.context;
    const { folder, login, recipe } = this.settings;
    const session = await this.begin(timeoutMs);
    if (this.isClosed || session.timeoutMs < timeoutMs) {
      this.mostMs = Math.min(this.mostMs, session.timeoutMs);
      this.tickMs = Math.min(this.tickMs, this.mostMs / 2);
      await session.close();
      if (this.isClosed) throw new Error('the backend was stopped');
      return undefined;
    }
    if (session.timeoutMs > timeoutMs) {
      // the servers were reconfigured or rebuilt with a longer tick
      this.tickMs = session.timeoutMs / 2;
      this.mostMs = Infinity;
    }
    const Tree = recipe === 'simple' ? SimpleTree : LockTree;
    const tree = new Tree(session, clock, folder, login ? CREATOR : ANYBODY, this.servers);
    const stakes = new Stakes(tree, this.context, this.ask);
    const visit: Visit = {
      session,
      stakes,
      holdings: new Holdings(tree, stakes),
      overview: new Overview(tree),
      orphans: new OrphanCleaner(stakes),
      usedAtMs: clock.now(),
    };
    this.open.add(visit);
    return visit;
  }

  private async begin(timeoutMs: number): Promise<Session> {
    const { hosts, tls, login } = this.settings;
    const { clock } = this.context;
    const session: Session = await Session.begin(
      { hosts, tls, login, clock, timeoutMs, pingMs: this.pingMs },
      {
        onReturn: () => this.onResumed(session),
        onExpired: () => this.onExpired(session),
        onRollback: () => this.context.report(new Error(ROLLBACK)),
      },
    );
    return session;
  }

  private onResumed(session: Session): void {
    this.context.doubt();
    for (const visit of this.open) if (visit.session === session) void visit.orphans.run();
  }

  private onExpired(session: Session): void {
    for (const visit of this.open) {
      if (visit.session !== session) continue;
      this.open.delete(visit);
      visit.orphans.stop();
      visit.stakes.lose();
    }
    this.context.doubt();
  }

  private watchIdle(): void {
    const { clock } = this.context;
    this.timer = clock.setTimer(
      () => {
        const [first, ...others] = this.open;
        for (const visit of others) {
          if (!visit.stakes.isEmpty || clock.now() - visit.usedAtMs < IDLE_MS) continue;
          this.open.delete(visit);
          visit.orphans.stop();
          void visit.session.close();
        }
        if (++this.minutes % SWEEP_MINUTES === 1) first?.overview.sweep(SWEPT_KEYS).catch(() => undefined);
        this.watchIdle();
      },
      IDLE_MS,
      true,
    );
  }
}
