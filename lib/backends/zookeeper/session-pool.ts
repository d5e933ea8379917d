import type { Timer } from '../../common/clock.js';
import type { BackendContext, Claim, Grant, Place } from '../../spi/lock-backend.js';
import type { Host } from './client/connection.js';
import { OPEN_ACL, CREATOR_ACL } from './client/requests.js';
import { Session } from './client/session.js';
import { GrantManager } from './grant-manager.js';
import { LockTree, type KnownServers } from './lock-tree.js';
import { OrphanCleaner } from './orphan-cleaner.js';
import { LockAdmin } from './lock-admin.js';
import { SimpleTree } from './simple-tree.js';
import { SessionClaimRegistry } from './session-claim-registry.js';
import type { ResolvedZookeeperSettings } from './zookeeper-settings.js';

/** Of a service that sets nothing; its session begins with the backend. */
const DEFAULT_TTL_MS = 30_000;
/**
 * Longer leases go by the servers' clock: for a claim of minutes, as on the tick of a job, a process that is dead should
 * not need a session.
 */
const MAX_SESSION_MS = 60_000;
const MIN_PING_MS = 50;
/** A session is good enough for a lease that needs one a little shorter. */
const MAX_TIMEOUT_RATIO = 1.5;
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
export interface PooledSession {
  readonly session: Session;
  readonly registry: SessionClaimRegistry;
  readonly grantManager: GrantManager;
  readonly admin: LockAdmin;
  readonly orphans: OrphanCleaner;
  /** When it was needed last. */
  usedAtMs: number;
}

/**
 * The sessions of one process. The servers end a session as a whole, after a silence that was agreed on at its beginning; so
 * leases of one length share one, and most applications have no other.
 */
export class SessionPool {
  private readonly open = new Set<PooledSession>();
  private readonly opening = new Map<number, Promise<PooledSession | undefined>>();
  /** What the servers count silence in; known from the shortest session that they allow, which is two of them. */
  private tickMs = 0;
  private maxTimeoutMs = Infinity;
  private readonly servers: KnownServers = { aheadMs: 0, hasContainers: true };
  private timer: Timer | undefined;
  private minutes = 0;
  private isClosed = false;

  constructor(
    private readonly settings: ResolvedZookeeperSettings,
    private readonly context: BackendContext,
    private readonly acquire: (claim: Claim) => Promise<Grant | Place>,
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
    const initial = await this.anySession();
    await initial.registry.tree.prepare(this.settings.create);
    this.watchIdle();
  }

  /** Where that claim has something. */
  of(claim: Claim): PooledSession | undefined {
    for (const pooled of this.open) if (pooled.registry.find(claim)) return pooled;
    return undefined;
  }

  /** Any of them will do. */
  anySession(): Promise<PooledSession> {
    const [first] = this.open;
    return first ? Promise.resolve(first) : this.for(DEFAULT_TTL_MS);
  }

  /** One that ends soon after such a lease, and not before, if the servers allow one of that length. */
  for(leaseMs: number): Promise<PooledSession> {
    const ttlMs = Math.min(leaseMs, this.isTooLong(leaseMs) ? DEFAULT_TTL_MS : Infinity, this.maxTtlMs);
    for (const pooled of this.open) {
      if (pooled.registry.isFull || !this.suits(pooled, ttlMs)) continue;
      pooled.usedAtMs = this.context.clock.now();
      return Promise.resolve(pooled);
    }
    const timeoutMs = this.timeoutFor(ttlMs);
    let opening = this.opening.get(timeoutMs);
    if (!opening) {
      opening = this.create(timeoutMs).finally(() => this.opening.delete(timeoutMs));
      this.opening.set(timeoutMs, opening);
    }
    // opening a session can reveal other server limits than were assumed
    return opening.then((pooled) => (pooled && this.allows(pooled, ttlMs) ? pooled : this.for(ttlMs)));
  }

  /** Whether a lease of that length is as well there as anywhere. */
  allows({ session }: PooledSession, ttlMs: number): boolean {
    return this.isTooLong(ttlMs) || ttlMs + this.marginMs <= session.timeoutMs;
  }

