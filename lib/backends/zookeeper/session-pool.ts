/** Opens and shares ZooKeeper sessions whose timeouts match the lock TTLs. */
import type { Timer } from '../../common/time/clock.js';
import type { BackendContext, Claim, Grant, PendingClaim } from '../../spi/lock-backend.js';
import type { ClaimState } from './claim-state.js';
import type { Host } from './client/connection.js';
import { OPEN_ACL, CREATOR_ACL, type Acl } from './client/requests.js';
import { Session } from './client/session.js';
import { DocumentClient } from './documents/document-client.js';
import { GrantManager } from './grant-manager.js';
import { LockTree, type KnownServers } from './lock-tree.js';
import { OrphanCleaner } from './orphan-cleaner.js';
import { LockAdmin } from './lock-admin.js';
import { SimpleTree } from './simple-tree.js';
import { SessionClaimRegistry } from './session-claim-registry.js';
import type { ResolvedZookeeperSettings } from './zookeeper-settings.js';
import { stallLimitMs } from '../shared/connection/stall-limit.js';

/** The session for this TTL is opened at startup. */
const DEFAULT_TTL_MS = 30_000;
/** Longer leases use timed nodes, so that a claim of minutes, such as a job tick, needs no session after a crash. */
const MAX_SESSION_MS = 60_000;
const MIN_PING_MS = 50;
/** A lease may use a session that is longer than necessary by this factor. */
const MAX_TIMEOUT_RATIO = 1.5;
/** Beyond this many sessions, timeouts are rounded up, so that computed TTLs do not each open a connection. */
const MAX_EXACT_SESSIONS = 8;
const TIMEOUT_STEP = 1.25;
/** An unused session is closed after this long. */
const IDLE_MS = 60_000;
/** This session owns no nodes. It leaves an unresponsive server after a third of its timeout. */
const DOCUMENT_SESSION_MS = 10_000;

/** The interval and size of sweeps for nodes left by dead processes. */
const SWEEP_MINUTES = 10;
const SWEPT_KEYS = 1_000;

const ROLLBACK =
  'ZooKeeper has lost transactions, so it was wiped or restored from a backup. Locks may be lost, and fencing tokens went backwards; reset the tokens that your resources have stored.';

/** A session and the components bound to it. */
export interface PooledSession {
  readonly session: Session;
  readonly registry: SessionClaimRegistry;
  readonly grantManager: GrantManager;
  readonly admin: LockAdmin;
  readonly orphans: OrphanCleaner;
  usedAtMs: number;
}

/**
 * A session expires as a whole, and its timeout is fixed when it opens. So leases with similar TTLs share one; most
 * applications need no other.
 */
export class SessionPool {
  private readonly open = new Set<PooledSession>();
  private readonly opening = new Map<number, Promise<PooledSession | undefined>>();
  /** The server's `tickTime`, inferred from the minimum session timeout of two ticks. */
  private tickMs = 0;
  private maxTimeoutMs = Infinity;
  private readonly servers: KnownServers = { aheadMs: 0, hasContainers: true };
  private timer: Timer | undefined;
  private documentClient: DocumentClient | undefined;
  private minutes = 0;
  private isClosed = false;

  constructor(
    private readonly settings: ResolvedZookeeperSettings,
    private readonly context: BackendContext,
    private readonly acquire: (claim: Claim) => Promise<Grant | PendingClaim>,
  ) {}

  /** The connected servers. */
  get hosts(): readonly Host[] {
    return [...this.open].flatMap(({ session }) => session.host ?? []);
  }

  get documents(): DocumentClient {
    const { hosts, tls, login, folder } = this.settings;
    const { clock } = this.context;
    return (this.documentClient ??= new DocumentClient(
      clock,
      folder,
      this.access,
      this.servers,
      (onExpired) =>
        Session.begin(
          { hosts, tls, login, clock, timeoutMs: DOCUMENT_SESSION_MS },
          // Its writes could hide a rollback from the sessions that reconnect later.
          { onResumed: () => undefined, onExpired, onRollback: () => this.reportRollback() },
        ),
    ));
  }

  /** Measures the tick and opens the default session. */
  async start(): Promise<void> {
    const shortest = await this.begin(1);
    this.tickMs = shortest.timeoutMs / 2;
    await shortest.close();
    const initial = await this.anySession();
    await initial.registry.tree.prepare(this.settings.create);
    this.watchIdle();
  }

  /** The session that tracks the claim. Two do after a move between them whose outcome is unknown. */
  of(claim: Claim, except?: PooledSession): PooledSession | undefined {
    for (const pooled of this.open) if (pooled !== except && pooled.registry.find(claim)) return pooled;
    return undefined;
  }

  hasSession(sessionId: string): boolean {
    return [...this.open].some(({ registry }) => registry.tree.sessionId === sessionId);
  }

  /** Returns the claim's ended state while its removal is pending in any session. */
  findEnding(claim: Claim): ClaimState | undefined {
    for (const { registry } of this.open) {
      const state = registry.findEnding(claim);
      if (state) return state;
    }
    return undefined;
  }

  anySession(): Promise<PooledSession> {
    const [first] = this.open;
    return first ? Promise.resolve(first) : this.sessionFor(DEFAULT_TTL_MS);
  }

  /** Returns a session that expires soon after such a lease and never before, if the server allows that timeout. */
  sessionFor(leaseMs: number): Promise<PooledSession> {
    const ttlMs = this.ttlToCover(leaseMs);
    const reused = this.reuse(ttlMs);
    if (reused) return Promise.resolve(reused);
    return this.openShared(this.timeoutFor(ttlMs)).then((opened) => {
      if (opened && this.allows(opened, ttlMs)) return opened;
      // The attempt has revealed other server limits than were assumed, so choose again with those.
      return this.sessionFor(ttlMs);
    });
  }

  /** Whether the session is safe for this TTL. */
  allows({ session }: PooledSession, ttlMs: number): boolean {
    return this.isTooLong(ttlMs) || ttlMs + this.marginMs <= session.timeoutMs;
  }

  /** Whether the TTL exceeds the longest session. */
  isTooLong(ttlMs: number): boolean {
    return ttlMs > Math.min(this.maxTtlMs, MAX_SESSION_MS);
  }

  async stop(): Promise<void> {
    this.isClosed = true;
    this.timer?.clear();
    const closingDocuments = this.documentClient?.close();
    await Promise.allSettled(this.opening.values());
    await Promise.all(
      [...this.open].map(async ({ registry, session, orphans }) => {
        orphans.stop();
        // Handles of held locks may be in use, so their session is left to expire.
        if (await registry.shutdown()) session.disconnect();
        else await session.close();
      }),
    );
    this.open.clear();
    await closingDocuments;
  }

  private get access(): Acl {
    return this.settings.login ? CREATOR_ACL : OPEN_ACL;
  }

  /**
   * Followers report client activity to the leader every half tick. If one fails before reporting the last request, the
   * timeout counts from the previous one.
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

  /** A lease that is too long for any session uses a timed node, for which the default session is enough. */
  private ttlToCover(leaseMs: number): number {
    return this.isTooLong(leaseMs) ? Math.min(DEFAULT_TTL_MS, this.maxTtlMs) : leaseMs;
  }

  /** Returns a suitable open session with room for a claim, and marks it as used. */
  private reuse(ttlMs: number): PooledSession | undefined {
    for (const pooled of this.open) {
      if (pooled.registry.isFull || !this.suits(pooled, ttlMs)) continue;
      pooled.usedAtMs = this.context.clock.now();
      return pooled;
    }
    return undefined;
  }

  /** Opens one session for all concurrent callers that need this timeout. */
  private openShared(timeoutMs: number): Promise<PooledSession | undefined> {
    let opening = this.opening.get(timeoutMs);
    if (!opening) {
      opening = this.create(timeoutMs).finally(() => this.opening.delete(timeoutMs));
      this.opening.set(timeoutMs, opening);
    }
    return opening;
  }

  private suits(pooled: PooledSession, ttlMs: number): boolean {
    // The minimum session timeout is two ticks.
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
    const { folder, recipe } = this.settings;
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
    const tree = new Tree(session, clock, folder, this.access, this.servers);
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
      { hosts, tls, login, clock, timeoutMs, pingMs: this.pingMs, stallMs: stallLimitMs(this.context) },
      {
        onResumed: () => this.onResumed(session),
        onExpired: () => this.onExpired(session),
        onRollback: () => this.reportRollback(),
      },
    );
    return session;
  }

  private reportRollback(): void {
    this.context.report(new Error(ROLLBACK));
  }

  private onResumed(session: Session): void {
    this.context.revalidate();
    for (const pooled of this.open) if (pooled.session === session) void pooled.orphans.run();
  }

  private onExpired(session: Session): void {
    for (const pooled of this.open) {
      if (pooled.session !== session) continue;
      this.open.delete(pooled);
      pooled.orphans.stop();
      pooled.registry.onSessionExpired();
    }
    this.context.revalidate();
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