  /** Whether a lease has to last longer than any session can. */
  isTooLong(ttlMs: number): boolean {
    return ttlMs > Math.min(this.maxTtlMs, MAX_SESSION_MS);
  }

  async stop(): Promise<void> {
    this.isClosed = true;
    this.timer?.clear();
    await Promise.allSettled(this.opening.values());
    await Promise.all(
      [...this.open].map(async ({ registry, session, orphans }) => {
        orphans.stop();
        // a lease whose handle is under way lasts until the servers end the session
        if (await registry.shutdown()) session.disconnect();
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
    return Math.max(MIN_PING_MS, this.tickMs / 2);
  }

  private get maxTtlMs(): number {
    return Math.floor(this.maxTimeoutMs - this.marginMs);
  }

  private suits(pooled: PooledSession, ttlMs: number): boolean {
    // the servers allow none that are shorter than two ticks
    const maxTimeoutMs = Math.max(MAX_TIMEOUT_RATIO * (ttlMs + this.marginMs), 2 * this.tickMs);
    return this.allows(pooled, ttlMs) && pooled.session.timeoutMs <= maxTimeoutMs;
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
    return Math.min(roundedMs, this.maxTimeoutMs);
  }

  /** Returns undefined if the servers allow no session of that length. */
  private async create(timeoutMs: number): Promise<PooledSession | undefined> {
    const { clock } = this.context;
    const { folder, login, recipe } = this.settings;
    const session = await this.begin(timeoutMs);
    if (this.isClosed || session.timeoutMs < timeoutMs) {
      this.maxTimeoutMs = Math.min(this.maxTimeoutMs, session.timeoutMs);
      this.tickMs = Math.min(this.tickMs, this.maxTimeoutMs / 2);
      await session.close();
      if (this.isClosed) throw new Error('the backend was stopped');
      return undefined;
    }
    if (session.timeoutMs > timeoutMs) {
      // the servers were reconfigured or rebuilt with a longer tick
      this.tickMs = session.timeoutMs / 2;
      this.maxTimeoutMs = Infinity;
    }
    const Tree = recipe === 'simple' ? SimpleTree : LockTree;
    const tree = new Tree(session, clock, folder, login ? CREATOR_ACL : OPEN_ACL, this.servers);
    const registry = new SessionClaimRegistry(tree, this.context, this.acquire);
    const pooled: PooledSession = {
      session,
      registry,
      grantManager: new GrantManager(tree, registry),
      admin: new LockAdmin(tree),
      orphans: new OrphanCleaner(registry),
      usedAtMs: clock.now(),
    };
    this.open.add(pooled);
    return pooled;
  }

  private async begin(timeoutMs: number): Promise<Session> {
    const { hosts, tls, login } = this.settings;
    const { clock } = this.context;
    const session: Session = await Session.begin(
      { hosts, tls, login, clock, timeoutMs, pingMs: this.pingMs },
      {
        onResumed: () => this.onResumed(session),
        onExpired: () => this.onExpired(session),
        onRollback: () => this.context.report(new Error(ROLLBACK)),
      },
    );
    return session;
  }

  private onResumed(session: Session): void {
    this.context.doubt();
    for (const pooled of this.open) if (pooled.session === session) void pooled.orphans.run();
  }

  private onExpired(session: Session): void {
    for (const pooled of this.open) {
      if (pooled.session !== session) continue;
      this.open.delete(pooled);
      pooled.orphans.stop();
      pooled.registry.onSessionExpired();
    }
    this.context.doubt();
  }

  private watchIdle(): void {
    const { clock } = this.context;
    this.timer = clock.setTimer(
      () => {
        const [first, ...others] = this.open;
        for (const pooled of others) {
          if (!pooled.registry.isEmpty || clock.now() - pooled.usedAtMs < IDLE_MS) continue;
          this.open.delete(pooled);
          pooled.orphans.stop();
          void pooled.session.close();
        }
        if (++this.minutes % SWEEP_MINUTES === 1) first?.admin.sweep(SWEPT_KEYS).catch(() => undefined);
        this.watchIdle();
      },
      IDLE_MS,
      true,
    );
  }
}
